"""The rate limit of a switch with ARP inspection."""

from bisect import bisect

SWITCH_LIMIT = 15
"""By default, such a switch shuts a port down that sends more ARP frames in a second."""
MOST_ARP_FRAMES = SWITCH_LIMIT - 1
"""What a takeover may send while the clients are idle."""


def busiest_second(times):
    """Return the largest number of these times that fall into one second."""
    ordered = sorted(times)
    return max((bisect(ordered, at + 1) - index for index, at in enumerate(ordered)), default=0)
