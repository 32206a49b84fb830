"""Lays out one frame of the terminal display of ``carp-sidecar demo``.

The input is a ``Story``, and the output is lines of styled text. This module does no IO.

In a ``Story``, ``strip`` is the timeline of the pings, and ``answering`` is the host that currently
replies.
"""

from collections.abc import Iterator

from carp_sidecar.demo.story import DEMO_SOURCE, LOST, SOME_LOST, Outcome, Story

COLUMNS = 80
ROWS = 24
"""The minimum terminal size that we assume."""
_EVENTS_SHOWN = 5
"""The number of events that fit below the steps."""
SPINNER = "|/-\\"

Span = tuple[str, str]
"""A piece of text and its style, which is a key of ``STYLES`` or empty for plain text."""
Line = list[Span]

STYLES = {
    "bold": "1",
    "dim": "2",
    "good": "32",
    "bad": "1;31",
    "warn": "33",
    # Each host has its own background colour.
    "a": "97;44",
    "b": "97;45",
    "c": "97;46",
    LOST: "1;31",
    SOME_LOST: "33",
}
"""The ANSI SGR parameters of each style."""
_STATE_SYMBOLS = {
    "MASTER": ("●", "good"),
    "HANDOVER": ("◐", "warn"),
    "BACKUP": ("○", ""),
    "INIT": ("○", "dim"),
}


def paint(line: Line, columns: int, *, colour: bool) -> str:
    """Return a line with its escape codes, truncated to ``columns``."""
    parts = []
    for text, style in line:
        shown = text[:columns]
        columns -= len(shown)
        parts.append(
            f"\x1b[{STYLES[style]}m{shown}\x1b[0m" if colour and style and shown else shown
        )
    return "".join(parts)


def render_frame(story: Story, columns: int = COLUMNS) -> list[Line]:
    """Return the whole frame, which has at most ``ROWS`` lines."""
    lines = [_title(story, columns), [], *_hosts(story), [], *_client(story, columns), []]
    lines += [*_steps(story), [], *_events(story)]
    return [[(" ", ""), *line] for line in lines]


def _title(story: Story, columns: int) -> Line:
    progress = f"step {story.step} of {len(story.titles)}" if story.step else "starting"
    seconds = int(story.now_s)
    clock = f"{progress}   {seconds // 60}:{seconds % 60:02}"
    title = "kubecarp demo"
    subtitle = (
        "   SIMULATED hosts and times, preemption on"
        if story.simulated
        else "   one address, three hosts, preemption on"
    )
    padding = max(0, columns - 2 - len(title) - len(subtitle) - len(clock))
    return [
        (title, "bold"),
        (subtitle, "warn" if story.simulated else ""),
        (" " * padding, ""),
        (clock, "dim"),
    ]


def _hosts(story: Story) -> Iterator[Line]:
    for host in story.hosts.values():
        symbol, style = _STATE_SYMBOLS.get(host.state, ("✕", "bad"))
        line = [
            (f" {host.name} ", host.name),
            (f"  {host.address}   ", ""),
            (f"{symbol} {host.state or 'not running':<14}", style),
        ]
        if host.name == story.answering:
            line.append((f"replies for {story.target}   ", "bold"))
        yield [*line, (host.fault, "warn")]


def _client(story: Story, columns: int) -> Iterator[Line]:
    answer: Span
    if story.answering:
        answer = (f"{story.answering} replies", "good")
    else:
        answer = ("no reply", "bad" if story.strip else "dim")
    yield [(f"The client pings {story.target} every millisecond: ", ""), answer]
    yield [(cell, cell) for cell in list(story.strip)[-(columns - 2) :]]
    legend = f"({SOME_LOST} some lost, {LOST} all lost)"
    yield [(f"each letter is 0.1 s and names the host that replied {legend}", "dim")]


def _steps(story: Story) -> Iterator[Line]:
    for number, title in enumerate(story.titles, 1):
        if number <= len(story.outcomes):
            outcome = story.outcomes[number - 1]
            symbol: Span = ("✕", "bad") if outcome.error else ("✓", "good")
            yield [
                (f"{number} ", "dim"),
                symbol,
                (f" {title:<54}", ""),
                (_outage_text(outcome), "bad" if outcome.error else "bold"),
            ]
        elif number == story.step:
            yield [
                (f"{number} ", "dim"),
                (SPINNER[int(story.now_s * 5) % len(SPINNER)], "warn"),
                (f" {title}", "bold"),
            ]
        else:
            yield [(f"{number}   {title}", "dim")]


def _outage_text(outcome: Outcome) -> str:
    if outcome.error:
        return "           failed"
    return f"{outcome.outage_ms:6.0f} ms outage" if outcome.lost else "    no probe lost"


def _events(story: Story) -> Iterator[Line]:
    # Skip the demo's own events, because the list of steps already shows them.
    events = [event for event in story.events if event.who != DEMO_SOURCE]
    for event in events[-_EVENTS_SHOWN:]:
        yield [(f"{event.at_s:5.1f} s  ", "dim"), (f"{event.who:<6}  ", "bold"), (event.what, "")]
