"""The command ``carp-sidecar demo``, which shows failover without any setup.

Three hosts share one virtual IP while a client pings it. The demo injects faults one after the
other, and shows the outage that each one causes. Its parts are:

* ``scenes``: the steps of the demo, and ``Stage``, the interface to the hosts that run them.
* ``real`` and ``simulated``: two implementations of ``Stage``, with network namespaces and with a
  simulation.
* ``story``: the record of everything that has happened so far.
* ``frame`` and ``screen``: the display of that record.

A *probe* is one ping of the client.

The daemon does not load this package.
"""
