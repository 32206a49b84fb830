"""Plans the CarpGroups: their members, ranks, keys and status."""
