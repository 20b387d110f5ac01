"""Finds the differences between two JSON documents about the same situation.

Each server has its own ids, ports and times. Before a comparison, they are replaced by names for
their meaning, so that all other values can be compared directly.
"""

from __future__ import annotations

import json
import re
from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from fnmatch import fnmatchcase
from typing import Any

__all__ = ["MISSING", "Allowed", "Difference", "Names", "assert_alike", "differences"]


class _Missing:
    def __repr__(self) -> str:
        return "(missing)"


#: the value of a member that exists only in the other document
MISSING = _Missing()

_TIME = re.compile(r"\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d(\.\d{1,9})?Z")
_NO_TIME = "0001-01-01T00:00:00Z"
_DURATION = re.compile(r"(\d+y)?(\d+d)?(\d+h)?(\d+m)?(\d+(\.\d+)?(s|ms|µs|ns))?")
_PORT = re.compile(r"(?<=[:\]])\d{4,5}\b")
#: members whose number is a port
_PORTS = frozenset({"port", "cluster_port", "http_port"})
#: the members that identify the rows of a list, whose order is ignored
_IDENTITY = (
    "kind", "name", "remote_name", "account_name", "account", "acc", "subject", "qgroup", "type",
    "local_subject", "user", "key", "error",
)  # fmt: skip


@dataclass(frozen=True)
class Difference:
    """One member that differs."""

    #: ``statsz.routes[a2].pending``
    path: str
    ours: Any
    theirs: Any

    @property
    def only_in_value(self) -> bool:
        """Whether the member exists in both documents with the same type."""
        return MISSING not in (self.ours, self.theirs) and _kind(self.ours) == _kind(self.theirs)

    def __str__(self) -> str:
        return f"{self.path}: ours {_short(self.ours)}, theirs {_short(self.theirs)}"


def _short(value: Any) -> str:
    text = repr(value) if value is MISSING else json.dumps(value)
    return text if len(text) < 200 else f"{text[:200]}…"


class Names:
    """Names for the ids and ports of one system.

    :param ids: names by server id.
    :param ports: purposes by port; all others were chosen by the kernel.
    """

    def __init__(self, ids: Mapping[str, str], ports: Mapping[int, str]) -> None:
        self._ids = ids
        self._ports = ports

    def replaced(self, value: Any, name: str = "") -> Any:
        """Return ``value``, a member called ``name``, with the ids and ports of this system
        replaced."""
        if isinstance(value, dict):
            return {self._text(key): self.replaced(item, key) for key, item in value.items()}
        if isinstance(value, list):
            return [self.replaced(item, name) for item in value]
        if isinstance(value, str):
            return self._text(value)
        if name in _PORTS and value:
            return f"<port {self._ports.get(value, 'of the kernel')}>"
        return value

    def _text(self, text: str) -> str:
        if text == _NO_TIME:
            return "<no time>"
        if _TIME.fullmatch(text):
            return "<time>"
        if text and _DURATION.fullmatch(text):
            return "<duration>"
        for server_id, name in self._ids.items():
            text = text.replace(server_id, f"<id of {name}>")
        return _PORT.sub(lambda found: f"<port {self._ports.get(int(found[0]), '?')}>", text)


def differences(ours: Any, theirs: Any, path: str = "") -> Iterator[Difference]:
    """Return all differences. The documents must be results of :meth:`Names.replaced`."""
    if isinstance(ours, dict) and isinstance(theirs, dict):
        for name in ours.keys() | theirs.keys():
            inner = f"{path}.{name}" if path else name
            yield from differences(ours.get(name, MISSING), theirs.get(name, MISSING), inner)
    elif isinstance(ours, list) and isinstance(theirs, list):
        one, other = _rows(ours), _rows(theirs)
        for label in one.keys() | other.keys():
            inner = f"{path}[{label}]"
            yield from differences(one.get(label, MISSING), other.get(label, MISSING), inner)
    elif ours is MISSING or theirs is MISSING or _kind(ours) != _kind(theirs) or ours != theirs:
        yield Difference(path, ours, theirs)


def _kind(value: Any) -> type:
    """Return the JSON type of a value; JSON has only one type of numbers."""
    return float if type(value) is int else type(value)


def _rows(values: list[Any]) -> dict[str, Any]:
    """Return the items of a list by the members that identify them; duplicates are numbered."""
    rows: dict[str, Any] = {}
    for value in sorted(values, key=lambda value: json.dumps(value, sort_keys=True)):
        if isinstance(value, dict):
            inner = value.get("connection", value)
            known = [inner[name] for name in _IDENTITY if isinstance(inner.get(name), str)]
        else:
            known = [json.dumps(value)]
        label = " ".join(filter(None, known))
        number = sum(1 for each in rows if each == label or each.startswith(f"{label} #"))
        rows[f"{label} #{number + 1}" if number else label] = value
    return rows


@dataclass(frozen=True)
class Allowed:
    """Members that may differ.

    :ivar document: a pattern for documents; ``path``: a pattern for members, whose paths begin with
        a dot.
    """

    document: str
    path: str
    reason: str

    def covers(self, document: str, path: str) -> bool:
        """Whether this member of the document may differ."""
        return fnmatchcase(document, self.document) and fnmatchcase(f".{path}", self.path)


def assert_alike(
    ours: Mapping[str, Any],
    theirs: Mapping[str, Any],
    variable: Iterable[str] = (),
    allowed: Sequence[Allowed] = (),
) -> None:
    """Check that the documents, by request, differ only in the allowed members.

    :param variable: patterns of members, separated by spaces, of which only existence and type are
        compared.
    :param allowed: the allowed differences, each of which must occur.
    """
    patterns = [pattern for patterns in variable for pattern in patterns.split()]
    unexpected: dict[str, list[str]] = defaultdict(list)
    stale = list(allowed)
    for document in ours.keys() | theirs.keys():
        mine, other = ours.get(document, MISSING), theirs.get(document, MISSING)
        for difference in differences(mine, other):
            if difference.only_in_value and _matches(difference.path, patterns):
                continue
            covering = [each for each in allowed if each.covers(document, difference.path)]
            stale = [each for each in stale if each not in covering]
            if not covering:
                unexpected[str(difference)].append(document)
    lines = [
        f"{min(where)}{f' and {len(where) - 1} more' if len(where) > 1 else ''}: {what}"
        for what, where in unexpected.items()
    ]
    assert not lines, "\n".join(["differences without a reason:", *sorted(lines)])
    assert not stale, f"these do not differ any more: {stale}"


def _matches(path: str, patterns: Iterable[str]) -> bool:
    return any(fnmatchcase(f".{path}", pattern) for pattern in patterns)
