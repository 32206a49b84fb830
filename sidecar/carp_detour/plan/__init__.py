"""The decisions of the detour, the program that routes connections around dead hosts.

These modules do no input or output, and read no clock.
"""
