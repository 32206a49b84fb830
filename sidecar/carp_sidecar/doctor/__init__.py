"""``carp-sidecar doctor``, which tests whether the network between several hosts can carry CARP.

``exchange`` sends and receives the test frames, and ``diagnosis`` explains the results.
"""
