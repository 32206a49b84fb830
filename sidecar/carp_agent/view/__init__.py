"""Builds the *view*: what the detour knows of Nodes and Services. Read ``view_file.py`` first."""
