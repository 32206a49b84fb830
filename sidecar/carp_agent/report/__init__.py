"""Reports the state of this node in the status of its CarpNode. Read ``reporter.py`` first."""
