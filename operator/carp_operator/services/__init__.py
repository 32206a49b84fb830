"""Gives LoadBalancer Services addresses from the CarpPools, and generates CarpGroups for them.

Read ``planner.py`` first, which lists the steps. Nothing in this package reads a clock or does IO.
``carp_operator.groups`` runs the generated groups like any others, and its terms apply here too.

- A *generated* group has ``CarpGroup.made`` set.
- Services with the same *sharing key* (the annotation ``kubecarp.io/share``) may share an address.
- A user *reassigns* a Service to ask for its address to be chosen again.
- Addresses are *recorded* in annotations of the Service and of its group, which a backup keeps.
- A Service is *unserved* while its clients get no answer.
"""
