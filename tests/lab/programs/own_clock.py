"""``own_clock.py COMMAND...`` runs a command whose monotonic clock has a random offset of less than a second.

Real hosts have booted at different times. With one clock, the adverts of all hosts would share their wake-ups, and
idling would look cheaper than it is.
"""

import ctypes
import os
import random
import sys
from pathlib import Path

COMMAND = (sys.executable, "-IS", __file__)
_CLONE_NEWTIME = 0x80

if __name__ == "__main__":
    if ctypes.CDLL(None).unshare(_CLONE_NEWTIME):
        sys.exit("this kernel has no time namespaces")
    Path("/proc/self/timens_offsets").write_text(f"monotonic 0 {random.randrange(10**9)}")
    os.execvp(sys.argv[1], sys.argv[1:])
