"""A world with data of several users, and restricted users whose server is only the policy."""

from __future__ import annotations

import json
from collections.abc import Sequence
from typing import Any

from pubsub.grants.consumers import OWNER
from pubsub.grants.labels import label
from pubsub.grants.publishing import needs_label, own_headers, refusal
from pubsub.grants.rights import Grants, NotGranted
from pubsub.jetstream.limits import ServerLimits
from tests.jetstream.world import Received, World

ALLOW = (
    *("$GRANT.READ.S.S.a.>", "$GRANT.READ.S.S.*.open", "$GRANT.WRITE.KV_B.$KV.B.a.>"),
    *("$GRANT.CONSUME.Q.workers", "$GRANT.READ.Q.Q.a.>", "S.a.>", "N.>", "dead.a"),
)


class User:
    """A restricted user. ``got`` has all that has reached its inboxes."""

    def __init__(
        self, world: World, name: str = "a", allow: Sequence[str] = ALLOW, deny: Sequence[str] = ()
    ) -> None:
        self.world, self.grants = world, Grants(name, allow, deny)
        self.got = world.listen(f"{self.grants.inbox.decode()}_INBOX.in.*")

    def send(self, subject: str, body: Any = b"", *headers: str) -> list[Received]:
        """Publish with a reply subject; return what arrives at once."""
        payload = body if isinstance(body, bytes) else json.dumps(body).encode()
        block = "\r\n".join(("NATS/1.0", *headers, "", "")).encode() if headers else b""
        target, reply, start = subject.encode(), self.grants.inbox + b"_INBOX.in.r", len(self.got)
        try:
            if needs_label(self.grants, target):
                target, block = label(self.grants, target, reply, block)
            else:
                block = own_headers(self.grants, target, reply, block)
        except NotGranted as denied:
            (block, payload), target, reply = refusal(target, denied), reply, b""
        self.world.client().publish(target, payload, reply, block)
        self.world.advance()
        return self.got[start:]

    def request(self, api: str, body: Any = b"") -> Any:
        return self.send(f"$JS.API.{api}", body)[0].json

    def create(self, name: str = "mine", stream: str = "S", **config: Any) -> Any:
        config = {"durable_name": name, "ack_policy": "explicit", **config}
        body = {"stream_name": stream, "config": config}
        return self.request(f"CONSUMER.CREATE.{stream}.{name}", body)


def shop(other: str = "b", **config: Any) -> World:
    """Return a world in which all that the user ``a`` may not read depends on one letter.

    :param config: for the stream ``S``.
    """
    world = World(server_limits=ServerLimits(max_consumers_per_user=3))
    features = {"allow_direct": True, "allow_rollup_hdrs": True}
    world.stream("S", **{"allow_msg_schedules": True, **features, **config})
    world.stream("KV_B", "$KV.B.>", **features)
    world.stream("H", **features)
    world.stream("Q", retention="workqueue")
    world.stream("N", allow_msg_counter=True)
    world.publish("N.1", b"", f"Nats-Incr: {ord(other) + 100}")
    for number in (1, 2):
        for prefix in ("S", "$KV.B", "Q"):
            world.publish(f"{prefix}.a.{number}", b"own")
        world.publish("S.z.open", b"open")
        world.publish("Q.jobs", b"job")
        for prefix in ("S", "$KV.B", "Q", "H"):
            secret = f"secret-{other}{number}"
            world.publish(f"{prefix}.{other}.{number}", secret.encode(), f"Nats-Msg-Id: {secret}")
    world.consumer("workers", "Q", filter_subject="Q.jobs")
    world.consumer("audit", ack_wait=10**15)
    owner = User(world, "z", ["$GRANT.READ.S.>"])
    owner.create("theirs", ack_wait=10**15, metadata={OWNER: "z"})
    assert len(owner.send("$JS.API.CONSUMER.MSG.NEXT.S.theirs", {"batch": 2})) == 2
    assert len(world.pull({"batch": 2}, "audit")) == 2
    return world
