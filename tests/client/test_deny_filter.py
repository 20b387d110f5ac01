"""A new deny list applies to a consumer's deliveries if an earlier subscription overlaps it."""

from __future__ import annotations

import pytest

from pubsub.interfaces import Identity, Permissions
from tests.client.sessions import start


@pytest.mark.parametrize(("other", "arrives"), [(b"S.*", False), (b"T.*", True)])
def test_earlier_subscriptions_count(server, other, arrives):
    peer, _ = start(server, Identity("u", "A"))
    peer.send(b"SUB inbox 1\r\nSUB %b 2\r\n" % other)
    permissions = Permissions(subscribe_deny=("S.secret",))
    peer.protocol.reapply_identity(Identity("u", "A", permissions=permissions))
    publish = peer.protocol.context.router.publish
    assert publish("A", b"inbox", b"$JS.ACK.S.c.1.1.1.1.0@S.secret", b"", b"") == arrives
    assert not publish("A", b"S.secret", b"", b"", b"")
