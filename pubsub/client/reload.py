"""Applies a reload, or a change of users, to connected clients.

New connections use ``context.options``. The effect on open connections is that of nats-server's
``reload.go`` (``reloadAuthorization``, ``clientHasMovedToDifferentAccount``):

* if the user was removed or moved to another account, the client is closed without an error, and
  can reconnect;
* if the authenticators now refuse it, because of its password or key, it receives an error and is
  closed;
* the others get the current permissions and limits, and lose subscriptions that are not allowed.
"""

from __future__ import annotations

from dataclasses import replace
from functools import partial
from typing import TYPE_CHECKING

from twisted.logger import Logger

from pubsub.auth.mapped_ports import mapped_kinds, mapped_types
from pubsub.client.authentication import authenticate
from pubsub.errors import (
    AuthorizationViolation,
    ClientFault,
    ClosedState,
    MaximumConnectionsExceeded,
    ProxyNotTrusted,
)
from pubsub.wire.info import InfoRenderer

if TYPE_CHECKING:
    from pubsub.client.context import ClientContext
    from pubsub.client.protocol import ClientProtocol
    from pubsub.config.options import Options
    from pubsub.interfaces import Identity
    from pubsub.values.accounts import UserOptions

__all__ = ["apply_reload", "identities_may_change", "user_changed"]

#: options that can change the identity of a client
_IDENTITY_OPTIONS = (
    "authorization",
    "users",
    "accounts",
    "no_auth_user",
    "system_account",
    "operator",
    "trusted_keys",
    "allowed_algorithms",
    "resolver",
    "resolver_preload",
    "resolver_pinned_accounts",
    "default_sentinel",
    "trusted_proxies",
)

_log = Logger()


def apply_reload(context: ClientContext, old: Options) -> None:
    """Apply ``context.options``, which replaced ``old``, to the open connections.

    ``context.authenticator``, ``context.info``, ``context.accounts`` and ``context.users`` must
    already belong to the new options. ``ping_interval``, ``ping_max`` and ``write_deadline`` need
    no action, since they are read at each use.
    """
    new, registry = context.options, context.registry
    if new.max_closed_clients != old.max_closed_clients:
        registry.resize(new.max_closed_clients)
    if new.max_connections != old.max_connections:
        _close_excess(context)
    if new.trusted_proxies != old.trusted_proxies:
        _close_by_proxy(context)
    if checked := [each for each in registry.open.values() if each.context.options.tls is not None]:
        # The checks are spread over several turns, since each certificate needs a verification of
        # signatures.
        context.deadlines.spread(_check_tls, checked)
    clients = list(registry.open.values())
    if identities_may_change(old, new):
        for client in clients:
            _check(client)
    for client in clients:
        _apply_options(client, new)


def identities_may_change(old: Options, new: Options) -> bool:
    """Whether the results of the authenticators can have changed."""
    if (mapped_kinds(old), mapped_types(old)) != (mapped_kinds(new), mapped_types(new)):
        return True
    return any(getattr(new, name) != getattr(old, name) for name in _IDENTITY_OPTIONS)


def user_changed(context: ClientContext, key: str, user: UserOptions | None) -> None:
    """Update the clients of a user that was added, changed or removed. This function is a listener
    of :class:`pubsub.accounts.users.Users`.

    With the first user, all clients need credentials. After the last user was removed, they need
    none, unless the configuration has users.
    """
    info, required = context.info.info, context.required
    clients = list(context.registry.open.values())
    if info.auth_required != required:
        context.info = InfoRenderer(replace(info, auth_required=required))
    else:
        clients = [client for client in clients if client.identity.user == key]
    if context.reloading:
        # The reload may also change the client's account: apply_reload checks both afterwards.
        return
    for client in clients:
        _check(client)
    context.router.flush()


def _close_excess(context: ClientContext) -> None:
    """Close the oldest connections until ``max_connections`` is no longer exceeded."""
    limit, registry = context.options.max_connections, context.registry
    if limit == 0:
        return
    excess = list(registry.open.values())[: max(0, len(registry.open) - max(0, limit))]
    for client in excess:
        client.fault(MaximumConnectionsExceeded())
    if excess:
        _log.info("Closed {count} connections to fall within max_connections", count=len(excess))


def _close_by_proxy(context: ClientContext) -> None:
    """Close clients whose proxy is no longer trusted."""
    trusted = context.options.trusted_proxies
    for client in list(context.registry.open.values()):
        key = client.identity.proxy_key
        if key and key not in trusted:
            client.fault(ProxyNotTrusted())


def _check_tls(client: ClientProtocol) -> None:
    """Close a client that the current TLS options would refuse. A client in its handshake is
    checked at the end of the handshake."""
    if client.closed_state is None and client.preamble is None:
        client.check_tls()


def _check(client: ClientProtocol) -> None:
    """Authenticate a client again, and close it if it is refused."""
    if client.closed_state is not None or client.link is None or client.authenticating is not None:
        # The client is in its handshake or its authentication: the new rules apply to both, see
        # :func:`authenticate`.
        return
    # clients over WebSocket have a context of their own
    context = client.context
    required = context.required
    if not client.connect_seen and (required or client.link.awaiting_connect):
        _await_connect(client, required)
        return
    if client.listed:
        user = context.users.find(client.identity.user)
        if user is None or user.account != client.link.account:
            client.close(ClosedState.CLIENT_CLOSED)
            return
    authenticate(client, partial(_checked, client))


def _await_connect(client: ClientProtocol, required: bool) -> None:
    """Update a client without an identity: the requirement to send CONNECT first can have
    changed."""
    link = client.link
    assert link is not None
    if required and not link.awaiting_connect:
        # The client has used the server without credentials; nats-server closes it, too.
        client.fault(AuthorizationViolation())
    else:
        link.awaiting_connect = required


def _checked(client: ClientProtocol, identity: Identity | None, fault: ClientFault | None) -> None:
    link = client.link
    if identity is None:
        client.fault(fault or AuthorizationViolation())
        return
    if link is None:
        return
    if identity.account != link.account:
        # as in nats-server, the client receives no error, so that it reconnects to its new account
        client.close(ClosedState.CLIENT_CLOSED)
        return
    client.reapply_identity(identity)
    if not client.context.required:
        link.awaiting_connect = False


def _apply_options(client: ClientProtocol, options: Options) -> None:
    """Apply the limits and the trace of the new options."""
    link = client.link
    if link is not None and client.closed_state is None:
        client.apply_options()
        link.trace = options.trace or options.trace_verbose
