"""Registers a client, and reloads the configuration under it."""

from __future__ import annotations

from dataclasses import replace

from pubsub.client.reload import apply_reload
from pubsub.config.options import Options
from pubsub.values.accounts import AccountOptions
from tests.client.fakes import Knowing

A = AccountOptions("A")


def start(server, identity, account=A, connect=b'{"verbose":false,"protocol":1}', **options):
    """Connect a client with this identity; return the client, and the output after CONNECT and the
    first PING."""
    server.start(Options(accounts=(account,), **options), Knowing(identity))
    peer = server.connect(connect)
    peer.received()
    return peer, peer.send(b"PING\r\n")


def reload(server, authenticator=None, **changes):
    old = server.context.options
    server.context.options = replace(old, **changes)
    if authenticator is not None:
        server.context.authenticator = authenticator
    apply_reload(server.context, old)
