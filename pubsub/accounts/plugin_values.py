"""Checks the values that plugins and applications hand to the server.

The annotations of the dataclasses are the rules, so a new field is checked, too.
"""

from __future__ import annotations

import dataclasses
import enum
import math
from collections.abc import Callable, Collection, Mapping
from functools import cache
from typing import Any, TypeVar, Union, cast, get_args, get_origin, get_type_hints

from pubsub.errors import AuthorizationViolation, ClientFault, LoginNotChecked, UnfitPlugin
from pubsub.plugin_support.objects import wrong_type
from pubsub.router.subjects import is_valid
from pubsub.values.accounts import AccountOptions, TraceOptions
from pubsub.values.identity import Identity, Permissions

__all__ = ["checked", "checked_refusal", "worded_for_login"]

_T = TypeVar("_T")

_LIMITS = ("max_payload", "max_subscriptions")
#: The years 2001 to 2286 in milliseconds. As seconds, they would mean "never".
_MILLISECONDS = (1e12, 1e13)


def checked(value: object, kind: type[_T], label: str = "") -> _T:
    """Return the value, or a copy with the declared types where the meaning is clear.

    :param label: names the value in errors; by default the name of ``kind`` does.
    :raises UnfitPlugin: the value or a part of it would not work as it is meant.
    """
    return cast("_T", _checked(value, kind, label or kind.__name__))


def checked_refusal(fault: object, label: str) -> ClientFault | None:
    """Return an error that closes a client, or ``None``.

    :raises UnfitPlugin: it is something else. A refused client that stayed connected would have no
        identity, and so no restrictions.
    """
    if fault is None:
        return None
    refusal = checked(fault, ClientFault, label)
    if refusal.closed_state is None:
        raise UnfitPlugin(f"{label} must close the client, but {type(fault).__name__} does not")
    return refusal


def worded_for_login(fault: ClientFault | None, is_temporary: bool = False) -> ClientFault | None:
    """Return the error for a login that a plugin has refused. If the refusal or its fault is
    temporary, that must be none after which clients stop reconnecting."""
    if fault is None:
        return LoginNotChecked() if is_temporary else None
    if (is_temporary or fault.is_temporary) and isinstance(fault, AuthorizationViolation):
        return LoginNotChecked(fault.detail)
    return fault


def _checked(value: Any, kind: Any, label: str) -> Any:
    origin, inner = get_origin(kind) or kind, get_args(kind)
    if origin is Union:
        fitting = (each for each in inner if isinstance(value, get_origin(each) or each))
        return _checked(value, next(fitting, inner[0]), label)
    if origin in (tuple, frozenset):
        if isinstance(value, Collection) and not isinstance(value, str | bytes | Mapping):
            return _items(value, origin, inner, label)
    elif origin in (int, float):
        if hasattr(type(value), "__float__") and not isinstance(value, bool):
            return _number(value, origin, label)
    elif isinstance(value, origin):
        if origin is Mapping:
            return {
                _checked(key, inner[0], f"a key of {label}"): _checked(
                    each, inner[1], f"{label}[{key!r}]"
                )
                for key, each in value.items()
            }
        return _fields(value, kind, label) if dataclasses.is_dataclass(kind) else value
    elif (
        (origin is bool and value in (0, 1, None))
        or (origin is bytes and isinstance(value, bytearray | memoryview))
        or (issubclass(origin, enum.Enum) and value in [*origin])
    ):
        return origin(value)
    raise wrong_type(value, f"{label} must be of type {origin.__name__}")


def _number(value: Any, kind: Callable[[Any], float], label: str) -> float:
    if math.isnan(value) or (kind is int and math.isinf(value)):
        raise UnfitPlugin(f"{label} must be a finite number")
    return kind(value)


def _items(value: Collection[Any], origin: Any, inner: tuple[Any, ...], label: str) -> Any:
    if origin is frozenset or inner[-1] is Ellipsis:
        inner = inner[:1] * len(value)
    elif len(value) != len(inner) or not isinstance(value, tuple | list):
        raise UnfitPlugin(f"{label} must be a tuple of {len(inner)} items")
    return origin(_checked(each, inner[at], f"{label}[{at}]") for at, each in enumerate(value))


@cache
def _declared(kind: Any) -> list[tuple[str, Any, object]]:
    """The name, type and default of each field."""
    hints = get_type_hints(
        kind, None, {"AccountOptions": AccountOptions, "ClientFault": ClientFault}
    )
    return [
        (f.name, hints[f.name], f.default_factory() if callable(f.default_factory) else f.default)
        for f in dataclasses.fields(kind)
    ]


def _fields(value: Any, kind: Any, label: str) -> Any:
    changes = {}
    for name, declared, default in _declared(kind):
        given = getattr(value, name)
        if given is default:
            continue
        meant = _of_identity(name, given, default) if kind is Identity else given
        meant = _checked(meant, declared, f"{label}.{name}")
        if type(meant) is not type(given) or meant != given:
            changes[name] = meant
    value = dataclasses.replace(value, **changes) if changes else value
    if kind is Identity:
        _check_identity(value, label)
    elif kind is Permissions:
        _check_denials(value.publish_deny, 1, f"{label}.publish_deny")
        _check_denials(value.subscribe_deny, 2, f"{label}.subscribe_deny")
        _check_lines(label, *value.publish_allow or (), *value.subscribe_allow or ())
    elif kind is AccountOptions:
        _check_lines(f"{label}.name", value.name)
    elif kind is TraceOptions:
        _check_lines(f"{label}.destination", value.destination)
    return value


def _check_lines(label: str, *texts: str) -> None:
    for text in texts:
        if "\r" in text or "\n" in text:
            raise UnfitPlugin(f"{label}: {text!r} cannot have line breaks")


def _of_identity(name: str, given: object, default: object) -> object:
    """Interpret a field that may come straight from a database or a token."""
    if (given is None and not default) or (name == "expires" and given == math.inf):
        return default
    if name == "user" and type(given) is int:
        return str(given)
    return (given,) if name == "tags" and isinstance(given, str) else given


def _check_identity(identity: Identity, label: str) -> None:
    for name in identity.limits:
        if name not in _LIMITS:
            raise UnfitPlugin(f"{label}.limits can have {' and '.join(_LIMITS)}, not {name!r}")
    if _MILLISECONDS[0] < identity.expires < _MILLISECONDS[1]:
        raise UnfitPlugin(f"{label}.expires must be in seconds, not in milliseconds")


def _check_denials(entries: tuple[str, ...], most_words: int, label: str) -> None:
    """An invalid entry matches no subject. That is safe only in a list of allowed ones."""
    for entry in entries:
        words = entry.encode("utf-8", "surrogatepass").split()
        is_list = any(each in entry for each in (", ", "\r", "\n"))
        if not 0 < len(words) <= most_words or not all(map(is_valid, words)) or is_list:
            raise UnfitPlugin(f"{label}: {entry!r} is not one valid subject")
