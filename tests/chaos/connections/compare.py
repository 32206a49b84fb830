"""Plays a round with this checkout, with an earlier release and with a mixed group, and compares the losses."""

from chaos.connections.play import play_round

NOISE_SHARE = 0.25
NOISE_CONNECTIONS = 5
"""Two plays of one round differ in their length, and in where the faults fall between two adverts."""
KINDS_OF_LOSS = ("before", "during")
METHOD = f"""\
Each round was also played with the other release. A round costs more if it loses over {NOISE_SHARE:.0%} plus
{NOISE_CONNECTIONS} connections more of either kind. Both then play it again, and it is a violation only if the better
play of this checkout still costs more than the worse play of the release. The sums of a round are compared, because
a connection that survives one fault can be lost in the next. They end before a fault in which a master need not return:
its third interruption within a minute, or a lost carrier with a hook. The table includes such faults.
"""


def play_all(plan, keep, sources, compared=None, mixed=None):
    """Return the result of ``play_round``, with what the plays with the folders ``compared`` and ``mixed`` add."""
    result = play_round(plan, keep, sources)
    if compared and not result["errors"]:
        theirs = [play_round(plan, keep / "compared", compared)]
        if excesses([result], theirs):
            ours = [result, play_round(plan, keep / "repeated", sources, always_keep=True)]
            theirs.append(play_round(plan, keep / "compared", compared, always_keep=True))
            result["violations"] += excesses(ours, theirs)
        if theirs[0]["connections"]:
            result["lost_by_release"] = theirs[0]["lost"]
    if mixed:
        result["mixed"] = play_round(plan, keep / "mixed", sources, mixed)
        for name in ("violations", "errors"):
            result[name] += [f"in a mixed group: {message}" for message in result["mixed"][name]]
    return result


def excesses(ours, theirs):
    """Return a message for each kind of loss in which all of our plays of a round are worse than all of theirs."""
    if not all(one["connections"] for one in (*ours, *theirs)):
        return []  # A play did not finish.
    count = min(one["comparable_faults"] for one in ours)
    messages = []
    for kind in KINDS_OF_LOSS:
        our_losses, their_losses = (
            [[lost[kind] for lost in one["lost"][:count]] for one in plays] for plays in (ours, theirs)
        )
        best = min(our_losses, key=sum)
        worst = max(their_losses, key=sum)
        if sum(best) > (1 + NOISE_SHARE) * sum(worst) + NOISE_CONNECTIONS:
            faults = ", ".join(
                f"{fault[0]} {now} instead of {then}"
                for fault, now, then in zip(ours[0]["faults"], best, worst, strict=False)
            )
            messages.append(f"Costs more than the release: connections opened {kind} a fault: {faults}")
    return messages
