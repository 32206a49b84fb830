"""Logs, files, threads, timestamps and HTTP endpoints for all programs."""
