"""``kubectl carp import``, which translates MetalLB, kube-vip and Cilium into CarpPools.

``command`` and ``cluster_documents`` do all IO. ``reading`` parses the documents, ``translation``
passes them to the module of each program, and ``service_check`` runs the operator's planner on the
result. Whatever is not translated exactly goes into the ``Report``.
"""
