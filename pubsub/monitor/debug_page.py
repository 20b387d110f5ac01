"""The answer to a request for ``/debug``: JSON, or HTML with a table for each list.

The HTML loads nothing and runs no script.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from html import escape
from typing import TYPE_CHECKING, Any

from pubsub.errors import PubSubError
from pubsub.monitor.debug import DebugOptions, debug
from pubsub.monitor.index import html_page
from pubsub.monitor.pages import HTML_HEADERS, Answer
from pubsub.wire.json_pieces import go_json_pieces

if TYPE_CHECKING:
    from pubsub.monitor.pages import Caller
    from pubsub.monitor.query import Query
    from pubsub.monitor.stalls import Stall
    from pubsub.state.interfaces import IServerState
    from pubsub.steps import Steps

__all__ = ["debug_page"]

_STYLE = """\
main{max-width:80rem}
h2{font-size:1.1rem;margin:2rem 0 .25rem}
p{margin:0;color:var(--dim)}
.wide{overflow-x:auto}
table{border-collapse:collapse;font-size:.85rem}
th,td{padding:.25rem 1rem .25rem 0;border-bottom:1px solid var(--line);text-align:left;\
vertical-align:top}
td.n,th.n{text-align:right;font-variant-numeric:tabular-nums}
"""
#: the lists, each with its title and a note
_SECTIONS = (
    (
        "cpu",
        "CPU time by function",
        "Seconds, with (total) and without (own) the functions that it has called.",
    ),
    (
        "memory",
        "Memory by line",
        "What Python has allocated during the measurement and still uses.",
    ),
    (
        "stalls",
        "Stalls",
        "All clients waited during these. The latest is first, innermost call at the top.",
    ),
    ("delayed_calls", "Delayed calls", "What the server will do, and the seconds until then."),
    ("descriptors", "Descriptors", "What the reactor reads from and writes to."),
)
_ACTIONS = """\
<p>Measure <a href="?cpu=5">CPU time for 5 seconds</a> (costs less than 1&nbsp;%) or
<a href="?memory=10">memory for 10 seconds</a> (Python code is several times slower meanwhile).</p>
"""


def debug_page(
    state: IServerState, stalls: Iterable[Stall], query: Query, caller: Caller
) -> Steps[Answer]:
    """Answer a request.

    :param stalls: the latest ones, the oldest first.
    :param caller: an operator.
    :raises pubsub.errors.BadMonitorQuery: a parameter is invalid.
    """
    options = DebugOptions.from_query(query)
    try:
        found = yield from debug(state, stalls, options)
    except PubSubError as error:
        return Answer(409, [f"{error}\n".encode()], "text/plain; charset=utf-8")
    if "text/html" not in caller.accept:
        return Answer(200, (yield from go_json_pieces(found, indent=2)), "application/json")
    text = _html(state.info.server_name, found).encode("utf-8", "replace")
    return Answer(200, [text], "text/html; charset=utf-8", HTML_HEADERS)


def _html(server_name: str, page: Mapping[str, Any]) -> str:
    parts = [_ACTIONS]
    for name, title, note in _SECTIONS:
        if name not in page:
            continue
        found = page[name]
        if isinstance(found, dict):
            title = f"{title}, {found['seconds']} seconds"
            found = found.get("functions", found.get("lines"))
        parts.append(f'<h2>{title}</h2>\n<p>{note}</p>\n<div class="wide">{_table(found)}</div>')
    return html_page(server_name, f"Debugging, {page['now']}", "\n".join(parts), _STYLE)


def _table(rows: Sequence[Mapping[str, Any]]) -> str:
    if not rows:
        return "<p>None.</p>"
    kinds = [' class="n"' if isinstance(value, int | float) else "" for value in rows[0].values()]
    head = "".join(f"<th{kind}>{name}</th>" for kind, name in zip(kinds, rows[0], strict=True))
    lines = [
        "".join(f"<td{kind}>{_cell(v)}</td>" for kind, v in zip(kinds, row.values(), strict=True))
        for row in rows
    ]
    return f"<table><tr>{head}</tr>\n<tr>" + "</tr>\n<tr>".join(lines) + "</tr></table>"


def _cell(value: object) -> str:
    if isinstance(value, list):
        # the calls of a stall
        return "<br>".join(
            escape(f"{call['function']} ({call['file']}:{call['line']})") for call in value
        )
    return f"{value:.3f}" if isinstance(value, float) else escape(str(value))
