"""Carries the client list from a master to its backups, over encrypted TCP connections."""
