"""Reconstructs a failover from logs, and renders it. Read ``events.py`` first."""
