"""The Python calls of all servers for one operation, if only one is under way.

With a single message in each commit or pull, these fixed costs decide the speed. Unlike a duration,
their number is the same in each run. ``pytest -s`` shows it.
"""

from __future__ import annotations

import json
import os
import sys
from collections import Counter
from collections.abc import Callable, Sequence
from types import FrameType

import pytest

import pubsub
from pubsub.jetstream.extensions import COMPILED
from tests.jetstream.world import Received
from tests.simulation.cluster import Cluster

pytestmark = pytest.mark.skipif(not COMPILED, reason="needs the compiled modules")

_PACKAGE = os.path.dirname(pubsub.__file__) + os.sep
_ROUNDS = 20
#: The lowest of so many counts is taken: one may include periodic work, or fill caches.
_ATTEMPTS = 3


class Application:
    """A client of the leader that waits for each answer."""

    def __init__(self, cluster: Cluster, replicas: int) -> None:
        self._cluster = cluster
        cluster.client().stream(num_replicas=replicas, allow_direct=True, allow_atomic=True)
        self._client = cluster.client(cluster.leader_of("S"))
        self._client.consumer()
        self._answers = self._client.listen("inbox")
        self._ordered = self._client.listen("ordered")
        self._published = 0
        cluster.advance(1)

    def _ask(self, subject: str, payload: bytes = b"", headers: Sequence[str] = ()) -> Received:
        self._client.connection.publish(subject, payload, headers, "inbox")
        answer: Received = self._cluster.until(lambda: self._answers).pop()
        return answer

    def _pull(self) -> str:
        message = self._ask("$JS.API.CONSUMER.MSG.NEXT.S.c", b'{"batch":1,"expires":5000000000}')
        assert message.payload == b"data"
        return message.reply

    def publish_with_id(self) -> None:
        self._published += 1
        answer = self._ask("S.a", b"data", [f"Nats-Msg-Id: {self._published}"])
        assert answer.json["seq"] == self._published

    def pull_and_ack(self) -> None:
        self._client.connection.publish(self._pull(), b"+ACK")

    def pull_and_confirmed_ack(self) -> None:
        assert not self._ask(self._pull(), b"+ACK").headers

    def fetch_with_new_inbox(self):
        """Most clients subscribe for each fetch, and all servers learn of that."""
        connection, got = self._client.connection, []
        sid = connection.subscribe("_INBOX.fetch", got.append)
        connection.publish("$JS.API.CONSUMER.MSG.NEXT.S.c", b"1", (), "_INBOX.fetch")
        connection.publish(self._cluster.until(lambda: got)[0].reply, b"+ACK")
        connection.unsubscribe(sid)

    def read_with_ordered_consumer(self):
        config = {"name": "o", "deliver_subject": "ordered", "deliver_policy": "last"}
        config |= {"flow_control": True, "idle_heartbeat": 5 * 10**9, "mem_storage": True}
        body = json.dumps({"stream_name": "S", "config": config | {"ack_policy": "none"}})
        assert "error" not in self._ask("$JS.API.CONSUMER.CREATE.S.o", body.encode()).json
        assert self._cluster.until(lambda: self._ordered).pop().payload == b"data"
        assert self._ask("$JS.API.CONSUMER.DELETE.S.o").json["success"]

    def get(self) -> None:
        assert self._ask("$JS.API.DIRECT.GET.S.S.a").payload == b"data"

    def get_by_api(self) -> None:
        assert "message" in self._ask("$JS.API.STREAM.MSG.GET.S", b'{"last_by_subj":"S.a"}').json

    def look_up_stream(self) -> None:
        assert self._ask("$JS.API.STREAM.NAMES", b'{"subject":"S.a"}').json["streams"] == ["S"]

    def fail_to_lock(self) -> None:
        answer = self._ask("S.a", b"data", ["Nats-Expected-Last-Subject-Sequence: 0"])
        assert answer.json["error"]["err_code"] == 10071

    def publish_short_batch(self) -> None:
        batch = "Nats-Batch-Id: b"
        self._client.connection.publish("S.a", b"data", [batch, "Nats-Batch-Sequence: 1"])
        last = [batch, "Nats-Batch-Sequence: 2", "Nats-Batch-Commit: 1"]
        assert self._ask("S.a", b"data", last).json["count"] == 2


def count_calls(cluster: Cluster, operation: Callable[[], None]) -> Counter[str]:
    """The calls in ``_ROUNDS`` operations, by file and function.

    A call of a library, the reactor or the disk counts as one, whatever its version does.
    """
    calls: Counter[str] = Counter()

    def count(frame: FrameType, event: str, _: object) -> None:
        if event == "call" and cluster.scheduler.running and frame.f_back is not None:
            code, caller = frame.f_code, frame.f_back.f_code
            is_ours = any(each.co_filename.startswith(_PACKAGE) for each in (code, caller))
            if is_ours:
                calls[f"{code.co_filename.removeprefix(_PACKAGE)}:{code.co_name}"] += 1

    before = sys.getprofile()
    sys.setprofile(count)
    try:
        for _ in range(_ROUNDS):
            operation()
    finally:
        sys.setprofile(before)
    return calls


#: The most calls with one replica and with three: up to 5 % above the counts. Gains lower them.
_MOST = {
    "publish_with_id": {1: 143, 3: 455},
    "pull_and_ack": {1: 125, 3: 131},
    "pull_and_confirmed_ack": {1: 230, 3: 605},
    "fetch_with_new_inbox": {1: 141, 3: 200},
    "read_with_ordered_consumer": {1: 870, 3: 2100},
    "get": {1: 38, 3: 208},
    "get_by_api": {1: 134, 3: 383},
    "look_up_stream": {1: 103, 3: 390},
    "fail_to_lock": {1: 91, 3: 246},
    "publish_short_batch": {1: 234, 3: 558},
}


@pytest.mark.parametrize("replicas", [1, 3])
def test_everyday_operations_take_few_python_calls(replicas: int) -> None:
    with Cluster(replicas) as cluster:
        # Random delays would decide how many frames share a turn.
        cluster.patch.setattr(cluster.scheduler, "delay", float)
        application = Application(cluster, replicas)
        for _ in range(2 * _ROUNDS * _ATTEMPTS):
            application.publish_with_id()
        for name, most in _MOST.items():
            operation = getattr(application, name)
            cluster.advance(0.1)
            counts = [count_calls(cluster, operation) for _ in range(_ATTEMPTS)]
            calls = min(counts, key=Counter.total)
            each = calls.total() / _ROUNDS
            sys.stdout.write(f"\n{name}, {replicas} replicas: {each:.0f} calls")
            # the lower bound notices a count that misses the servers
            assert most[replicas] / 2 < each <= most[replicas], (name, calls.most_common(40))


@pytest.mark.parametrize("replicas", [1, 3])
def test_the_objects_of_streams_keep_fast_attributes(replicas):
    """A class that fails here needs the metaclass ``Slotted``. Configurations are copied by their
    dictionaries."""
    used = {}

    def note(frame, event, _):
        if event == "call" and "self" in frame.f_code.co_varnames[:1]:
            owner = frame.f_locals.get("self")
            if type(owner).__module__.startswith(("pubsub.jetstream.", "pubsub.consensus.")):
                used[id(owner)] = owner

    with Cluster(replicas) as cluster:
        application, before = Application(cluster, replicas), sys.getprofile()
        sys.setprofile(note)
        try:
            application.publish_with_id()
            application.pull_and_confirmed_ack()
        finally:
            sys.setprofile(before)
    names = {type(each).__name__ for each in used.values()}
    assert {"FileStream", "PendingWrites", "Sender"} <= names
    large = {type(e).__name__ for e in used.values() if len(getattr(e, "__dict__", ())) >= 30}
    assert large <= {"StreamConfig", "ConsumerConfig"}


def test_renewed_sessions_take_no_call_for_each_message():
    with Cluster(3) as cluster:
        cluster.client().stream(num_replicas=3, allow_msg_ttl=True, max_msgs_per_subject=1)
        client = cluster.client(cluster.leader_of("S"))

        def renew():
            for number in range(200):
                client.connection.publish(f"S.{number}", b"data", ["Nats-TTL: 1h"], "")
            cluster.advance(0.05)

        renew()
        calls = count_calls(cluster, renew)
        state = client.request("STREAM.INFO.S")["state"]
    assert (state["messages"], state["last_seq"]) == (200, 200 * (_ROUNDS + 1))
    ours = {name: count for name, count in calls.items() if name.startswith("jetstream/")}
    assert ours["jetstream/streams/notes.py:applied"] >= 2 * _ROUNDS
    assert [name for name, count in ours.items() if count >= 200 * _ROUNDS] == []
