"""``kubectl carp render`` and ``static-pod``, the commands that need no cluster.

They read manifests and nodes from files, validate them as an API server would, and run the
operator's planner, which decides which node runs which group. A *static pod* is one that the
kubelet runs from a file. Start reading at ``render.py``.
"""
