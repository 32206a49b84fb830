"""Describes each CarpGroup from the reports of its nodes: its status, conditions and Events.

Read ``build.py`` first.
"""
