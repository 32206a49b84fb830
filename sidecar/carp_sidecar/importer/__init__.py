"""The command ``carp-sidecar import``, which converts the configuration of another failover tool.

This package has the entry point and the output code. The converters are in the packages
``keepalived`` and ``bsd``. The daemon loads none of them.
"""
