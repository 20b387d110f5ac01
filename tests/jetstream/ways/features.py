"""The scenario: each function uses a feature of JetStream, and expects what nats-server does."""

from __future__ import annotations

import asyncio
import json
import time
from collections.abc import Awaitable, Callable
from random import Random
from typing import Any

import nats

from pubsub.router.python.prefixes import MAPPED_SECONDS
from tests.jetstream.ways.visit import Visit, status
from tests.oracle.connection import ANSWER_TIMEOUT
from tests.oracle.steps import HOUR, SECOND

FEATURES: list[Callable[[Visit], None]] = []
feature = FEATURES.append

#: Together they exceed the first window of flow control.
_LARGE = [bytes([65 + n]) * 400_000 for n in range(8)]


def _grow_old() -> None:
    """Gateways treat the replies to new subscriptions in another way, and nothing shows its end."""
    time.sleep(MAPPED_SECONDS + 0.2)


@feature
def acknowledgements(v: Visit) -> None:
    v.stream(retention="workqueue")
    v.publish(b"1", b"2", b"3", b"4")
    v.consumer(ack_wait=HOUR)
    inbox = v.pull(batch=3)
    one, two, three = (v.take(inbox) for _ in range(3))
    assert (one.subject, one.payload, one.headers) == (f"{v.data}.a", b"1", b""), one
    assert one.reply.startswith("$JS.ACK."), one
    v.client.publish(one.reply, b"+ACK")
    v.ask(two.reply, b"+WPI")
    v.ask(two.reply, b"+TERM")
    v.ask(three.reply, b"-NAK")
    again = v.take(v.pull())
    four = v.ask(again.reply, b"+NXT")
    assert (again.payload, four.payload) == (b"3", b"4")
    v.ask(four.reply)
    v.until(lambda: v.api(f"STREAM.INFO.{v.name}")["state"]["messages"], 0)
    assert status(v.take(v.pull(no_wait=True))) == 404
    assert status(v.take(v.pull(expires=SECOND // 10))) == 408
    inbox = v.pull(expires=HOUR, idle_heartbeat=SECOND // 2)
    assert status(v.take(inbox)) == 100


@feature
def waiting_requests(v: Visit) -> None:
    v.stream()
    v.consumer(ack_wait=HOUR)
    gone, staying = v.pull(expires=HOUR), v.pull(expires=HOUR, batch=2)
    v.until(lambda: v.info()["num_waiting"], 2)
    v.consumer(ack_wait=HOUR, inactive_threshold=SECOND)
    _grow_old()
    assert v.info().get("num_waiting") == 2, v.info()
    v.unsubscribe(gone)
    v.settle()
    v.publish(b"1")
    assert v.take(staying).payload == b"1"
    v.api(f"CONSUMER.DELETE.{v.name}.c")
    assert status(v.take(staying)) == 409


@feature
def priority_groups(v: Visit) -> None:
    v.stream()
    v.publish(b"1")
    v.consumer(priority_policy="pinned_client", priority_groups=["g"], priority_timeout=HOUR)
    assert b"Nats-Pin-Id" in v.take(v.pull(group="g", expires=HOUR)).headers
    assert status(v.take(v.pull(group="g", id="other"))) == 423
    v.consumer("o", priority_policy="overflow", priority_groups=["g"])
    v.pull("o", group="g", min_pending=9, expires=HOUR)
    assert v.take(v.pull("o", group="g", expires=HOUR)).payload == b"1"


@feature
def push_consumer_follows_its_subscriber(v: Visit) -> None:
    v.stream()
    config = {"deliver_subject": v.to, "ack_policy": "all", "ack_wait": HOUR}
    v.consumer(**config)
    for payload in b"new", b"old":
        v.publish(payload, payload)
        assert v.info()["num_ack_pending"] == 0
        v.subscribe(v.to)
        _, last = v.take(v.to), v.take(v.to)
        assert (last.subject, last.payload) == (f"{v.data}.a", payload), last
        v.ask(last.reply)
        v.until(lambda: v.info()["num_ack_pending"], 0)
        if v.is_peer:
            v.until(lambda: v.info().get("push_bound"), True)
        else:
            assert v.info()["push_bound"]
        v.unsubscribe(v.to)
        v.until(lambda: v.info().get("push_bound"), None)
        if payload == b"new":
            _grow_old()
    v.consumer(**config, inactive_threshold=SECOND // 10)
    v.until(lambda: v.api(f"STREAM.INFO.{v.name}")["state"]["consumer_count"], 0)


def _watch_push_consumer(v: Visit, own: str) -> None:
    v.stream()
    v.publish(b"1")
    v.consumer(deliver_subject=f"{v.to}.x", ack_wait=HOUR)
    # a wider one would also get the requests of the other features
    v.subscribe(f"*.{v.name}.*")
    v.settle()
    # In nats-server, the consumer's replica of the stream may not have the message yet.
    v.until(lambda: v.info()["num_pending"], 1)
    assert v.take(v.subscribe(f"{v.to}.{own}")).payload == b"1"
    v.unsubscribe(f"{v.to}.{own}")
    v.until(lambda: v.info().get("push_bound"), None)


@feature
def catch_all_is_no_subscriber(v: Visit) -> None:
    _watch_push_consumer(v, "x")


@feature
def own_wildcard_is_a_subscriber(v: Visit) -> None:
    _watch_push_consumer(v, "*")


@feature
def queue_group_and_redelivery(v: Visit) -> None:
    v.stream()
    v.subscribe(v.to, "workers")
    given_up = v.subscribe(f"$JS.EVENT.ADVISORY.CONSUMER.MAX_DELIVERIES.{v.name}.c")
    v.consumer(deliver_subject=v.to, deliver_group="workers", ack_wait=SECOND // 5, max_deliver=2)
    v.publish(b"1")
    assert v.payloads(v.to, 2) == [b"1", b"1"]
    assert json.loads(v.take(given_up).payload)["deliveries"] == 2


@feature
def flow_control_mirrors_and_sources(v: Visit) -> None:
    v.stream()
    v.publish(*_LARGE)
    v.subscribe(v.to)
    v.consumer(deliver_subject=v.to, ack_policy="none", flow_control=True, idle_heartbeat=HOUR)
    received: list[bytes] = []
    requests = 0
    while len(received) < len(_LARGE):
        if status(message := v.take(v.to)):
            requests += 1
            v.client.publish(message.reply)
        else:
            received.append(message.payload)
    assert requests
    assert received == _LARGE
    copies = {f"M{v.name}": {"mirror": v.origin()}, f"X{v.name}": {"sources": [v.origin()]}}
    for name, config in copies.items():
        v.own(f"STREAM.CREATE.{name}", {"name": name, **config})

    def copied() -> set[int]:
        return {v.own(f"STREAM.INFO.{name}")["state"]["messages"] for name in copies}

    v.until(copied, {len(_LARGE)})
    v.publish(b"later")
    v.until(copied, {len(_LARGE) + 1})
    for name in copies:
        v.own(f"STREAM.DELETE.{name}")


@feature
def batches(v: Visit) -> None:
    v.stream(allow_atomic=True, allow_batched=True)
    subject, headers = f"{v.data}.a", ["Nats-Batch-Id: b"]
    assert v.ask(subject, b"1", [*headers, "Nats-Batch-Sequence: 1"]).payload == b""
    last = v.ask(subject, b"2", [*headers, "Nats-Batch-Sequence: 2", "Nats-Batch-Commit: 1"])
    assert json.loads(last.payload)["count"] == 2, last
    inbox = v.subscribe(f"_INBOX.{v.name}.f.>")
    for number, operation in enumerate([0, 1, 2], 1):
        v.client.publish(subject, b"fast", f"{inbox[:-1]}10.fail.{number}.{operation}.$FI")
    while (answer := json.loads(v.take(inbox).payload)).get("type") == "ack":
        pass
    assert (answer.get("batch"), answer.get("count"), answer["seq"]) == ("f", 3, 5), answer
    assert "hdrs" not in v.api(f"STREAM.MSG.GET.{v.name}", {"seq": 4})["message"]


@feature
def republishing_direct_gets_and_advisories(v: Visit) -> None:
    v.stream(allow_direct=True, republish={"src": f"{v.data}.>", "dest": f"{v.to}.>"})
    again = v.subscribe(f"{v.to}.a")
    created = v.subscribe(f"$JS.EVENT.ADVISORY.CONSUMER.CREATED.{v.name}.c")
    sampled = v.subscribe(f"$JS.EVENT.METRIC.CONSUMER.ACK.{v.name}.c")
    v.settle()
    v.publish(b"1", b"2")
    assert v.payloads(again, 2) == [b"1", b"2"]
    v.consumer(sample_freq="100%")
    assert json.loads(v.take(created).payload)["action"] == "create"
    v.ask(v.take(v.pull()).reply)
    assert json.loads(v.take(sampled).payload)["stream_seq"] == 1
    get = f"{v.way.prefix}.DIRECT.GET.{v.name}"
    v.until(lambda: v.ask(f"{get}.{v.data}.a").payload, b"2")
    inbox = v.send(get, {"seq": 1, "batch": 5, "next_by_subj": ">"})
    assert v.payloads(inbox, 2) == [b"1", b"2"]
    assert status(v.take(inbox)) == 204


@feature
def backup_and_restore(v: Visit) -> None:
    v.stream()
    v.publish(Random(1).randbytes(5000))
    request = {"deliver_subject": v.to, "chunk_size": 1024, "window_size": 2048}
    v.subscribe(v.to)
    # A transfer is aborted after five idle seconds, which settling can take on a busy machine.
    v.settle()
    snapshot = v.api(f"STREAM.SNAPSHOT.{v.name}", request)
    chunks = []
    while (chunk := v.take(v.to)).payload:
        chunks.append(chunk.payload)
        if chunk.reply:
            v.client.publish(chunk.reply)
    assert status(chunk) in (0, 204), chunk
    v.api(f"STREAM.DELETE.{v.name}")
    body = {"config": snapshot["config"], "state": snapshot["state"]}
    target = v.api(f"STREAM.RESTORE.{v.name}", body)["deliver_subject"]
    v.settle(both_ways=False)
    answers = [v.ask(target, each).payload for each in [*chunks, b""]]
    assert json.loads(answers[-1])["state"]["messages"] == 1, answers


def _with_library(v: Visit, use: Callable[[Any], Awaitable[None]]) -> None:
    """Call a function with the JetStream context of nats.py."""

    async def run() -> None:
        options = {"user": v.way.account, "password": "p", "inbox_prefix": v.to}
        while True:
            async with await nats.connect(v.server.url, **options) as client:
                if v.server.is_on_worker(client.client_id, 1):
                    streams = client.jetstream(prefix=v.way.prefix, timeout=ANSWER_TIMEOUT)
                    return await asyncio.wait_for(use(streams), ANSWER_TIMEOUT)

    asyncio.run(run())


@feature
def key_value_bucket(v: Visit) -> None:
    name = v.name
    v.stream(name=f"KV_{name}", subjects=[f"$KV.{name}.>"], max_msgs_per_subject=5)
    # ``$KV.>`` does not cross into another domain, and nats.py does not add the prefix
    key = (f"{v.way.prefix}." if v.way.prefix.count(".") == 2 else "") + f"$KV.{name}.k"
    v.ask(key, b"1")
    assert b"10071" in v.ask(key, b"no", ["Nats-Expected-Last-Subject-Sequence: 0"]).payload

    async def use(streams: Any) -> None:
        bucket = await streams.key_value(name)
        assert (await bucket.get("k")).value == b"1"
        values = (entry.value async for entry in await bucket.watchall() if entry)
        assert await anext(values) == b"1"
        v.ask(key, b"2")
        assert await anext(values) == b"2"

    _with_library(v, use)


@feature
def object_store(v: Visit) -> None:
    name, content = v.name, _LARGE[0]
    v.stream(name=f"OBJ_{name}", subjects=[f"$O.{name}.>"], allow_rollup_hdrs=True)

    async def use(streams: Any) -> None:
        store = await streams.object_store(name)
        await store.put("file", content)
        assert (await store.get("file")).data == content

    _with_library(v, use)
