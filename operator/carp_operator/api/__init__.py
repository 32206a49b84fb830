"""kubecarp's Kubernetes API: its names, its schemas, and its objects as typed values.

Nothing in this package talks to an API server. Start reading at ``group.py``.

A CarpGroup is a set of virtual IPs that one node, the *master*, serves at a time. Each Node has a
CarpNode of the same name. The operator writes its spec, with one *entry* for each group that the
node should run. The node's *agent* writes its status, with reports from the *sidecar* (the CARP
daemon) and the *detour* (which steers connections around dead hosts). In a *roll call*, the
operator raises a counter in the spec to make the node send a fresh report.

A *VHID* identifies a CARP group on its network. A *demotion* is a penalty in the election, and a
*handover* is a planned move of a group's addresses. A *spread* address is served by several nodes
at once: the master forwards a *share* of the clients to each of them.
"""
