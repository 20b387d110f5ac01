"""What the recorded stores have from 0.4.0 on: epochs, a position in a source, a protected stream,
a waiting retry, and a restricted user's own consumer. Clients write and check all of it."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from tests.simulation.client import Client

#: two users with the same grant, for the list of an account
USERS = "".join(
    f'{{user: {name}, password: secret, permissions {{ streams {{ SAFE {{ read: ">" }} }} }} }}, '
    for name in ("owner", "other")
)
STREAMS = ("SAFE", "COPY", "JOBS", "DEAD")
#: The longest wait of a consumer, in nanoseconds: real servers open these stores years later.
_LONG = 25 * 365 * 86400 * 10**9
_Until = Callable[[Callable[[], Any]], object]


def _state(client: Client, stream: str) -> tuple[int, int]:
    state = client.request(f"STREAM.INFO.{stream}")["state"]
    return state["last_seq"], state["messages"]


def fill(login: Callable[[str], Client], until: _Until, replicas: int) -> None:
    """Create the streams as the user ``A``."""
    client, owner = login("A"), login("owner")
    client.stream("SAFE", num_replicas=replicas, metadata={"pubsub.protected": "true"})
    client.stream("COPY", num_replicas=replicas, sources=[{"name": "SAFE"}])
    client.stream("JOBS", num_replicas=replicas, retention="workqueue")
    client.stream("DEAD", num_replicas=replicas)
    for payload in (b"1", b"2"):
        client.publish("SAFE.a", payload)
        client.publish("JOBS.a", payload)
    until(lambda: _state(client, "COPY") == (2, 2))
    # Now only the record has the position.
    client.request("STREAM.PURGE.COPY")
    owner.consumer(stream="SAFE", inactive_threshold=_LONG)
    owner.send(owner.pull(stream="SAFE")[0].reply)
    metadata = {
        "pubsub.retry_delays": "1h",
        "pubsub.dead_letter_subject": "DEAD.a",
        "pubsub.dead_letter_move": "true",
    }
    client.consumer(stream="JOBS", max_ack_pending=1, max_deliver=2, metadata=metadata)
    client.send(client.pull(stream="JOBS")[0].reply, b'-NAK {"delay": %d}' % _LONG)


def check(login: Callable[[str], Client], until: _Until) -> None:
    """Go on with the streams of :func:`fill`."""
    client = login("A")
    for action in ("DELETE", "PURGE"):
        assert "is protected" in client.request(f"STREAM.{action}.SAFE")["error"]["description"]
    assert "another user" in login("other").request("CONSUMER.INFO.SAFE.c")["error"]["description"]
    assert login("owner").pull(stream="SAFE")[0].payload == b"2"

    assert client.publish("SAFE.new")["seq"] == 3
    until(lambda: _state(client, "COPY")[1])
    assert client.request("STREAM.MSG.GET.COPY", {"seq": 3})["message"]["subject"] == "SAFE.new"

    # The first job still waits. Without its mark, it would take up ``max_ack_pending``.
    for _ in range(2):
        (job,) = client.pull({"expires": 10**10}, stream="JOBS")
        assert job.payload == b"2"
        client.send(job.reply, b"-NAK 1ms")
    until(lambda: _state(client, "JOBS") == (2, 1))
    assert _state(client, "DEAD") == (1, 1)
    assert client.request("CONSUMER.INFO.JOBS.c")["num_ack_pending"] == 1
