"""kubecarp's Kubernetes API: its names, its schemas, and its objects as typed values.

Nothing in this package talks to an API server.
"""
