"""Marks the pods of a silent host as not ready."""
