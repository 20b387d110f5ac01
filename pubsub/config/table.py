"""The table of options: every option of nats-server 2.15 and our own, one row each.

Parsing, ``--help``, the documentation page, redaction and reload are made from it.
The rows of each block are in its folder of :mod:`pubsub.config.blocks`; the fields of a row are
described in :mod:`pubsub.config.row`.
"""

from __future__ import annotations

import difflib
from dataclasses import fields

from pubsub.config.blocks.accounts import rows as accounts_rows
from pubsub.config.blocks.authorization import rows as authorization_rows
from pubsub.config.blocks.cluster import rows as cluster_rows
from pubsub.config.blocks.core import limits, listening, logging, monitoring, process
from pubsub.config.blocks.gateway import rows as gateway_rows
from pubsub.config.blocks.http_gateway import rows as http_gateway_rows
from pubsub.config.blocks.http_users import rows as http_users_rows
from pubsub.config.blocks.jetstream import rows as jetstream_rows
from pubsub.config.blocks.leafnodes import rows as leafnodes_rows
from pubsub.config.blocks.mqtt import rows as mqtt_rows
from pubsub.config.blocks.oidc import rows as oidc_rows
from pubsub.config.blocks.operator import rows as operator_rows
from pubsub.config.blocks.streams import rows as streams_rows
from pubsub.config.blocks.tls import rows as tls_rows
from pubsub.config.blocks.websocket import rows as websocket_rows
from pubsub.config.options import AuthorizationOptions, JetStreamOptions, Options, TlsOptions
from pubsub.config.row import NESTING, Option, ValueKind

__all__ = ["TABLE", "by_path", "children", "default_of", "flagged", "suggestion"]

TABLE: tuple[Option, ...] = (
    *listening.ROWS,
    *limits.ROWS,
    *monitoring.ROWS,
    *http_users_rows.ROWS,
    *logging.ROWS,
    *process.ROWS,
    *authorization_rows.ROWS,
    *oidc_rows.ROWS,
    *tls_rows.ROWS,
    *accounts_rows.ROWS,
    *operator_rows.ROWS,
    *cluster_rows.ROWS,
    *gateway_rows.ROWS,
    *leafnodes_rows.ROWS,
    *jetstream_rows.ROWS,
    *streams_rows.ROWS,
    *websocket_rows.ROWS,
    *mqtt_rows.ROWS,
    *http_gateway_rows.ROWS,
)

_BY_PATH = {row.path: row for row in TABLE}
_CHILDREN: dict[str, dict[str, Option]] = {}
for _row in TABLE:
    if _row.kind is not ValueKind.ACTION:
        for _name in _row.names:
            _CHILDREN.setdefault(_row.parent, {})[_name] = _row
_FLAGS = {name: row for row in TABLE if row.flag is not None for name in row.flag.names}

#: The classes that define the defaults of the attributes.
_DEFAULTS = {
    f"{block}{field.name}": getattr(defaults, field.name)
    for block, defaults in (
        ("", Options()),
        ("tls.", TlsOptions()),
        ("authorization.", AuthorizationOptions()),
        ("jetstream.", JetStreamOptions()),
    )
    for field in fields(defaults)
}


def by_path(path: str) -> Option:
    """The row at ``path``.

    :raises KeyError: if there is none.
    """
    return _BY_PATH[path]


def children(path: str = "") -> dict[str, Option]:
    """The rows of a block by all their names, or those of the top level without ``path``."""
    return _CHILDREN.get(path, {})


def flagged() -> dict[str, Option]:
    """The rows that have flags, by the names of the flags."""
    return _FLAGS


def default_of(row: Option) -> object:
    """The default value of the option, or ``None``."""
    stored = row.stored_as
    # the row of a whole block has a default of its own
    own = stored is None or row.default is not None
    return row.default if own else _DEFAULTS[stored or ""]


def suggestion(key: str, path: str = "") -> str:
    """``"; did you mean max_payload?"`` for a key that does not exist, or ``""``.

    :param path: the block the key is in.
    """
    lowered = key.lower()
    similar = difflib.get_close_matches(lowered, children(path), n=5, cutoff=0.7)
    if similar:
        # among equally similar names, prefer one with the same letters: prot is port, not root
        best = max(
            similar,
            key=lambda name: (
                round(difflib.SequenceMatcher(None, name, lowered).ratio(), 2),
                sorted(name) == sorted(lowered),
            ),
        )
        return f"; did you mean {best}?"
    paths = sorted({row.path for row in TABLE if lowered in row.names and row.parent})
    if len(paths) == 1 and paths[0].partition(NESTING)[0] != path:
        return f"; did you mean {paths[0]}?"
    return ""
