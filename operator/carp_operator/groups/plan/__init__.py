"""Decides what each CarpGroup runs: its VHID, its members, their ranks and their keys.

Read ``decision.py`` first.
"""
