"""The rules that the blocks ``websocket`` and ``mqtt`` have in common. The texts are
nats-server's."""

from __future__ import annotations

from collections.abc import Collection
from dataclasses import fields

from pubsub.config.options import (
    RANDOM_PORT,
    HttpGatewayOptions,
    MqttOptions,
    Options,
    WebSocketOptions,
)
from pubsub.config.places import Places
from pubsub.errors import ReloadRefused

__all__ = ["check_listener", "validate_credentials"]

_Block = MqttOptions | WebSocketOptions
_Any = _Block | HttpGatewayOptions

#: options of the ``tls`` block that need a restart, with names like those of nats-server
_FIXED = {
    "verify_and_map": "TLSMap",
    "timeout": "TLSTimeout",
    "connection_rate_limit": "TLSRateLimit",
}


def validate_credentials(path: str, block: _Block, options: Options, places: Places) -> None:
    """Check the credentials of the block at ``path`` against the users.

    :raises InvalidOption: at the first error.
    """
    user = block.no_auth_user
    if user:
        fault = ""
        if options.operator:
            fault = "no_auth_user not compatible with Trusted Operator"
        elif not options.users:
            fault = f'no_auth_user: "{user}" present, but users/nkeys are not defined'
        elif not any(user in (listed.user, listed.nkey) for listed in options.users):
            fault = (
                f'no_auth_user: "{user}" not present as user or nkey in authorization block or '
                "account configuration"
            )
        if fault:
            raise places.error(fault, f"{path}.no_auth_user")
    if options.users:
        for name, value in (("username", block.user), ("token", block.token)):
            if value:
                text = f"{path} authentication {name} not compatible with presence of users/nkeys"
                raise places.error(text, f"{path}.authorization")


def check_listener(title: str, old: _Any, new: _Any, reloadable: Collection[str] = ()) -> None:
    """Return if the change is allowed while the server runs.

    :param title: the block in errors.
    :raises ReloadRefused: an option other than ``tls`` and the ``reloadable`` ones changed, or one
        of :data:`_FIXED` in it, or the ``tls`` block was added or removed.
    """
    free = {"tls", *reloadable}
    if RANDOM_PORT in (old.port, new.port) and old.port and new.port:
        free.add("port")
    if old.tls is None or new.tls is None:
        if old.tls is not new.tls:
            raise ReloadRefused(f"{title}.TLS", _present(old.tls), _present(new.tls))
    else:
        for name, go_name in _FIXED.items():
            values = getattr(old.tls, name), getattr(new.tls, name)
            if values[0] != values[1]:
                raise ReloadRefused(f"{title}.{go_name}", *map(str, values))
    for attribute in fields(old):
        name = attribute.name
        before, after = getattr(old, name), getattr(new, name)
        if attribute.compare and name not in free and before != after:
            texts = (str(each) if attribute.repr else "[REDACTED]" for each in (before, after))
            raise ReloadRefused(f"{title}.{name.title().replace('_', '')}", *texts)


def _present(block: object) -> str:
    return "off" if block is None else "on"
