"""Parses CONNECT, the options of a client, with the rules of Go's ``json.Unmarshal``.

nats-server unmarshals CONNECT into a struct, and clients depend on the details: a key is matched
exactly or otherwise without regard to case, unknown keys are ignored, ``null`` changes nothing, the
last of several equal keys applies, and a second CONNECT changes only the fields that it contains. A
value of the wrong type is an error, after which the connection is closed without a message.
"""

from __future__ import annotations

import sys
from collections.abc import Iterator, Mapping
from typing import Any

from pubsub.wire.gojson import (
    Fields,
    InvalidJson,
    as_flag,
    as_integer,
    as_object,
    as_text,
    decode_object,
    fold,
)

__all__ = ["ConnectError", "ConnectOptions", "decode_json_object"]


class ConnectError(ValueError):
    """The argument of CONNECT is invalid. The text is for the log and contains no values."""


def decode_json_object(argument: bytes) -> list[tuple[str, Any]]:
    """Return the members of the JSON object in ``argument``, in order; none for ``null``.

    :raises ConnectError: if the text is not a JSON object.
    """
    try:
        return decode_object(argument).members
    except InvalidJson as error:
        raise ConnectError(str(error)) from None


def _interned(value: object) -> str:
    """Intern a string that thousands of connections may share."""
    return sys.intern(as_text(value))


def _subject_permission(value: object) -> None:
    """Check the type of a field that only servers send, as Go does, but do not store it."""
    for name in ("allow", "deny"):
        Fields(as_object(value)).texts(name)


#: attribute and reader by key
_FIELDS = {
    "echo": ("echo", as_flag),
    "verbose": ("verbose", as_flag),
    "pedantic": ("pedantic", as_flag),
    "tls_required": ("tls_required", as_flag),
    "nkey": ("nkey", as_text),
    "jwt": ("jwt", as_text),
    "sig": ("sig", as_text),
    "auth_token": ("auth_token", as_text),
    "user": ("user", as_text),
    "pass": ("password", as_text),
    "name": ("name", as_text),
    "lang": ("lang", _interned),
    "version": ("version", _interned),
    "protocol": ("protocol", as_integer),
    "account": ("account", as_text),
    "new_account": ("new_account", as_flag),
    "headers": ("headers", as_flag),
    "no_responders": ("no_responders", as_flag),
    "import": ("", _subject_permission),
    "export": ("", _subject_permission),
    "remote_account": ("remote_account", as_text),
    "proxy_sig": ("proxy_sig", as_text),
}
_DEFAULTS: dict[str, Any] = {
    attribute: False if read is as_flag else 0 if read is as_integer else ""
    for attribute, read in _FIELDS.values()
    if attribute
} | {"echo": True, "verbose": True, "pedantic": True, "client_id": ""}

#: attribute by key, with one that only MQTT clients have
_ATTRIBUTES = {key: attribute for key, (attribute, _) in _FIELDS.items()} | {
    "client_id": "client_id"
}


class ConnectOptions:
    """The fields of CONNECT. The defaults are those of a client that has not sent CONNECT.

    Attributes have the names of the keys, except ``password`` for ``pass``. Instances are shared
    and must not be changed: :meth:`updated` returns a new one.
    """

    __slots__ = tuple(_DEFAULTS)

    echo: bool
    verbose: bool
    pedantic: bool
    tls_required: bool
    nkey: str
    jwt: str
    sig: str
    auth_token: str
    user: str
    password: str
    name: str
    lang: str
    version: str
    protocol: int
    account: str
    new_account: bool
    headers: bool
    no_responders: bool
    remote_account: str
    proxy_sig: str
    client_id: str

    def __init__(self) -> None:
        for attribute, value in _DEFAULTS.items():
            setattr(self, attribute, value)

    def updated(self, argument: bytes) -> ConnectOptions:
        """Return a copy with the fields in the argument of a CONNECT.

        Clients that connect with equal lines share one object, unless it contains a secret.

        :raises ConnectError: if the argument is invalid.
        """
        if self is not DEFAULT_CONNECT:
            return self._changed(argument)
        known = _remembered.get(argument)
        if known is None:
            known = self._changed(argument)
            if len(argument) <= _LONGEST_REMEMBERED and not known.has_secret:
                if len(_remembered) >= _MOST_REMEMBERED:
                    _remembered.clear()
                _remembered[argument] = known
        return known

    @property
    def has_secret(self) -> bool:
        """Whether the options contain credentials, which must not stay in memory after the
        connection."""
        return bool(self.password or self.auth_token or self.jwt or self.sig or self.proxy_sig)

    def _changed(self, argument: bytes) -> ConnectOptions:
        members = decode_json_object(argument)
        result = ConnectOptions()
        if self is not DEFAULT_CONNECT:
            for attribute in self.__slots__:
                setattr(result, attribute, getattr(self, attribute))
        for key, value in members:
            known = _FIELDS.get(key) or _FIELDS.get(fold(key))
            if known is None or value is None:
                continue
            attribute, read = known
            try:
                read_value = read(value)
            except InvalidJson as error:
                raise ConnectError(f"{key}: {error}") from None
            if attribute:
                setattr(result, attribute, read_value)
        return result

    def completed(self, defaults: Mapping[str, str]) -> ConnectOptions:
        """Return a copy in which ``defaults`` replace the texts that are empty.

        :param defaults: values by attribute, such as ``password``.
        """
        missing = {name: value for name, value in defaults.items() if not getattr(self, name)}
        if not missing:
            return self
        result = ConnectOptions()
        for attribute in self.__slots__:
            setattr(result, attribute, missing.get(attribute) or getattr(self, attribute))
        return result

    def fields(self) -> Mapping[str, Any]:
        """The fields that differ from the defaults, by their keys in CONNECT."""
        return _Fields(self)


class _Fields(Mapping[str, Any]):
    """A view of the fields, not a copy, since most authenticators use at most one field."""

    __slots__ = ("_options",)

    def __init__(self, options: ConnectOptions) -> None:
        self._options = options

    def __getitem__(self, key: str) -> Any:
        attribute = _ATTRIBUTES[key]
        value = getattr(self._options, attribute) if attribute else None
        if value is None or value == _DEFAULTS[attribute]:
            raise KeyError(key)
        return value

    def __iter__(self) -> Iterator[str]:
        return (key for key in _ATTRIBUTES if key in self)

    def __len__(self) -> int:
        return sum(1 for _ in self)

    def __repr__(self) -> str:
        # The fields contain passwords, and tracebacks contain the repr of arguments.
        return f"<CONNECT fields {', '.join(self)}>"


#: the values before CONNECT; shared by all clients
DEFAULT_CONNECT = ConnectOptions()

#: Maximum number of cached lines. Most applications have many clients with equal lines. If each
#: client has a name of its own, caching is useless, but a small table costs little.
_MOST_REMEMBERED = 256
#: maximum bytes of a cached line; an ordinary line has 150
_LONGEST_REMEMBERED = 1024
#: cached options by the argument of CONNECT
_remembered: dict[bytes, ConnectOptions] = {}
