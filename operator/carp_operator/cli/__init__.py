"""``kubectl carp``, the kubectl plugin that shows CarpGroups and moves their virtual IPs.

``main.py`` is the entry point, and each command is in the module of the same name. ``cluster.py``
sends all requests to the API server. ``static/`` serves the commands that need no cluster.
"""
