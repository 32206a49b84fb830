"""The daemon's interfaces for people and programs: control socket, commands, tables and metrics.

Start with ``control``, the server of the control socket. ``client`` has the commands that use it.
"""
