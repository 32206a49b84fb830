"""Plays cells of spread once more: ``python -m chaos.sweep.spread.worker on|off SOURCES STORE CELL...``."""

import sys
from functools import partial

from chaos.sweep.real.worker import main
from chaos.sweep.spread.play import play

if __name__ == "__main__":
    main(*sys.argv[2:], play=partial(play, is_spread=sys.argv[1] == "on"))
