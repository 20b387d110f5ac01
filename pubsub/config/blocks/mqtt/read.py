"""The ``mqtt`` block (nats-server: parseMQTT in ``opts.go``)."""

from __future__ import annotations

from collections.abc import Mapping

from pubsub.config.blocks.servers import LISTENER
from pubsub.config.blocks.tls.read import read_tls
from pubsub.config.options import MqttOptions
from pubsub.config.reading import Fields, Read, ReadField, Settings, read_fields
from pubsub.config.row import Option
from pubsub.config.tokens import Token
from pubsub.config.values import Warn, convert, invalid, without_effect

__all__ = ["READERS"]

#: Packets have two bytes for these numbers.
_SHORT = 65_535


def _mqtt(row: Option, token: Token, settings: Settings, warn: Warn) -> None:
    complaint = "Expected mqtt to be a map"
    fields = read_fields(row, token, warn, complaint, _FIELDS, ("host", "js_api_timeout"))
    settings["mqtt"] = MqttOptions(**fields)


def _tls(row: Option, token: Token, fields: Fields, warn: Warn) -> None:
    fields["tls"] = read_tls(row.path, token, warn)


def _authorization(row: Option, token: Token, fields: Fields, warn: Warn) -> None:
    fields.update(read_fields(row, token, warn, "mqtt authorization must be a block, { … }"))


def _short(row: Option, token: Token, fields: Fields, warn: Warn) -> None:
    fields[row.name] = convert(row, token, warn)
    if not 0 <= fields[row.name] <= _SHORT:
        raise invalid(f"{row.name} must be between 0 and {_SHORT}", token)


def _window(row: Option, token: Token, fields: Fields, warn: Warn) -> None:
    _short(row, token, fields, warn)
    if not fields[row.name]:
        del fields[row.name]


def _for_consumers(row: Option, token: Token, fields: Fields, warn: Warn) -> None:
    without_effect(row, token, warn)


_FIELDS: Mapping[str, ReadField] = {
    **LISTENER,
    "tls": _tls,
    "authorization": _authorization,
    "max_ack_pending": _window,
    "receive_maximum": _window,
    "max_topic_aliases": _short,
    "max_keepalive": _short,
    "consumer_replicas": _for_consumers,
    "consumer_memory_storage": _for_consumers,
}

READERS: dict[str, Read] = {"mqtt": _mqtt}
