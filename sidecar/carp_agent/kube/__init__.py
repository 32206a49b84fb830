"""The agent's client for the Kubernetes API."""
