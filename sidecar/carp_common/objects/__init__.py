"""Declares the Kubernetes objects that the operator, the plugin and the agent read and write.

Each part of an object is one class of msgspec, from which the reader, the writer and the schema of
the CRD follow (``carp_common.documents.schema``). The sidecar must not import this package.

``node.py`` has the CarpNode, with its reports in ``group_report.py`` and ``detour_report.py``.
``group.py`` and ``pool.py`` have the CarpGroup and the CarpPool, and ``k8s.py`` has Kubernetes' own
kinds.
"""
