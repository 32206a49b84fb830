"""``kubectl carp rotate-key``: replaces the key with which a group authenticates its CARP packets.

The command sets an annotation, and the operator generates the key and rolls it out. The command
then follows the progress in the CarpNodes (see ``model/rotation_progress.py``). It never sees a
key.
"""

import secrets
from collections.abc import Mapping

import click

from carp_operator.api.errors import OperatorError
from carp_operator.api.names import ROTATE_KEY_ANNOTATION
from carp_operator.cli.access.cluster import Cluster
from carp_operator.cli.access.session import DONE, Session, cluster_options, wait_options
from carp_operator.cli.access.waiting import Deadline
from carp_operator.cli.arguments import complete_groups
from carp_operator.cli.lookup import GROUP_HELP, look_up_group
from carp_operator.cli.model.rotation_progress import Phase, Rotation, read_rotation
from carp_operator.cli.terminal import Screen
from carp_operator.cli.text import count, listed

_TIMEOUT_S = 60
"""The default timeout. Each of the three steps waits for a report from every member."""
_STEPS = {
    "accept": "every member accepts the new key",
    "send": "every member signs with the new key",
    "drop": "the old key is forgotten everywhere",
}

_HELP = f"""Replaces the key of a group without a gap, in three steps. Each step begins when all
members have finished the one before:

\b
  accept   every member accepts the new key too, and signs with the old one
  send     every member signs with the new key, and accepts the old one too
  drop     the old key is forgotten

A member that lags behind delays the rotation, but keeps working with the others. The rotation
continues if this command exits. If the group has `authentication.secretRef`, change that Secret
instead, and the same three steps follow.

{GROUP_HELP}

\b
examples:
  kubectl carp rotate-key intranet
"""


@click.command("rotate-key", help=_HELP, short_help="replace the key of a group without a gap")
@click.argument("group", metavar="GROUP", shell_complete=complete_groups)
@wait_options(_TIMEOUT_S)
@cluster_options(services="group")
@click.pass_obj
def command(session: Session, group: str, timeout: float, no_wait: bool) -> int:
    """Run ``kubectl carp rotate-key``, and return the exit code."""
    cluster = session.cluster
    screen = Screen()
    snapshot = look_up_group(cluster, group)
    group = snapshot.name
    if snapshot.secret:
        raise OperatorError(
            f"{group}: its key comes from your Secret {snapshot.secret} in the namespace "
            f"{cluster.namespace}. Change it there: "
            "the operator rolls it out in the same steps"
        )
    before = read_rotation(group, cluster.carp_nodes())
    if before is None:
        raise OperatorError(
            f"{group}: no node runs it, so there is no key to replace; "
            f"`kubectl carp describe {group}` says why"
        )
    if before.phase is Phase.SETTLED:
        cluster.annotate_group(group, {ROTATE_KEY_ANNOTATION: secrets.token_hex(6)})
        old_key: str | None = before.signing
        screen.say(f"{group}: a new key was ordered")
    else:
        # In the step "send", the new key signs already.
        old_key = before.signing if before.phase is Phase.ACCEPT else None
        screen.say(f"{group}: its key is being replaced already; no second one was ordered")
    if no_wait:
        return DONE
    _follow(cluster, screen, group, old_key, Deadline(timeout, session.clock))
    return DONE


def _follow(
    cluster: Cluster, screen: Screen, group: str, old_key: str | None, deadline: Deadline
) -> None:
    """Print each step when it is done. Raises OperatorError after the timeout.

    ``old_key`` names the key that signed before the rotation, or is None if we did not see it.
    """
    reported: set[str] = set()
    waiting_for = ""
    with screen.progress() as progress:
        for _ in deadline:
            rotation = read_rotation(group, deadline.ask(cluster.carp_nodes))
            if rotation is None:
                raise OperatorError(f"{group}: no node runs it any more")
            done, step = _read_steps(rotation, old_key)
            for name in done:
                if name not in reported:
                    reported.add(name)
                    screen.say(
                        f"  {name:<8} {_STEPS[name]} ({count(len(rotation.nodes), 'member')}, "
                        f"{deadline.elapsed_s:.1f} s)"
                    )
            if "drop" in reported:
                screen.say(f"{group}: done")
                return
            waiting_for = (
                _describe_waiting(rotation.waiting)
                if step
                else "the operator has not begun; does it run?"
            )
            progress(f"{step or 'waiting'}: {waiting_for}")
    unfinished = f"{group}: not done within {deadline.elapsed_s:.0f} s: {waiting_for}"
    raise OperatorError(
        f"{unfinished}. It goes on by itself; `kubectl carp describe {group}` shows how far"
    )


def _read_steps(rotation: Rotation, old_key: str | None) -> tuple[list[str], str | None]:
    """Return the finished steps, and the current step or None if the rotation has not begun."""
    # The phase is SETTLED both before and after a rotation. The signing key tells them apart.
    if rotation.signing == old_key:
        steps_begun = {Phase.SETTLED: 0, Phase.ACCEPT: 1}
    else:
        steps_begun = {Phase.SEND: 2, Phase.SETTLED: 3}
    begun = steps_begun.get(rotation.phase, 0)
    if not begun:
        return [], None
    steps = list(_STEPS)
    done = begun - 1 if rotation.waiting else begun
    return steps[:done], steps[begun - 1]


def _describe_waiting(waiting: Mapping[str, str]) -> str:
    if not waiting:
        return "waiting for the operator"
    nodes = [f"{node} ({reason})" if reason else node for node, reason in waiting.items()]
    return f"waiting for {listed(nodes)}"
