"""The operator's control loops, which connect the planner to the API server.

Watches (``watch.py``, ``handlers.py``) fill a cache (``cache.py``). The reconciler
(``reconciler.py``) gives the cached objects to the planner, and writes what it decides.
"""
