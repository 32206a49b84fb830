"""What ``kubectl carp render`` and ``static-pod`` use instead of a cluster.

These modules read manifests and nodes from files, validate them as an API server would, and run the
operator's planner on them, which decides which node runs which group.
"""
