"""What `make release` and `make pages` run. Nothing here is installed, and no program of kubecarp imports it."""
