"""Applies the spec of this node's CarpNode to the sidecar. Read ``rollout.py`` first."""
