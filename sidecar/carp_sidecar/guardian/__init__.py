"""The small process that outlives the sidecar and cleans up after it, and the sidecar's link to it."""
