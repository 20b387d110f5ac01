"""Reduces what the monitoring port shows to strangers, if the server has logins.

A stranger is a caller without credentials that is on another machine, or is a page of another site.
It gets figures, health, and the names that tell objects apart. It gets no log, no payload, no name
of a user, and no subject.

A *shape* lists what may be shown, so a new field is left out until it is listed. Numbers and flags
need no entry. Texts, lists and objects do, and the entry of an object is a shape again.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
from typing import Any, TypeAlias

from pubsub.health import conditions as health

__all__ = ["WITHHELD", "Shape", "fields", "health_text", "reduced", "replaced_by"]

#: The shapes of fields by name, with ``*`` for all others; or a function that reduces a value.
Shape: TypeAlias = "Mapping[str, Shape] | Callable[[Any], Any]"

WITHHELD = (
    "This server has logins, so it shows details only on its own machine: use a tunnel to"
    " localhost, or set http_users"
)

_FIGURES = (int, float, type(None))
#: The texts of these conditions are about servers. Others may quote a user, a subject or a plugin.
_OF_SERVERS = frozenset(
    each.name
    for each in (
        health.NOT_RUNNING,
        health.NOT_LISTENING,
        health.OPERATOR_INVALID,
        health.CONNECTION_LIMIT,
        health.NOT_ACCEPTING,
        health.NO_META_LEADER,
        health.DISK_SLOW,
        health.MEMBER_OFFLINE,
        health.LATE_MESSAGES_DROPPED,
        health.HUB_DISCONNECTED,
        health.CERTIFICATE_EXPIRED,
        health.LOG_BEHIND,
    )
)
_MEANINGS = {each.name: each.meaning for each in health.CONDITIONS}


def fields(names: str = "", /, **nested: Shape) -> dict[str, Shape]:
    """Create the shape of an object, or of the objects in a list.

    :param names: separated by spaces: texts, lists of plain values, and objects with figures only.
    """
    return {**{name: {} for name in names.split()}, **nested}


def replaced_by(text: str) -> Shape:
    """The shape of a text whose presence matters, such as an error."""
    return lambda value: value and text


def reduced(value: Any, shape: Shape) -> Any:
    """Return what a stranger may see. Lists become iterators, so that a long one is reduced in the
    steps that encode it."""
    if callable(shape):
        return shape(value)
    if isinstance(value, dict):
        shown, others = {}, shape.get("*")
        for name, each in value.items():
            if isinstance(each, _FIGURES):
                shown[name] = each
            elif (inner := shape.get(name, others)) is not None:
                shown[name] = reduced(each, inner)
        return shown
    if isinstance(value, (list, tuple, Iterator)):
        return (reduced(each, shape) for each in value)
    return value


def health_text(condition: str, text: str) -> str:
    """Return an error or a warning of ``/healthz``, or the general meaning of its condition."""
    meaning = _MEANINGS.get(condition, "A plugin reports a problem.")
    return text if condition in _OF_SERVERS else f"{meaning} {WITHHELD}"
