"""The rate limit of a switch with ARP inspection."""

from bisect import bisect

MOST_ARP_FRAMES = 14
"""By default, such a switch shuts a port down that sends more than 15 in a second."""


def busiest_second(times):
    """Return the largest number of these times that fall into one second."""
    ordered = sorted(times)
    return max((bisect(ordered, at + 1) - index for index, at in enumerate(ordered)), default=0)
