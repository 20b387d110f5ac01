"""Users with grants, and a server that restricts them."""

from __future__ import annotations

from dataclasses import replace

import pytest

from pubsub.interfaces import Identity, PeerKind, Permissions
from pubsub.router.python.backend import PythonBackend
from tests.client.conftest import Server
from tests.router.recording import Recorder
from tests.support.needs.router import native_backend

GRANTS = ("$GRANT.WRITE.KV_b.$KV.b.a.*", "$GRANT.CONSUME.S.c")
ACK = b"$JS.ACK.S.c.1.1.1.1.0"
CONNECT = b'{"verbose":false,"pedantic":false,"headers":true,"no_responders":true}'


def user(name="a", allow=(), **more):
    return Identity(name, permissions=Permissions((*GRANTS, *allow), **more))


def pub(subject, reply=b"", header=b""):
    if not header:
        return b"PUB %b%b 0\r\n\r\n" % (subject, reply and b" " + reply)
    block = b"NATS/1.0\r\n%b\r\n\r\n" % header
    return b"HPUB %b %b %d %d\r\n%b\r\n" % (subject, reply, len(block), len(block), block)


class Site(Server):
    def __init__(self, backend, pieces=0):
        self.make_router = backend.create
        super().__init__(pieces)

    def login(self, identity):
        peer = self.connect_as(identity, CONNECT)
        peer.send(b"SUB _INBOX.r 1\r\n")
        return peer

    def watch(self, pattern, account="$G"):
        """Return a list that gets the subject, reply subject and headers of each message."""
        seen, handler = [], Recorder("", [])
        handler.on["message_received"] = lambda *fields: seen.append(fields[1:4])
        link = self.router.attach(handler, PeerKind.INTERNAL, 0, account)
        link.options = replace(link.options, headers=True)
        link.subscribe(pattern, b"", b"1")
        return seen

    def publish(self, subject, reply=b"", account="$G"):
        count = self.router.publish(account, subject, reply, b"", b"")
        self.router.flush()
        return count


@pytest.fixture(
    params=[(PythonBackend, 0), (native_backend, 0), (native_backend, 1)],
    ids=["python", "native", "bytewise"],
)
def site(request):
    return Site(request.param[0](), request.param[1])
