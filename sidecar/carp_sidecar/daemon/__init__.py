"""The sidecar as a whole: its process, its configuration, its groups and their status."""
