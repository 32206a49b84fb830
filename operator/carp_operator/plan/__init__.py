"""The operator's decisions: a snapshot of the cluster goes in, and the objects to write come out.

``planner`` plans the CarpGroups, and ``services`` plans the addresses of LoadBalancer Services.
Nothing in this package reads a clock, does IO or uses a Kubernetes client.
"""
