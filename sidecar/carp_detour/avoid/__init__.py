"""Routes new connections around the pods of dead hosts.

While a host does not answer pings, kube-proxy may still choose its pods. The detour then *avoids*
the host: it *translates* (DNAT) the affected frontends itself, to living pods. A *target*
identifies the connections through one frontend to one pod. Read ``translator.py`` first.
"""
