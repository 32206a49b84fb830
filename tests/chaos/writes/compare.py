"""Plays a round with kubecarp and with keepalived in the same seconds, and compares their stray writes."""

from concurrent.futures import ThreadPoolExecutor
from functools import partial

from chaos.writes.play import play
from chaos.writes.strays import NOISE
from lab.hosts.namespace import LabError
from lab.hosts.pair_programs import KeepalivedPair, KubecarpPair


def play_both(number, setup, steps, sources):
    """Return the result for the report. A round that looks worse is played again, and has to look so twice."""
    result = {"part": "writes", "round": number, "setup": setup, "faults": [step[:3] for step in steps]}
    for _ in range(2):
        try:
            with ThreadPoolExecutor() as pool:
                ours, theirs = pool.map(partial(play, setup, steps), (KubecarpPair(sources), KeepalivedPair()))
        except LabError as error:
            return result | {"violations": [], "errors": [f"the round did not finish: {error}"]}
        result["writes"] = [len(writes) for one in (ours, theirs) for writes in one]
        if len(ours.strays) <= len(theirs.strays) + NOISE:
            return result | {"violations": [], "errors": []}
    message = f"{len(ours.strays)} writes were not confirmed by the master, and {len(theirs.strays)} with keepalived"
    return result | {"violations": [message], "errors": []}
