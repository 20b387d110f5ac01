"""What the recorded stores have from 0.4.0 on: epochs, a position in a source, a protected stream,
a waiting retry, and a restricted user's own consumer. From 0.5.0 on, they also have a quota, scoped
ids, a requested filter and an exhausted job. From 0.7.0 on, they have a source with a predecessor,
a consumer with turns and priorities, and one that knows the stream of its dead letters. Clients
write and check all of it."""

from __future__ import annotations

from base64 import b64decode
from collections.abc import Callable
from typing import Any

from tests.simulation.client import Client

_GRANTS = 'streams { SAFE { read: ">" }, QUOTA { read: "QUOTA.a.>" } }, publish: "QUOTA.>"'
#: two users with the same grants, for the list of an account
USERS = "".join(
    f"{{user: {name}, password: secret, permissions {{ {_GRANTS} }} }}, "
    for name in ("owner", "other")
)
#: Those with backups.
STREAMS = ("SAFE", "COPY", "JOBS", "DEAD", "QUOTA", "PARTS", "PICKED", "FAIR")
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
    _fill_quota(client, owner, replicas)
    _exhaust_job(client, replicas)
    _widen_source(client, until, replicas)
    _take_turns(client, replicas)
    _lose_stream_of_letters(client, until, replicas)


def _fill_quota(client: Client, owner: Client, replicas: int) -> None:
    quota = {"pubsub.max_msgs_per_prefix": "2", "pubsub.prefix_tokens": "2"}
    client.stream("QUOTA", num_replicas=replicas, metadata=quota, duplicate_window=_LONG)
    for seq, prefix in enumerate("baaa", 1):
        owner.publish(f"QUOTA.{prefix}.{seq}", b"%d" % seq, f"Nats-Msg-Id: {seq}")
    owner.consumer(stream="QUOTA", filter_subject="QUOTA.>", inactive_threshold=_LONG)


def _exhaust_job(client: Client, replicas: int) -> None:
    client.stream("SPENT", num_replicas=replicas, retention="workqueue")
    client.stream("FULL", num_replicas=replicas, max_msg_size=1)
    client.publish("SPENT.a", b"job")
    client.consumer(stream="SPENT", max_deliver=1)
    client.send(client.pull(stream="SPENT")[0].reply, b"-NAK")
    metadata = {"pubsub.dead_letter_subject": "FULL.a", "pubsub.dead_letter_move": "true"}
    client.consumer(stream="SPENT", max_deliver=1, metadata=metadata)


def _update(client: Client, stream: str, **changes: object) -> None:
    config = client.request(f"STREAM.INFO.{stream}")["config"]
    assert "error" not in client.request(f"STREAM.UPDATE.{stream}", config | changes)


def _widen_source(client: Client, until: _Until, replicas: int) -> None:
    """The stream is full, so the new source stays behind its predecessor."""
    client.stream("PARTS", num_replicas=replicas)
    for word in ("a1", "b2", "a3", "b4"):
        client.publish(f"PARTS.{word[0]}", word.encode())
    narrow = {"name": "PARTS", "filter_subject": "PARTS.a"}
    client.stream("PICKED", num_replicas=replicas, sources=[narrow], max_msgs=2, discard="new")
    until(lambda: _state(client, "PICKED") == (2, 2))
    _update(client, "PICKED", sources=[{"name": "PARTS"}])


def check_predecessor(client: Client, until: _Until) -> None:
    """The source passes over what its former filter has copied."""
    _update(client, "PICKED", max_msgs=-1)
    until(lambda: _state(client, "PICKED")[0] >= 4)
    copies = [client.request("STREAM.MSG.GET.PICKED", {"seq": seq}) for seq in (3, 4)]
    assert [b64decode(each["message"]["data"]) for each in copies] == [b"b2", b"b4"]


def _work(client: Client) -> bytes:
    (job,) = client.pull({"expires": 10**10}, stream="FAIR")
    client.send(job.reply)
    return job.payload


def _take_turns(client: Client, replicas: int) -> None:
    """The stream keeps its finished jobs, so only the consumer's progress tells them."""
    client.stream("FAIR", num_replicas=replicas)
    for seq, job in enumerate(["ann.bulk"] * 3 + ["bob.bulk", "cy.urgent"], 1):
        client.publish(f"FAIR.{job}", b"%d" % seq)
    turns = {"pubsub.key_order": "turns", "pubsub.key_tokens": "2"}
    priorities = {"pubsub.priorities": "urgent,bulk", "pubsub.priority_token": "3"}
    client.consumer(stream="FAIR", metadata=turns | priorities)
    assert [_work(client), _work(client)] == [b"5", b"1"]


def check_turns(client: Client) -> None:
    """No finished job returns, a new urgent one goes first, and the keys take turns."""
    client.publish("FAIR.dee.urgent", b"6")
    assert client.request("CONSUMER.INFO.FAIR.c")["num_pending"] == 4
    order = [_work(client) for _ in range(4)]
    assert order in ([b"6", b"2", b"4", b"3"], [b"6", b"4", b"2", b"3"])


def _give_up(client: Client) -> None:
    client.publish("TRIED.a", b"job")
    client.send(client.pull({"expires": 10**10}, stream="TRIED")[0].reply, b"-NAK")


def _lose_stream_of_letters(client: Client, until: _Until, replicas: int) -> None:
    """Afterwards, only the record shows that a stream has stored the subject."""
    client.stream("TRIED", num_replicas=replicas)
    client.stream("GONE", num_replicas=replicas)
    metadata = {"pubsub.dead_letter_subject": "GONE.a"}
    client.consumer(stream="TRIED", max_deliver=1, metadata=metadata)
    _give_up(client)
    until(lambda: client.request("CONSUMER.INFO.TRIED.c")["dead_letters"]["sent"])
    client.request("STREAM.DELETE.GONE")


def check_letters(client: Client, until: _Until) -> None:
    """A dead letter waits for its stream, and is not lost. Backups lack that record."""

    def counts() -> tuple[int, int]:
        letters = client.request("CONSUMER.INFO.TRIED.c")["dead_letters"]
        return letters["blocked"], letters["lost"]

    _give_up(client)
    until(lambda: any(counts()))
    assert counts() == (1, 0)


def check_quota(login: Callable[[str], Client]) -> None:
    """Go on with the stream that restricted users share."""
    owner = login("owner")
    assert owner.request("CONSUMER.INFO.QUOTA.c")["config"]["filter_subject"] == "QUOTA.>"
    assert owner.pull(stream="QUOTA")[0].payload == b"3"
    assert owner.publish("QUOTA.a.again", b"", "Nats-Msg-Id: 4")["duplicate"]
    assert login("other").publish("QUOTA.a.new", b"", "Nats-Msg-Id: 4")["seq"] == 5
    assert _state(login("A"), "QUOTA") == (5, 3)


def accept_dead_letter(client: Client) -> None:
    """Make room for the exhausted job, which the next start sends. Backups lack its record."""
    _update(client, "FULL", max_msg_size=-1)


def has_moved_job(client: Client) -> bool:
    """Whether the exhausted job has left its queue, and has one dead letter."""
    return (_state(client, "SPENT"), _state(client, "FULL")) == ((1, 0), (1, 1))


def check(login: Callable[[str], Client], until: _Until) -> None:
    """Go on with the streams that all recorded stores have."""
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
