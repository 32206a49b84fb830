"""The daemon as a whole: its process, its configuration, its set of groups, and its status.

Start with ``daemon.py``, which explains how the parts work together.
"""
