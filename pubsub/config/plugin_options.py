"""Reads the options of a plugin into the dataclass that it declares as ``options_type``.

An error carries the path of its option, from which :class:`~pubsub.values.places.Places` finds the
position. It never shows the value, which may be a secret.
"""

from __future__ import annotations

import dataclasses
import difflib
import enum
from collections.abc import Mapping, Sequence
from datetime import timedelta
from pathlib import Path
from types import NoneType
from typing import Any, Literal, TypeAliasType, Union, get_args, get_origin, get_type_hints

from twisted.logger import Logger

from pubsub.config.blocks.authorization.users import read_permissions
from pubsub.config.durations import parse_with_days
from pubsub.config.tokens import Token
from pubsub.errors import InvalidOption, UnfitPlugin
from pubsub.values.identity import Permissions
from pubsub.values.places import concerning

__all__ = ["read_declared_options"]

_log = Logger()

#: for each simple type, the types of the values that it accepts, and the words for them
_SIMPLE: dict[object, tuple[tuple[type, ...], str]] = {
    str: ((str,), "a string (put it in quotes)"),
    Path: ((str,), "a path (put it in quotes)"),
    bool: ((bool,), "true or false, without quotes"),
    int: ((int,), "a whole number, or a size such as 64MB, without quotes"),
    float: ((int, float), "a number, without quotes"),
}


def read_declared_options(kind: object, written: Mapping[str, object], name: str) -> Any:
    """Return an instance of ``kind`` for the options of the plugin ``name``.

    :raises InvalidOption: an option is wrong, unknown or missing.
    :raises UnfitPlugin: no configuration could fill ``kind``.
    """
    if kind is not dict and not _is_dataclass(kind):
        raise UnfitPlugin(f"{name}: options_type must be a dataclass, or dict")
    return _read(kind, written, name)


def _is_dataclass(kind: object) -> bool:
    return isinstance(kind, type) and dataclasses.is_dataclass(kind)


def _read(kind: Any, value: Any, label: str) -> Any:
    origin, inner = get_origin(kind) or kind, get_args(kind)
    if isinstance(origin, TypeAliasType):
        return _read(origin.__value__[inner] if inner else origin.__value__, value, label)
    if kind in (Any, object):
        return value
    if origin in _SIMPLE:
        accepted, words = _SIMPLE[origin]
        if type(value) not in accepted:
            raise InvalidOption(f"{label} must be {words}")
        return origin(value)
    if origin is timedelta:
        return _duration(value, label)
    if origin is Union:
        return _either([each for each in inner if each is not NoneType], value, label)
    if origin is Literal:
        return _choice({each: each for each in inner}, value, label)
    if isinstance(origin, type) and issubclass(origin, enum.Enum):
        return _choice({each.value: each for each in origin}, value, label)
    if origin in (list, set, frozenset, Sequence) or (origin is tuple and inner[1:] == (...,)):
        items = value if isinstance(value, list | tuple) else [value]
        made = [_at(i, (*inner, Any)[0], each, f"{label}[{i}]") for i, each in enumerate(items)]
        return tuple(made) if origin is Sequence else origin(made)
    is_map = origin in (dict, Mapping) and inner[:1] in ((), (str,))
    if not (is_map or _is_dataclass(origin)):
        raise UnfitPlugin(f"{label}: an option cannot have the type {kind}")
    if not isinstance(value, Mapping):
        raise InvalidOption(f"{label} must be a block, {{ name: value }}")
    if is_map:
        of_values = inner[1] if inner else Any
        return {key: _at(key, of_values, each, f"{label}.{key}") for key, each in value.items()}
    return _permissions(value, label) if origin is Permissions else _block(origin, value, label)


def _at(key: str | int, kind: Any, value: object, label: str) -> Any:
    with concerning(key):
        return _read(kind, value, label)


def _duration(value: object, label: str) -> timedelta:
    # A number is refused, since 2m without quotes is 2,000,000.
    try:
        if isinstance(value, str) and (seconds := parse_with_days(value)) >= 0:
            return timedelta(seconds=seconds)
    except ValueError:
        pass
    raise InvalidOption(f'{label} must be a duration such as "30s" or "2m", in quotes')


def _either(kinds: Sequence[Any], value: object, label: str) -> Any:
    for kind in kinds[:-1]:
        try:
            return _read(kind, value, label)
        except InvalidOption:
            continue
    return _read(kinds[-1], value, label)


def _choice(choices: Mapping[Any, object], value: object, label: str) -> object:
    for written, meant in choices.items():
        if type(written) is type(value) and written == value:
            return meant
    raise InvalidOption(f"{label} must be one of {', '.join(map(str, choices))}")


def _block(kind: Any, written: Mapping[str, object], label: str) -> Any:
    fields = {each.name: each for each in dataclasses.fields(kind) if each.init}
    try:
        hints = get_type_hints(kind)
    except NameError as error:
        raise UnfitPlugin(f"{label}: the annotations of {kind.__name__} fail: {error}") from error
    given = {}
    for key, value in written.items():
        if key not in fields:
            near = difflib.get_close_matches(key, fields, n=1)
            advice = f"did you mean {near[0]}?" if near else f"it has {', '.join(fields) or 'none'}"
            with concerning(key):
                raise InvalidOption(f"{label} has no option {key!r}; {advice}")
        given[key] = _at(key, hints[key], value, f"{label}.{key}")
    for name, each in fields.items():
        if name not in given and each.default is each.default_factory is dataclasses.MISSING:
            raise InvalidOption(f"{label} needs the option {name}")
    try:
        return kind(**given)
    except ValueError as error:
        # from the plugin's own checks in __post_init__
        raise InvalidOption(f"{label}: {error}") from error


def _permissions(written: Mapping[str, object], label: str) -> Permissions:
    """Read them as those of a user, so that they can have templates and grants."""

    def warn(token: Token, reason: str) -> None:
        _log.warn("{label}: {reason}", label=label, reason=reason)

    return read_permissions("authorization.default_permissions", _token(written), warn)


def _token(value: Any) -> Token:
    if isinstance(value, Mapping):
        return Token({key: _token(each) for key, each in value.items()})
    return Token([*map(_token, value)] if isinstance(value, list | tuple) else value)
