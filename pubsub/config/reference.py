"""The reference page of all options, made from the table.

``python -m pubsub.config.reference docs/reference/options.rst`` writes the page; a test checks that
the page in the repository is up to date.
"""

from __future__ import annotations

import re
import sys
from collections.abc import Iterable, Sequence
from dataclasses import is_dataclass
from pathlib import Path

from pubsub.config.durations import format_duration
from pubsub.config.help import flag_text
from pubsub.config.row import NESTING, Option, ValueKind
from pubsub.config.table import TABLE, by_path, default_of

__all__ = ["options_page"]

_INTRODUCTION = """\
Options
=======

.. This page is made by pubsub.config.reference: change the table of options instead.

Configuration files use nats-server's language:

* ``key = value``, ``key: value`` or ``key value``, one in each line or separated by ``;`` or
  ``,``. A block is ``key { … }``. Upper and lower case are equal in keys. JSON is valid, too.
* Comments begin with ``#`` or ``//``.
* Strings are words without quotes, ``'without escapes'``,
  ``"with \\t \\n \\r \\" \\\\ and \\x41"``, or a block in parentheses whose ``)`` is in a line of
  its own.
* Booleans are ``true``, ``yes``, ``on``, ``false``, ``no`` and ``off``.
* Numbers can end with ``k`` (1000), ``kb``, ``ki`` or ``kib`` (1024). The same suffixes exist
  with ``m``, ``g``, ``t``, ``p`` and ``e``.
* Durations are strings such as ``"2m"``, ``"1h30m"`` or ``"100ms"``. Put them in quotes: ``2m``
  without quotes is the number 2000000.
* ``[a, b]`` is a list. New lines can replace the commas.
* ``include "file"`` includes another file. The path is relative to the including file.
* ``$NAME`` is the value of the key ``NAME`` above this line, or else of the environment variable.
  A key that is used as a variable does not have to be an option.

``pubsub-server -t -c server.conf`` checks a file: it reads the certificates and creates the
plugins, as at the start, but opens no port and writes no file. It reports all errors in the text of
the file, or else the first error that would prevent the start.

A reload applies changes to options that are marked *reload*. If any other option has changed, the
server refuses the reload. A version of nats-server beside an option is the first one that has it;
"only here" marks the options that nats-server does not have.
"""

#: Blocks with the same keys as another block; the page refers to the table of that one.
_ALIKE = {
    "authorization.default_permissions": "authorization.users.permissions",
    "authorization.oidc.permissions": "authorization.users.permissions",
    "authorization.oidc.roles.*": "authorization.users.permissions",
    "accounts.*.users": "authorization.users",
    "accounts.*.default_permissions": "authorization.users.permissions",
    "accounts.*.mappings": "mappings",
    "resolver_tls": "tls",
    "cluster.tls": "tls",
    "cluster.permissions": "authorization.users.permissions",
    "gateway.tls": "tls",
    "gateway.gateways.tls": "tls",
    "leafnodes.tls": "tls",
    "leafnodes.remotes.tls": "tls",
    "websocket.tls": "tls",
    "mqtt.tls": "tls",
    "http_gateway.tls": "tls",
}

#: The key that such a block has in addition.
_FURTHER = {"authorization.oidc.roles.*": "trusted"}

#: Placeholders for names that the user chooses.
_CHOSEN = {
    "accounts": "name",
    "mappings": "subject",
    "server_metadata": "name",
    "feature_flags": "name",
}

_STATE = "the `state directory <../topics/durability.rst#where-streams-are-stored>`__"
#: Defaults that the server derives from its machine at startup.
_DERIVED = {
    "store_dir": _STATE,
    "jetstream.store_dir": _STATE,
    "jetstream.max_file_store": "75% of the sum of free disk space and the store's files",
    "jetstream.max_memory_store": (
        "75% of physical memory or of a lower "
        "`container limit <../howto/deploy.rst#container-limits>`__"
    ),
}


def options_page() -> str:
    """The page, as reStructuredText."""
    lines = [_INTRODUCTION]
    supported = [row for row in TABLE if not row.unsupported and row.kind is not ValueKind.ACTION]
    for parent in dict.fromkeys(row.parent for row in supported):
        if not any(_inside(parent, block) for block in _ALIKE):
            lines += _heading(_title(parent))
            lines += _table(row for row in supported if row.parent == parent)
        elif parent in _FURTHER:
            lines += _heading(_title(parent))
            lines += _table([by_path(f"{parent}{NESTING}{_FURTHER[parent]}")])
    lines += _heading("Not supported yet")
    lines.append("The server refuses these options of nats-server, and names the line.")
    lines.append("")
    features = dict.fromkeys(row.unsupported for row in TABLE if row.unsupported)
    for feature in features:
        lines += _feature(feature, [row for row in TABLE if row.unsupported == feature])
    return "\n".join(lines)


def _inside(path: str, block: str) -> bool:
    return path == block or path.startswith(f"{block}{NESTING}")


def _title(parent: str) -> str:
    """``tls { certs [ { … } ] }``: the path to the keys of a block."""
    title = "…"
    path = parent
    while path:
        row = by_path(path)
        inner = f"[ {{ {title} }} ]" if row.kind is ValueKind.LIST else f"{{ {title} }}"
        name = _CHOSEN.get(row.parent, "name") if row.name == "*" else row.name
        title = f"{name} {inner}"
        path = row.parent
    return title if parent else "Top level"


def _heading(title: str) -> list[str]:
    return [title, "-" * len(title), ""]


def _table(rows: Iterable[Option]) -> list[str]:
    lines = [
        ".. list-table::",
        "   :header-rows: 1",
        "   :widths: 24 16 14 46",
        "",
        "   * - Option",
        "     - Value",
        "     - Default",
        "     - Meaning",
    ]
    for row in rows:
        names = ", ".join(f"``{name}``" for name in row.names)
        lines += [
            f"   * - {names}",
            f"     - {_value(row)}",
            f"     - {_default(row)}",
            f"     - {_escaped(row.description)}{_remarks(row)}.",
        ]
    return [*lines, ""]


def _value(row: Option) -> str:
    text = row.kind.value
    if row.kind is ValueKind.CHOICE:
        text = ", ".join(f"``{choice}``" for choice in row.choices)
    return f"{text} ({row.unit})" if row.unit in ("bytes", "percent") else text


def _default(row: Option) -> str:
    if row.path in _DERIVED:
        return _DERIVED[row.path]
    default = default_of(row)
    if isinstance(default, bool):
        return str(default).lower()
    if isinstance(default, float):
        return f"``{format_duration(default)}``"
    if default is None or is_dataclass(default) or (not default and default != 0):
        # the rows of a block have their own defaults
        return "–"
    return f"``{default}``"


def _remarks(row: Option) -> str:
    remarks = []
    if row.flag is not None:
        remarks.append(f"``{flag_text(row.flag)}``")
    if row.since:
        remarks.append(f"nats-server {row.since}")
    if row.own:
        remarks.append("only here")
    if row.reloadable:
        remarks.append("*reload*")
    if row.path in _ALIKE:
        remarks.append(f"keys as in ``{_title(_ALIKE[row.path])}``")
    return f" ({', '.join(remarks)})" if remarks else ""


def _feature(feature: str, rows: Sequence[Option]) -> list[str]:
    """Format a definition list entry: the feature, and its options by block."""
    lines = [_escaped(feature[0].upper() + feature[1:])]
    blocks: dict[str, list[str]] = {}
    for row in rows:
        # every tls block has the same keys: the page lists them once
        repeated = re.search(r"(_|\.)tls(\.|$)", row.parent) is not None
        if row.kind is not ValueKind.ACTION and not repeated:
            blocks.setdefault(row.parent, []).append(row.name)
    # the top level comes first
    for parent, names in sorted(blocks.items(), key=lambda block: bool(block[0])):
        label = parent.replace(NESTING, " › ")
        listed = ", ".join(f"``{name}``" for name in names if name != "*")
        if listed:
            lines.append(f"   | ``{label}``: {listed}" if parent else f"   | {listed}")
    return [*lines, ""]


def _escaped(text: str) -> str:
    # text that is already marked as literal stays unchanged
    parts = text.split("``")
    parts[::2] = [part.replace("*", "\\*").replace("_<", "\\_<") for part in parts[::2]]
    return "``".join(parts)


if __name__ == "__main__":
    Path(sys.argv[1]).write_text(options_page(), encoding="utf-8")
