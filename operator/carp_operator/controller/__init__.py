"""The operator's control loops, which connect the planners to the API server.

Watches (``watch.py``, ``handlers.py``) fill a cache (``cache.py``). The reconciler gives the cached
objects to the planners, and writes what they decide. Read ``reconciler.py`` first.
``carp_operator.groups`` defines the terms.
"""
