"""The ``jetstream`` block, and the flags that replace it.

The rules are those of nats-server's ``parseJetStream`` (``opts.go``). One default differs: an
acknowledgement means that the message is on disk, unless ``sync_interval`` is set.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import replace
from typing import Any, cast

from pubsub.config.blocks.jetstream.options import (
    ArchiveOptions,
    JetStreamOptions,
    KeySourceOptions,
)
from pubsub.config.blocks.jetstream.rows import WITHOUT_EFFECT
from pubsub.config.reading import Problems, Read, Settings, entries
from pubsub.config.row import Option
from pubsub.config.tokens import Token
from pubsub.config.values import Warn, convert, invalid, without_effect
from pubsub.values.jetstream import JetStreamLimits

__all__ = [
    "READERS",
    "STORE_DIR",
    "is_domain",
    "jetstream_with_flags",
    "read_account_limits",
    "with_flags",
]

#: the setting of the flag -sd and of the key of the same name
STORE_DIR = "jetstream.store_dir"
_ON = (True, "enabled", "enable")
_OFF = (False, "disabled", "disable")
_COMPLAINT = "Expected a map or a bool to define JetStream"
_NO_EXTENSION = (
    "extension_hint: a leaf node cannot be a member of its hub's JetStream cluster. Give it a "
    "domain of its own, or set enabled: false to use the hub's JetStream"
)
#: the names of an account's limits in the API
_ACCOUNT_LIMITS = {
    "max_store": "max_storage",
    "mem_max_stream_bytes": "memory_max_stream_bytes",
    "disk_max_stream_bytes": "storage_max_stream_bytes",
}
#: the attributes for ``limits.batch``
_BATCH_LIMITS = {
    "max_inflight_per_stream": "max_batch_inflight_per_stream",
    "max_inflight_total": "max_batch_inflight_total",
    "max_inflight_per_user": "max_batch_inflight_per_user",
    "max_msgs": "max_batch_size",
    "timeout": "max_batch_timeout",
}
#: words that ``$JS.<word>`` subjects already use, so that no domain can have them as its name
_TAKEN = ("API", "ACK", "FC", "SNAPSHOT", "EVENT")
#: Seconds. Servers send a heartbeat every 0.3 s, and one or two late ones are no failure.
_SHORTEST_ELECTION = 1.0


def is_domain(name: str) -> bool:
    """Whether a domain can have this name."""
    return bool(name) and set(name).isdisjoint(".*> \t\r\n") and name not in _TAKEN


def _keyword(token: Token) -> object:
    return token.value.lower() if isinstance(token.value, str) else token.value


def _jetstream(row: Option, token: Token, settings: Settings, warn: Warn) -> None:
    value = _keyword(token)
    if isinstance(value, dict):
        settings["jetstream"] = _block(row, token, warn)
    elif value in _ON:
        settings["jetstream"] = JetStreamOptions(enabled=True)
    elif value in _OFF:
        settings["jetstream"] = JetStreamOptions()
    else:
        raise invalid(_COMPLAINT, token)


def _block(row: Option, token: Token, warn: Warn) -> JetStreamOptions:
    problems = Problems()
    fields: dict[str, Any] = {}
    for inner, _, element in entries(row.path, token, problems):
        with problems.caught():
            if inner.name == "limits":
                _limits(inner, element, fields, warn)
            elif inner.name == "archive":
                fields["archive"] = ArchiveOptions(**_plugin(inner, element, warn))
            elif inner.name == "key_source":
                fields["key_source"] = KeySourceOptions(**_plugin(inner, element, warn))
            elif inner.name in WITHOUT_EFFECT:
                without_effect(inner, element, warn)
            else:
                fields[inner.name] = _value(inner, element, warn)
    problems.raise_all()
    if "key_source" in fields and "encryption_key" in fields:
        raise invalid("encryption_key and key_source cannot be combined", token)
    if fields.get("extension_hint") == "will_extend" and fields.get("enabled", True):
        raise invalid(_NO_EXTENSION, token)
    return JetStreamOptions(**{"enabled": True, **fields})


def _value(row: Option, token: Token, warn: Warn) -> object:
    if row.name == "sync_interval":
        if isinstance(token.value, str) and token.value.lower() == "always":
            return 0.0
        return convert(row, token, warn)
    if row.name == "cipher":
        cipher = str(token.value).lower()
        if cipher not in row.choices:
            raise invalid(f'Unknown cipher type: "{token.value}"', token)
        return "chachapoly" if cipher == "chacha" else cipher
    if row.name in ("unique_tag", "extension_hint") and isinstance(token.value, str):
        token = Token(token.value.strip().lower(), token.file, token.line, token.column)
    if row.name == "backup_format":
        # a version may also be written without quotes
        token = Token(str(token.value), token.file, token.line, token.column)
    value = convert(row, token, warn)
    if row.name == "backend_options" and not isinstance(token.value, dict):
        raise invalid("backend_options must be a block", token)
    if row.name == "election_timeout" and cast("float", value) < _SHORTEST_ELECTION:
        raise invalid(f"election_timeout must be at least {_SHORTEST_ELECTION:g}s", token)
    if row.name == "domain":
        name = str(value)
        if name and not is_domain(name):
            raise invalid(f"invalid domain name: {name!r} cannot be a part of $JS subjects", token)
    return value


def _limits(row: Option, token: Token, fields: dict[str, Any], warn: Warn) -> None:
    batch = row.name == "batch"
    if not isinstance(token.value, dict):
        what = "batch limits" if batch else "JetStreamLimits"
        raise invalid(f"Expected a map to define {what}", token)
    problems = Problems()
    for inner, _, element in entries(row.path, token, problems):
        with problems.caught():
            if inner.name == "batch":
                _limits(inner, element, fields, warn)
            else:
                name = _BATCH_LIMITS[inner.name] if batch else inner.name
                fields[name] = convert(inner, element, warn)
    problems.raise_all()


def _plugin(row: Option, token: Token, warn: Warn) -> dict[str, Any]:
    """Read a block that selects a plugin, and its options."""
    if not isinstance(token.value, dict):
        raise invalid(f"{row.name} must be a block {{ plugin, options }}", token)
    problems = Problems()
    fields: dict[str, Any] = {}
    for inner, _, element in entries(row.path, token, problems):
        with problems.caught():
            fields[inner.name] = convert(inner, element, warn)
            if inner.name == "options" and not isinstance(element.value, dict):
                raise invalid(f"{row.name}: the options must be a block", element)
    problems.raise_all()
    return fields


def with_flags(settings: Mapping[str, object], flags: Mapping[str, object]) -> dict[str, object]:
    """Override the settings of a file with those of flags; ``-js`` enables a block that is
    present."""
    merged = {**settings, **flags}
    described = settings.get("jetstream")
    if flags.get("jetstream") is True and isinstance(described, JetStreamOptions):
        merged["jetstream"] = replace(described, enabled=True)
    return merged


def jetstream_with_flags(settings: Mapping[str, object]) -> JetStreamOptions:
    """The options, overridden by ``-js`` and ``-sd``."""
    options = settings.get("jetstream", JetStreamOptions())
    if not isinstance(options, JetStreamOptions):
        options = JetStreamOptions(enabled=bool(options))
    directory = settings.get(STORE_DIR)
    return replace(options, store_dir=str(directory)) if directory else options


def read_account_limits(row: Option, token: Token, warn: Warn) -> JetStreamLimits | None:
    """``jetstream`` of an account: its limits, ``None`` if it may not have streams.

    :raises ConfigError: a limit is not valid.
    """
    value = _keyword(token)
    if value in _ON:
        return JetStreamLimits()
    if value in _OFF:
        return None
    if not isinstance(value, dict):
        raise invalid("Expected either a map or bool to define JetStream limits", token)
    problems = Problems()
    fields: dict[str, Any] = {}
    for inner, _, element in entries(row.path, token, problems):
        with problems.caught():
            if inner.name == "cluster_traffic":
                without_effect(inner, element, warn)
                continue
            fields[_ACCOUNT_LIMITS.get(inner.name, inner.name)] = convert(inner, element, warn)
    problems.raise_all()
    return JetStreamLimits(**fields)


def _store_dir(row: Option, token: Token, settings: Settings, warn: Warn) -> None:
    settings[STORE_DIR] = convert(row, token, warn)


READERS: dict[str, Read] = {"jetstream": _jetstream, "store_dir": _store_dir}
