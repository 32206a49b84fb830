"""Renders the timeline of a failover as an HTML page for an incident report.

The page is a single file without scripts. It is readable in light mode, in dark mode and in print.
"""

from html import escape

from carp_common.timeline.events import Failover

_PAGE = """\
<!doctype html>
<html lang="en">
<meta charset="utf-8">
<meta name="viewport" content="width=device-width">
<title>{title}</title>
<style>
:root {{ color-scheme: light dark; --text: #1b1f24; --quiet: #59636e; --page: #fff; --line: #d1d9e0;
  --master: #c6efd2; --backup: #eef1f4; --handover: #fbe7b2 }}
@media (prefers-color-scheme: dark) {{ :root {{
  --text: #e6edf3; --quiet: #9198a1; --page: #0d1117; --line: #3d444d;
  --master: #1c5a32; --backup: #21262d; --handover: #6b4d0b }} }}
body {{ margin: 2rem auto; max-width: 70rem; padding: 0 1rem; font: 16px/1.45 system-ui, sans-serif;
  color: var(--text); background: var(--page) }}
h1 {{ font-size: 1.5rem; margin-bottom: .2rem }}
p {{ color: var(--quiet); margin-top: 0 }}
table {{ border-collapse: collapse; width: 100% }}
th, td {{ padding: .4rem .7rem; text-align: left; vertical-align: top;
  border-left: 1px solid var(--line) }}
th:first-child, td:first-child {{ border-left: 0; text-align: right; white-space: nowrap;
  color: var(--quiet) }}
thead th {{ border-bottom: 2px solid var(--line) }}
.MASTER {{ background: var(--master) }} .BACKUP {{ background: var(--backup) }}
.HANDOVER {{ background: var(--handover) }}
.key {{ margin-top: 1rem }}
.key span {{ padding: .1rem .5rem; margin-right: .5rem; color: var(--text) }}
tr.takeover td {{ border-top: 2px solid var(--text) }}
</style>
<h1>{title}</h1>
<p>{began} UTC{reason}</p>
<table>
<thead><tr><th>time</th>{members}</tr></thead>
<tbody>
{rows}
</tbody>
</table>
<p class="key"><span class="MASTER">MASTER</span><span class="HANDOVER">HANDOVER</span>\
<span class="BACKUP">BACKUP</span>
Times count from the takeover, by the clock of each member.</p>
</html>
"""


def timeline_page(failover: Failover) -> str:
    """Return the HTML. It has a column for each member, coloured by the state of that member."""
    members = sorted(failover.states)
    states = dict(failover.states)
    last_row = {event.member: row for row, event in enumerate(failover.moments)}
    rows = []
    for row, event in enumerate(failover.moments):
        states[event.member] = event.state or states[event.member]
        cells = []
        for member in members:
            # A master that has died cannot log its death. So after the takeover, a former master
            # that logs nothing more loses its colour.
            is_former_master = (
                event.after_s >= 0 and member != failover.master and states[member] == "MASTER"
            )
            if is_former_master and last_row.get(member, -1) < row:
                states[member] = ""
            text = event.text if member == event.member else ""
            cells.append(f'<td class="{escape(states[member])}">{escape(text)}</td>')
        takeover = ' class="takeover"' if event.after_s == 0 else ""
        rows.append(f"<tr{takeover}><td>{event.after_s * 1000:+.0f} ms</td>{''.join(cells)}</tr>")
    return _PAGE.format(
        title=escape(failover.headline),
        began=f"{failover.began:%Y-%m-%d %H:%M:%S}.{failover.began.microsecond // 1000:03}",
        reason=escape(f", because {failover.reason}" if failover.reason else ""),
        members="".join(f"<th>{escape(member)}</th>" for member in members),
        rows="\n".join(rows),
    )
