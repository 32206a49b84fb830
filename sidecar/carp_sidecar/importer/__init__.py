"""The command ``carp-sidecar import``, which converts the configuration of another failover tool.

Start with ``command``. The converters are in ``keepalived`` and ``bsd``. The daemon loads none of
this package.
"""
