"""The daemon's interfaces for people and programs: control socket, commands, tables and metrics."""
