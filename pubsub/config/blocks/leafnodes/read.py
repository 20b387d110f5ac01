"""The ``leafnodes`` block.

The rules and texts are those of nats-server's parseLeafNodes, parseLeafAuthorization and
parseRemoteLeafNodes (``opts.go``), and of validateLeafNode (``leafnode.go``).
"""

from __future__ import annotations

import os
import re
from collections.abc import Mapping

from pubsub.config.blocks.authorization.users import is_subject
from pubsub.config.blocks.compression import read_compression
from pubsub.config.blocks.leafnodes.options import DEFAULT_COMPRESSION
from pubsub.config.blocks.servers import read_listener, read_urls
from pubsub.config.blocks.tls.read import read_tls
from pubsub.config.options import (
    LeafNodeOptions,
    LeafProxyOptions,
    LeafRemoteOptions,
    LeafUrl,
    LeafUserOptions,
)
from pubsub.config.reading import (
    Fields,
    Problems,
    Read,
    ReadField,
    Settings,
    read_each,
    read_fields,
)
from pubsub.config.row import Option
from pubsub.config.tokens import Token
from pubsub.config.urls import split_url
from pubsub.config.values import Warn, convert, invalid, string_list
from pubsub.credentials.nkeys import KeyKind, is_public_key
from pubsub.values.compression import AUTO, LEVELS, OFF, CompressionOptions

__all__ = ["READERS"]

#: the oldest version that ``min_version`` may name
_OLDEST = (2, 8, 0)
_SEED = re.compile(r"SU[A-Z2-7]{56}(?:[A-Z2-7]{3})?")
_VERSION = re.compile(r"v?(\d+)\.(\d+)\.(\d+)(?:[-+].*)?")


def _leafnodes(row: Option, token: Token, settings: Settings, warn: Warn) -> None:
    fields = read_listener(
        row,
        token,
        warn,
        "Expected map to define a leafnode",
        _FIELDS,
        ("reconnect", "dial_timeout"),
    )
    settings["leafnodes"] = LeafNodeOptions(present=True, **fields)


def _tls(row: Option, token: Token, fields: Fields, warn: Warn) -> None:
    fields["tls"] = read_tls(row.path, token, warn)


def _compression(row: Option, token: Token, fields: Fields, warn: Warn) -> None:
    fields["compression"] = read_compression(row, token, DEFAULT_COMPRESSION, AUTO)


def _outage_timeout(row: Option, token: Token, fields: Fields, warn: Warn) -> None:
    fields[row.name] = convert(row, token, warn)
    if fields[row.name] < 1:
        raise invalid("outage_timeout must be at least one second", token)


def _min_version(row: Option, token: Token, fields: Fields, warn: Warn) -> None:
    text = str(convert(row, token, warn))
    match = _VERSION.fullmatch(text)
    if match is None:
        raise invalid(f"invalid leafnode's minimum version: invalid semver: {text!r}", token)
    if tuple(map(int, match.groups())) < _OLDEST:
        raise invalid("the minimum version should be at least 2.8.0", token)
    fields["min_version"] = text


# authorization


def _authorization(row: Option, token: Token, fields: Fields, warn: Warn) -> None:
    complaint = "leafnode authorization must be a block, { … }"
    readers = {"users": _users, "nkey": _nkey}
    found = read_fields(row, token, warn, complaint, readers, ("account", "timeout"))
    if found.get("users"):
        if found.get("user"):
            raise invalid("can not have a single user/pass and a users array", token)
        if found.get("nkey"):
            raise invalid("can not have a single nkey and a users array", token)
    fields.update(found)


def _nkey(row: Option, token: Token, fields: Fields, warn: Warn) -> None:
    fields["nkey"] = str(convert(row, token, warn))
    if not is_public_key(fields["nkey"], KeyKind.USER):
        raise invalid("Not a valid public nkey for leafnode authorization", token)


def _users(row: Option, token: Token, fields: Fields, warn: Warn) -> None:
    names = set()

    def read(element: Token) -> LeafUserOptions:
        complaint = "Expected user entry to be a map/struct"
        found = read_fields(row, element, warn, complaint, omit_zero=("account",))
        user = LeafUserOptions(**{"user": "", **found})
        if user.user in names:
            raise invalid(
                f'duplicate user "{user.user}" detected in leafnode authorization', element
            )
        names.add(user.user)
        return user

    fields["users"] = tuple(read_each(token, "Expected users field to be an array", read))


# remotes


def _remotes(row: Option, token: Token, fields: Fields, warn: Warn) -> None:
    known: set[tuple[object, ...]] = set()

    def read(element: Token) -> LeafRemoteOptions:
        remote = _remote(row, element, warn)
        if remote.key in known:
            shown = ", ".join(url.address for url in remote.urls)
            raise invalid(f"duplicate remote {shown}", element)
        known.add(remote.key)
        return remote

    fields["remotes"] = tuple(read_each(token, "Expected remotes field to be an array", read))


def _remote(row: Option, token: Token, warn: Warn) -> LeafRemoteOptions:
    complaint = "Expected remote leafnode entry to be a map/struct"
    omit_zero = ("account", "first_info_timeout")
    fields = read_fields(row, token, warn, complaint, _REMOTE_FIELDS, omit_zero)
    if fields.get("credentials") and fields.get("nkey"):
        raise invalid("Remote leafnode can not have both creds and nkey defined", token)
    if not fields.get("urls"):
        raise invalid('a remote needs the URL of a hub: url: "nats-leaf://host:7422"', token)
    compression = fields.get("compression", CompressionOptions(OFF))
    if fields["urls"][0].websocket and compression.mode in LEVELS:
        # S2 would replace the frames, so these are compressed instead
        fields.setdefault("ws_compression", True)
    return LeafRemoteOptions(**fields)


def _migrate(row: Option, token: Token, fields: Fields, warn: Warn) -> None:
    fields[row.name] = token.value is not False
    if not isinstance(token.value, bool):
        fields.update(read_fields(row, token, warn, f"Expected boolean or map for {row.name}"))


def _seed(row: Option, token: Token, fields: Fields, warn: Warn) -> None:
    if not isinstance(token.value, str) or not _SEED.fullmatch(token.value):
        raise invalid("Remote leafnode nkey is not a valid seed", token)
    fields["nkey"] = token.value


def _credentials(row: Option, token: Token, fields: Fields, warn: Warn) -> None:
    path = str(convert(row, token, warn))
    fields["credentials"] = os.path.expandvars(os.path.expanduser(path))


def _urls(row: Option, token: Token, fields: Fields, warn: Warn) -> None:
    urls = read_urls(row, token, LeafUrl.parse, "leafnode", warn)
    if len({url.websocket for url in urls}) > 1:
        raise invalid(
            "remote leaf node configuration cannot have a mix of websocket and non-websocket urls",
            token,
        )
    fields["urls"] = urls


def _proxy(row: Option, token: Token, fields: Fields, warn: Warn) -> None:
    """Read ``proxy`` by the rules of validateLeafNodeProxyOptions. Without a URL, there is no
    proxy."""
    found = read_fields(row, token, warn, "Expected proxy to be a map")
    text = found.get("url", "")
    if not text:
        if any(found.values()):
            warn(token, "proxy URL must be specified when other proxy options are set")
        return
    try:
        url = split_url(text)
    except ValueError as error:
        raise invalid(f"invalid proxy URL: {error}", token) from None
    if url.scheme != "http":
        raise invalid(f"proxy URL scheme must be http, got: {url.scheme}", token)
    if not url.hostname:
        raise invalid("proxy URL must specify a host", token)
    user, password = found.get("username", ""), found.get("password", "")
    if bool(user) != bool(password):
        raise invalid("proxy username and password must both be specified or both be empty", token)
    fields["proxy"] = LeafProxyOptions(
        url.hostname, url.port or 80, user, password, found.get("timeout", 0.0)
    )


def _subjects(row: Option, token: Token, fields: Fields, warn: Warn) -> None:
    elements = token.value if isinstance(token.value, list) else [token]
    problems = Problems()
    subjects = string_list(row, token)
    for element, text in zip(elements, subjects, strict=True):
        if not is_subject(text):
            problems.add(invalid(f'subject "{text}" is not a valid subject', element))
    problems.raise_all()
    fields[row.name] = subjects


_FIELDS: Mapping[str, ReadField] = {
    "authorization": _authorization,
    "tls": _tls,
    "remotes": _remotes,
    "compression": _compression,
    "min_version": _min_version,
    "outage_timeout": _outage_timeout,
}
_REMOTE_FIELDS: Mapping[str, ReadField] = {
    "urls": _urls,
    "tls": _tls,
    "deny_imports": _subjects,
    "deny_exports": _subjects,
    "proxy": _proxy,
    "compression": _compression,
    "jetstream_cluster_migrate": _migrate,
    "nkey": _seed,
    "credentials": _credentials,
}

READERS: dict[str, Read] = {"leafnodes": _leafnodes}
