"""The daemon as a whole: its process, its configuration, its set of groups, and its status.

*Sidecar* is another name for the daemon, ``carp-sidecar``. On a plain host, a user writes its
configuration. In Kubernetes, the *agent* in the same pod writes it, and controls the daemon through
the control socket. A *runner* is the object that runs one group.

Read ``daemon.py`` first. ``carp_protocol`` defines the terms of the election.
"""
