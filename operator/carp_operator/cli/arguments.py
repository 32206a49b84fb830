"""Shell completion for arguments that name a group or a node.

The names come from the API server. If it fails or is slow, nothing is offered.
"""

import contextlib
import signal
from collections.abc import Callable, Iterable, Iterator
from types import FrameType
from typing import NoReturn

import click

from carp_operator.api.errors import OperatorError
from carp_operator.cli.access.cluster import Cluster
from carp_operator.cli.access.session import Session

_TIMEOUT_S = 2.0
"""The timeout for fetching the names. A user who has pressed TAB will not wait longer."""


class _Timeout(Exception):
    """The API server has not answered in time."""


def complete_groups(
    context: click.Context, _parameter: click.Parameter, incomplete: str
) -> list[str]:
    """Return the names of CarpGroups that begin with ``incomplete``."""
    return _complete(context, incomplete, lambda cluster: cluster.groups())


def complete_nodes(
    context: click.Context, _parameter: click.Parameter, incomplete: str
) -> list[str]:
    """Return the names of nodes that begin with ``incomplete``."""
    return _complete(context, incomplete, lambda cluster: cluster.nodes() or cluster.carp_nodes())


def _complete(
    context: click.Context, incomplete: str, fetch: Callable[[Cluster], Iterable[str]]
) -> list[str]:
    """Return the matching names, except those that are already on the command line."""
    session = context.ensure_object(Session)
    typed = set(_strings(context.params.values()))
    try:
        with _alarm(_TIMEOUT_S):
            names = fetch(session.cluster)
    except (OperatorError, _Timeout):
        return []
    return sorted(name for name in names if name.startswith(incomplete) and name not in typed)


def _strings(values: Iterable[object]) -> Iterator[str]:
    """Yield all strings among the values of parameters, including those inside tuples."""
    for value in values:
        if isinstance(value, str):
            yield value
        elif isinstance(value, tuple):
            yield from _strings(value)


@contextlib.contextmanager
def _alarm(seconds: float) -> Iterator[None]:
    """Raise _Timeout in the block after ``seconds``. A signal interrupts any blocking call."""

    def on_alarm(_number: int, _frame: FrameType | None) -> NoReturn:
        raise _Timeout

    old_handler = signal.signal(signal.SIGALRM, on_alarm)
    signal.setitimer(signal.ITIMER_REAL, seconds)
    try:
        yield
    finally:
        signal.setitimer(signal.ITIMER_REAL, 0)
        signal.signal(signal.SIGALRM, old_handler)
