"""Finds out which hosts of the cluster are alive."""
