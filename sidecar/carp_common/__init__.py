"""Utilities and file formats that several kubecarp programs share.

This package imports none of the programs (the sidecar, the agent, the detour and the operator).
"""
