"""The eight promises of JetStream, each as a function that raises ``Broken`` if it is not kept.

Each has the name of a fault that breaks it on purpose (:mod:`tests.crash.server`).
"""

from __future__ import annotations

import asyncio
import json
from collections.abc import Callable
from typing import Any, NamedTuple

from nats.aio.client import Client
from nats.js.api import ConsumerConfig
from nats.js.errors import APIError, NotFoundError

from tests.crash.lab import Broken, Lab, fetch_pending, read_all

__all__ = ["PROMISES", "Promise"]

MEGABYTE = 1 << 20


class Promise(NamedTuple):
    """One promise."""

    text: str
    check: Callable[[Lab], None]
    #: the fault that breaks it
    fault: str


def _expect(condition: object, text: str) -> None:
    if not condition:
        raise Broken(text)


def _acknowledged_is_on_disk(lab: Lab) -> None:
    results = lab.kill_at_work()
    found = lab.run(read_all)
    lost = [seq for seq, payload in results.acknowledged.items() if found.get(seq) != payload]
    _expect(not lost, f"{len(lost)} of {len(results.acknowledged)} acknowledged messages are lost")


def _delivered_is_on_disk(lab: Lab) -> None:
    results = lab.kill_at_work()
    found = lab.run(read_all)
    lost = [seq for seq, payload in results.delivered.items() if found.get(seq) != payload]
    _expect(not lost, f"{len(lost)} of {len(results.delivered)} delivered messages never were")


def _confirmed_is_not_undone(lab: Lab) -> None:
    results = lab.kill_at_work()

    async def last_delivered(client: Client) -> int:
        try:
            found = await client.jetstream().consumer_info("S", "C")
        except NotFoundError:
            return 0
        return found.delivered.stream_seq if found.delivered else 0

    last = lab.run(last_delivered)
    again = {seq for seq in results.confirmed if seq > last}
    if last:
        again |= lab.run(fetch_pending) & results.confirmed
    _expect(not again, f"{len(again)} of {len(results.confirmed)} confirmed messages came again")


async def _fill(client: Client, name: str, count: int) -> None:
    stream = client.jetstream()
    await stream.add_stream(name=name, subjects=[f"{name}.>"])
    payloads = (f"{name} message {number + 1};".encode() for number in range(count))
    for payload in payloads:
        await stream.publish(f"{name}.a", payload)


def _damage_is_neither_spread_nor_hidden(lab: Lab) -> None:
    """Change one byte on the disk."""
    count = 40 * lab.scale
    for name in ("S", "T"):
        lab.run(lambda client, name=name: _fill(client, name, count))
    before = {name: lab.run(lambda client, name=name: read_all(client, name)) for name in "ST"}
    lab.server.stop()
    damaged = lab.chance.randint(2, count - 1)
    (log,) = lab.streams()[0].glob("*.log")
    data = bytearray(log.read_bytes())
    data[data.index(b"S message %d;" % damaged)] ^= 1
    log.write_bytes(data)
    for _ in range(2):
        found = lab.run(read_all)
        expected = {seq: payload for seq, payload in before["S"].items() if seq != damaged}
        _expect(
            found == expected, f"message {damaged} was damaged: others have changed, or it came"
        )
        lost = lab.run(_lost)
        _expect(lost == [damaged], f"message {damaged} is damaged, and {lost} are reported")
        _expect(
            lab.run(lambda client: read_all(client, "T")) == before["T"], "another stream changed"
        )
        before["S"][lab.run(lambda client: _publish(client, "S.a", b"later"))] = b"later"
        lab.server.kill()


async def _lost(client: Client) -> Any:
    answer = await client.request("$JS.API.STREAM.INFO.S", b"")
    return json.loads(answer.data)["state"].get("lost", {}).get("msgs")


async def _publish(client: Client, subject: str, payload: bytes) -> int:
    ack = await client.jetstream().publish(subject, payload)
    return int(ack.seq)


def _only_a_delete_removes(lab: Lab) -> None:
    """Create a stream again under its old name, and remove the start of the log of another one."""
    lab.run(lambda client: _fill(client, "OLD", 10))
    lab.run(lambda client: _fill(client, "T", 10))

    async def make_again(client: Client) -> None:
        await client.jetstream().delete_stream("OLD")
        await _fill(client, "OLD", 3)

    lab.run(make_again)
    lab.server.kill()
    (damaged,) = (path for path in lab.streams() if path.name.startswith("T."))
    (log,) = damaged.glob("*.log")
    remains = b"no header" + log.read_bytes()[-200:-100]
    log.write_bytes(remains)
    found = lab.run(lambda client: read_all(client, "OLD"))
    _expect(len(found) == 3, f"the new stream has {len(found)} messages, not 3")
    kept = [path.read_bytes() for path in lab.disk.rglob("*.log")]
    _expect(remains in kept, "what has no stream was removed")


def _full_disk_refuses_and_resumes(lab: Lab) -> None:
    lab.run(lambda client: _fill(client, "S", 20))
    refused = lab.disk / "full"

    async def publish_some(client: Client) -> dict[int, bytes]:
        found = {}
        for number in range(20):
            payload = b"%d when full" % number
            try:
                found[await _publish(client, "S.b", payload)] = payload
            except APIError as error:
                _expect(error.err_code in (10023, 10077), f"the error is {error}")
        return found

    async def add_consumer(client: Client) -> str:
        try:
            await client.jetstream().add_consumer("S", ConsumerConfig(durable_name="new"))
        except APIError as error:
            return str(error.err_code)
        return "made"

    async def read_some(client: Client) -> int:
        stream = client.jetstream()
        return len([await stream.get_msg("S", seq) for seq in range(1, 21)])

    refused.touch()
    acknowledged = lab.run(publish_some)
    _expect(lab.run(read_some) == 20, "a full disk cannot be read")
    _expect(lab.run(add_consumer) == "10023", "a full disk takes a new consumer")
    refused.unlink()
    # The removal of the refused consumer may still be in flight, and fail the next commit with it.
    is_made = "made" in (lab.run(add_consumer) for _ in range(2))
    _expect(is_made, "no new consumer when there is room again")
    payload = b"there is room again"
    acknowledged[lab.run(lambda client: _publish(client, "S.b", payload))] = payload
    lab.server.kill()
    found = lab.run(read_all)
    _expect(len(found) == 20 + len(acknowledged), f"{len(found)} messages are left")
    _expect(acknowledged.items() <= found.items(), "acknowledged messages are lost")

    async def consumers(client: Client) -> list[str]:
        return [each.name for each in await client.jetstream().consumers_info("S")]

    _expect("new" in lab.run(consumers), "a new consumer is lost")


def _recovery_ends_and_repeats_itself(lab: Lab) -> None:
    """Kill the server repeatedly while it starts."""
    lab.kill_at_work()
    lab.run(read_all)
    lab.server.kill()
    first = lab.run(read_all), lab.run(fetch_pending)
    for _ in range(2 * lab.scale):
        lab.server.kill()
        lab.server.kill_at_start(lab.chance.uniform(0.0, 0.2))
    second = lab.run(read_all), lab.run(fetch_pending)
    _expect(first == second, "two recoveries have found different things")


def _memory_is_bounded(lab: Lab) -> None:
    """Create unacknowledged messages, waiting pulls, and short-lived consumers."""

    async def use(client: Client) -> None:
        stream = client.jetstream()
        pulls = await stream.pull_subscribe("", "never", stream="S")
        publishing = [stream.publish(f"S.{number}", b"") for number in range(2000 * lab.scale)]
        await asyncio.gather(*publishing)
        await pulls.fetch(1000)
        waiting = json.dumps({"batch": 1, "expires": 60_000_000_000}).encode()
        for _ in range(10_000):
            await client.publish("$JS.API.CONSUMER.MSG.NEXT.S.never", waiting, reply="nobody")
        for number in range(100 * lab.scale):
            config = ConsumerConfig(durable_name=f"C{number}")
            await stream.add_consumer("S", config)
            await stream.delete_consumer("S", f"C{number}")

    lab.run(lambda client: _fill(client, "S", 1))
    before = lab.memory()
    lab.run(use)
    grown = lab.memory() - before
    limit = (10 + 2 * lab.scale) * MEGABYTE
    _expect(grown < limit, f"{grown // MEGABYTE} MB more memory, {limit // MEGABYTE} are allowed")


PROMISES = {
    1: Promise(
        "An acknowledged message is on disk", _acknowledged_is_on_disk, "acknowledges early"
    ),
    2: Promise("What is not on disk is not delivered", _delivered_is_on_disk, "acknowledges early"),
    3: Promise("A confirmed acknowledgement stays", _confirmed_is_not_undone, "acknowledges early"),
    4: Promise(
        "Damage is neither spread nor hidden",
        _damage_is_neither_spread_nor_hidden,
        "trusts all bytes",
    ),
    5: Promise("Only a delete removes data", _only_a_delete_removes, "removes what is unknown"),
    6: Promise(
        "A full disk refuses, and resumes", _full_disk_refuses_and_resumes, "ignores full disks"
    ),
    7: Promise(
        "Recovery ends, and repeats itself",
        _recovery_ends_and_repeats_itself,
        "loses one at each start",
    ),
    8: Promise("Memory is bounded", _memory_is_bounded, "remembers everything"),
}
