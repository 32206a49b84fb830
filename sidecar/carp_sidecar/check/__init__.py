"""``carp-sidecar check``: says what a configuration would run on this host, and what would keep it from starting."""
