"""Finds out whether a virtual MAC works on this host and network."""
