"""``kubectl carp import``, which translates MetalLB, kube-vip and Cilium into CarpPools.

``command`` and ``cluster_documents`` do all IO. ``reading`` parses the documents, ``translation``
passes them to the module of each program, and ``service_check`` runs the operator's planner on the
result. Whatever is not translated exactly goes into the ``Report``.

The command exits with 0 if it translated everything and each Service keeps its address, with 1 if
it lists something to review, and with 2 if it could not read its input or found no pool. The check
covers the nodes' subnets and interfaces if the input has CarpNodes, but not the addresses in the
API server's certificate.

A pool gets ``shareAcrossNamespaces`` if Services of different namespaces share one of its
addresses, and an interface if it is outside the nodes' subnets (``interfaces``). A pool that
nothing announces on layer 2 is left out.
"""
