"""The part of ``carp-sidecar import`` that converts a keepalived configuration to kubecarp.

Only ``command`` does IO. The steps are:

1. ``expansion`` runs keepalived's preprocessor, and ``statements`` parses the result into blocks.
2. ``translation`` reads each ``vrrp_instance`` into an ``Instance``. ``completion`` and
   ``tracking`` then work out the values with which keepalived really runs it.
3. ``groups`` turns the instances into CARP groups.

Whatever cannot be translated exactly is recorded in a ``Report`` by the ``leave()`` methods, and
shown to the user at the end. A *hook* is the program that kubecarp's daemon, the *sidecar*, runs on
each state change.
"""
