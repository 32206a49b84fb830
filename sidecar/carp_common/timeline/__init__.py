"""Reconstructs a failover from logs, and renders it. Read ``events.py`` first.

Each member is named after its file, and rotated files such as ``a.log.1.gz`` belong to the same
member. If the lines of one file name several hosts or pods, as with a central syslog or ``kubectl
logs --prefix``, each of those is a member.
"""
