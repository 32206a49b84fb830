"""The agent's client for the Kubernetes API, and its watches. Start reading at ``kubeapi.py``."""
