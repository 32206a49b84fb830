"""``kubectl carp status``: one screen with everything, once or live. Knows when to look; ``views`` knows how it looks."""

__all__ = ["command"]

from collections import deque
from collections.abc import Iterator, Sequence
from dataclasses import dataclass

import click
from rich.console import RenderableType
from rich.text import Text

from carp_common.output import json_text, write_document
from carp_operator.api.errors import OperatorError

from .arguments import complete_groups
from .documents import as_text, status_document
from .findings import ClusterStatus, evaluate
from .lookup import GROUP_HELP, groups_for
from .session import DONE, FAILED, Session, cluster_options, output_option
from .snapshot import Snapshot
from .terminal import Screen
from .text import clean, local_time
from .views import differences, group_line, render_status

_LOOK_S = 1.0
"""Between two looks; times on the screen count in seconds."""
_SHARE = 5
"""The pause between two requests, as a multiple of what the last one took, so that a large cluster is not asked without a pause."""
_SHOWN_CHANGES = 6

_HELP = f"""Shows all groups, or those that you name: which node has the addresses, since when, which node would take over, and what is
wrong. Groups that need attention come first, and a sentence says what to do. Nodes are listed only if there is something to report about
them.

The information comes from the API server. If the nodes report another master than the operator's status names, their reports count, and
the output says so. In a cluster with Services, the last line says which connections are protected, and which are not.

\b
columns:
  SUCCESSOR  the node that takes over if the master fails now
  MEMBERS    how many members could have the addresses, and how many there are
  SERVICES   Services of type LoadBalancer that use the addresses, if there are any
  SPREAD     how many nodes serve a spread address, if there is one
  NOTE       a word for each problem that is explained below

{GROUP_HELP}

\b
examples:
  kubectl carp status                      everything
  kubectl carp status intranet uplink      two groups
  kubectl carp status --watch              a live view, or one line for each change if the output is no terminal
  kubectl carp status --check -o json      for scripts: exit code 1 if something needs attention
"""


@click.command(
    "status", help=_HELP, short_help="show which node has which addresses, and what is wrong"
)
@click.argument("groups", nargs=-1, metavar="[GROUP...]", shell_complete=complete_groups)
@output_option("table", "wide", "json", "yaml")
@click.option("-w", "--watch", is_flag=True, help="show changes until you press Ctrl-C")
@click.option(
    "--check",
    is_flag=True,
    help="exit with code 1 if a group, one of its nodes or the operator needs attention",
)
@cluster_options()
@click.pass_obj
def command(
    session: Session, groups: tuple[str, ...], output: str, watch: bool, check: bool
) -> int:
    """The command."""
    if watch and check:
        raise click.UsageError("--check looks once; leave out --watch")
    if watch and output == "yaml":
        raise click.UsageError(
            "--watch has no YAML; use -o json: one document per change on a line"
        )
    looker = _Looker(session, groups)
    screen = Screen()
    if watch:
        return _watch(looker, screen, output)
    look = looker.look()
    if output in {"json", "yaml"}:
        write_document(as_text(look.document(), output))
    else:
        screen.show(*look.picture(wide=output == "wide"))
    return FAILED if check and not look.verdict.healthy else DONE


@dataclass(frozen=True, slots=True)
class _Look:
    """The cluster at one moment, judged."""

    snapshot: Snapshot
    verdict: ClusterStatus
    now: float

    def picture(self, *, wide: bool) -> list[RenderableType]:
        return render_status(self.verdict, self.snapshot, self.now, wide=wide)

    def document(self) -> dict[str, object]:
        return status_document(self.verdict, self.snapshot)


class _Looker:
    """Looks at the cluster, once or again and again."""

    def __init__(self, session: Session, groups: Sequence[str]) -> None:
        self.clock = session.clock
        self.time = session.cluster_time
        self._session = session
        self._groups = groups

    def look(self) -> _Look:
        """Raises OperatorError."""
        snapshot = self._session.cluster.snapshot()
        # Each look finds the groups again, because a Service can move to another one.
        known = {group.name: group for group in snapshot.groups}
        names = [
            name
            for word in self._groups
            for name in groups_for(word, known, snapshot.services, has_pools=bool(snapshot.pools))
        ]
        now = self.time()
        return _Look(snapshot, evaluate(snapshot, now, names), now)

    def look_again(self) -> _Look | str:
        """The cluster after a pause, or why it cannot be seen now."""
        self.clock.sleep(_LOOK_S)
        started = self.clock.monotonic()
        try:
            return self.look()
        except OperatorError as error:
            return str(error)
        finally:
            self.clock.sleep(max(0.0, (self.clock.monotonic() - started) * _SHARE - _LOOK_S))


def _watch(looker: _Looker, screen: Screen, output: str) -> int:
    first = looker.look()
    if output == "json":
        _watch_documents(looker, screen, first)
    elif screen.is_terminal:
        _watch_live(looker, screen, first, wide=output == "wide")
    else:
        _watch_lines(looker, screen, first)
    return DONE


def _watch_lines(looker: _Looker, screen: Screen, look: _Look) -> None:
    """One line for each group, then one for each change."""
    for group in sorted(look.verdict.groups, key=lambda one: one.name):
        screen.say(
            f"{local_time(look.now)} {group_line(group, look.verdict.group_findings[group.name])}"
        )
    for lines, _ in _changes(looker, look):
        for line in lines:
            screen.say(line)


def _watch_documents(looker: _Looker, screen: Screen, look: _Look) -> None:
    """A document on one line, and again at each change."""
    before = ""
    while True:
        text = json_text(look.document())
        if text != before:
            screen.write(text + "\n")
            before = text
        seen = looker.look_again()
        if isinstance(seen, _Look):
            look = seen


def _watch_live(looker: _Looker, screen: Screen, look: _Look, *, wide: bool) -> None:
    """The picture, drawn again each second, with the last changes below it."""
    last: deque[str] = deque(maxlen=_SHOWN_CHANGES)
    with screen.live() as draw:
        draw(look.picture(wide=wide))
        for lines, now in _changes(looker, look):
            last.extend(lines)
            below: list[RenderableType] = (
                [Text(), *(Text(clean(line), style="dim") for line in last)] if last else []
            )
            draw([*now.picture(wide=wide), *below])


def _changes(looker: _Looker, look: _Look) -> Iterator[tuple[list[str], _Look]]:
    """Until interrupted: lines about what changed, and the newest state."""
    trouble = ""
    while True:
        seen = looker.look_again()
        if isinstance(seen, str):
            lines = (
                [f"{seen}; what is shown is of {local_time(look.now)}"] if seen != trouble else []
            )
            trouble = seen
        else:
            lines = [
                *(["the API server answers again"] if trouble else []),
                *differences(look.verdict, seen.verdict),
            ]
            look, trouble = seen, ""
        now = local_time(looker.time())
        yield [f"{now} {line}" for line in lines], look
