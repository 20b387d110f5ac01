"""Compares configurations for a reload, and checks that each change is allowed.

:func:`diff` returns the attributes that differ; the caller applies them. An option that needs a
restart makes ``diff`` refuse the whole reload, so that a server never runs with half of a
configuration. A column of the table of options marks these options.
"""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass, fields, is_dataclass, replace
from typing import Any

from pubsub.config.blocks.jetstream.reload import check_jetstream
from pubsub.config.blocks.leafnodes.reload import check_leafnodes
from pubsub.config.blocks.listener_rules import check_listener
from pubsub.config.blocks.mqtt.rows import RELOADABLE
from pubsub.config.blocks.operator.reload import check_operators
from pubsub.config.complete import IMPLIED_USER
from pubsub.config.durations import format_duration
from pubsub.config.feature_flags import reload_texts
from pubsub.config.options import RANDOM_PORT, GatewayOptions, Options, TlsOptions
from pubsub.config.redact import shown
from pubsub.config.row import NESTING, Option, ValueKind
from pubsub.config.table import TABLE
from pubsub.errors import ReloadRefused

__all__ = ["Change", "diff", "log_texts"]


@dataclass(frozen=True)
class Change:
    """An attribute that differs.

    :ivar path: ``"max_payload"``, ``"tls.cert_file"``; ``"tls"`` when the block was added or
        removed.
    :ivar old: the old value, as in Options. Never log it, since it may be a secret.
    """

    path: str
    old: Any
    new: Any

    @property
    def shown_new(self) -> Any:
        """The new value without secrets."""
        return shown(self.path, self.new)

    @property
    def text(self) -> str:
        """The change for the log, as in nats-server: ``debug = true``, but only ``cluster`` for an
        option whose value is a block."""
        if isinstance(self.new, tuple) and self.new and is_dataclass(self.new[0]):
            # there may be thousands of users or accounts
            return self.path
        value = self.shown_new
        parts = value if isinstance(value, list) else [value]
        if any(isinstance(part, dict) for part in parts):
            return self.path
        row = next((row for row in TABLE if row.stored_as == self.path), None)
        text = _worded(value) if row is None else _as_go(row, self.path, self.new)
        return f"{self.path} = {text}"


def log_texts(changes: Iterable[Change]) -> list[str]:
    """Return the texts of all changes for the log."""
    return [
        text
        for change in changes
        for text in (
            reload_texts(change.old, change.new)
            if change.path == "feature_flags"
            else [change.text]
        )
    ]


def diff(old: Options, new: Options) -> list[Change]:
    """Return the changes, in the order of the table.

    A port that the kernel chooses in both configurations counts as unchanged.

    :raises ReloadRefused: for the first option that cannot change while the server runs.
    :raises InvalidOption: the new JWT of an operator is not valid now.
    """
    changes = []
    if (old.tls is None) != (new.tls is None):
        changes.append(Change("tls", old.tls, new.tls))
    if old.dont_listen != new.dont_listen:
        raise ReloadRefused("DontListen", _worded(old.dont_listen), _worded(new.dont_listen))
    if (old.resolver is None) != (new.resolver is None):
        raise ReloadRefused(
            "AccountResolver",
            shown("resolver", old.resolver),
            shown("resolver", new.resolver),
            "config reload does not support moving to or from an account resolver",
        )
    check_operators(old, new)
    _check_cluster(old, new)
    check_leafnodes(old.leafnodes, new.leafnodes)
    check_jetstream(old.jetstream, new.jetstream)
    check_listener("Websocket", old.websocket, new.websocket)
    check_listener("MQTT", old.mqtt, new.mqtt, RELOADABLE)
    check_listener(
        "HTTPGateway",
        old.http_gateway,
        new.http_gateway,
        ("allowed_origins", "pass_headers", "token_cookie"),
    )
    _check_gateway(old, new)
    _check_default_host(old, new)
    for row in TABLE:
        path = row.stored_as
        if path is None:
            continue
        if path.startswith("tls.") and row.reloadable and None in (old.tls, new.tls):
            # the change of the whole block covers it
            continue
        before, after = _attribute(old, path), _attribute(new, path)
        if before == after or (row.kind is ValueKind.PORT and after == RANDOM_PORT):
            continue
        may_change = row.reloadable or path == "gateway"  # the rest of it was compared above
        if not may_change and not (path == "no_auth_user" and _may_change_user(old, new)):
            raise ReloadRefused(
                row.go_name or row.path, _as_go(row, path, before), _as_go(row, path, after)
            )
        changes.append(Change(path, before, after))
    return changes


def _check_default_host(old: Options, new: Options) -> None:
    """Explain a change of ``host`` that the file does not show.

    :raises ReloadRefused: the new logins imply another default.
    """
    if old.host != new.host and (old.is_loopback_by_default or new.is_loopback_by_default):
        text = (
            f"the client port would move from {old.host} to {new.host}, since it is on loopback by"
            f" default while only other ports have logins: restart, or write host: {old.host}"
        )
        raise ReloadRefused("Host", old.host, new.host, text)


#: Options of the cluster block that need a restart, with nats-server's names for them
_FIXED = {"host": "cluster host", "port": "cluster port"}


def _check_cluster(old: Options, new: Options) -> None:
    """Allow all changes of the cluster block except the listener's address.

    :raises ReloadRefused: for any other change.
    """
    for name, go_name in _FIXED.items():
        before, after = getattr(old.cluster, name), getattr(new.cluster, name)
        if before != after and not (name == "port" and RANDOM_PORT in (before, after)):
            raise ReloadRefused(go_name, _worded(before), _worded(after))


def _check_gateway(old: Options, new: Options) -> None:
    """Allow only changes of certificates and of ``allow_anonymous`` in the gateway block.

    :raises ReloadRefused: for any other change.
    """
    before, after = _without_certificates(old.gateway), _without_certificates(new.gateway)
    for attribute in fields(GatewayOptions):
        name = attribute.name
        if name != "allow_anonymous" and getattr(before, name) != getattr(after, name):
            texts = (_worded(shown("gateway", each)[name]) for each in (before, after))
            raise ReloadRefused(f"Gateway.{name.title().replace('_', '')}", *texts)


def _without_certificates(gateway: GatewayOptions) -> GatewayOptions:
    def bare(tls: TlsOptions | None) -> TlsOptions | None:
        return None if tls is None else TlsOptions(timeout=tls.timeout)

    remotes = tuple(replace(remote, tls=bare(remote.tls)) for remote in gateway.gateways)
    return replace(gateway, tls=bare(gateway.tls), gateways=remotes)


def _may_change_user(old: Options, new: Options) -> bool:
    """Whether ``no_auth_user`` may change to its value in ``new``.

    It may be removed together with the user that it names. An implied value may change together
    with the options that imply it.
    """
    if new.no_auth_user == IMPLIED_USER:
        return not old.no_auth_user
    removed = all(old.no_auth_user != user.user for user in new.users)
    return not new.no_auth_user and removed


def _attribute(options: Options, path: str) -> Any:
    value: Any = options
    for name in path.split(NESTING):
        value = getattr(value, name)
        if value is None and path.startswith("tls."):
            value = TlsOptions()
    return value


def _as_go(row: Option, path: str, value: object) -> str:
    """The value as nats-server prints it in a refusal; a secret is redacted."""
    if row.unit == "seconds" and isinstance(value, float):
        return format_duration(value)
    return _worded(shown(path, value))


def _worded(value: object) -> str:
    if isinstance(value, bool):
        return str(value).lower()
    if isinstance(value, list):
        return f"[{' '.join(map(_worded, value))}]"
    return str(value)
