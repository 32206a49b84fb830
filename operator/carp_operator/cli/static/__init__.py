"""What ``kubectl carp render`` and ``static-pod`` use in the place of a cluster.

These modules read manifests and nodes from files, validate them as an API server would, and run the
operator's planner on them.
"""
