"""Runs the health checks of a group."""
