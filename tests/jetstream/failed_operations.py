"""Requests that change streams, and what clients see if they fail."""

from __future__ import annotations

from collections.abc import Callable
from functools import cache
from typing import Any

from pubsub.values.jetstream import NO_LIMITS, JetStreamLimits
from tests.jetstream.backups.copies import back_up
from tests.jetstream.world import World


def fill(client: Any, name: str = "S", **config: Any) -> None:
    client.stream(name, **config)
    client.consumer(stream=name)
    client.publish(f"{name}.a", b"old")


def seen(client: Any) -> dict[str, Any]:
    """What clients see of each stream."""
    found = {}
    for name in client.request("STREAM.NAMES")["streams"] or ():
        info, listed = (client.request(f"{api}.{name}") for api in ("STREAM.INFO", "CONSUMER.LIST"))
        assert "error" not in info
        seqs = range(1, info["state"]["last_seq"] + 1)
        got = [client.request(f"STREAM.MSG.GET.{name}", {"seq": seq}) for seq in seqs]
        found[name] = (
            info["config"],
            [each["message"]["data"] for each in got],
            [(each["config"], each["num_pending"]) for each in listed["consumers"]],
        )
    return found


@cache
def archive() -> bytes:
    world = World()
    fill(world, "N")
    return back_up(world, "N")[0]


def restore(client: Any, **config: Any) -> Any:
    body = {"config": {"name": "N", "subjects": ["N.>"], **config}, "state": {"messages": 1}}
    subject = client.request("STREAM.RESTORE.N", body)["deliver_subject"]
    (answer,) = client.send(subject, archive())
    return answer.json if answer.payload else client.publish(subject)


def put_consumer(client: Any, name: str) -> Any:
    config = {"durable_name": name, "ack_policy": "explicit", "max_deliver": 7}
    return client.request(f"CONSUMER.CREATE.S.{name}", {"stream_name": "S", "config": config})


def purge(world: World) -> Any:
    return world.request("ACCOUNT.PURGE.A", account="SYS")


def purge_waiting(world: World) -> Any:
    give(world, None)
    world.advance()
    answer = purge(world)
    give(world, NO_LIMITS)
    return answer


REQUESTS: dict[str, Callable[..., Any]] = {
    "create": lambda client, **more: client.request("STREAM.CREATE.N", {"name": "N", **more}),
    "update": lambda client, **more: client.request(
        "STREAM.UPDATE.S", {"name": "S", "subjects": ["S.>", "more"], **more}
    ),
    "restore": restore,
    "delete": lambda client, **_: client.request("STREAM.DELETE.S"),
    "create consumer": lambda client, **_: put_consumer(client, "new"),
    "update consumer": lambda client, **_: put_consumer(client, "c"),
    "delete consumer": lambda client, **_: client.request("CONSUMER.DELETE.S.c"),
    "purge account": purge,
    "purge account without JetStream": purge_waiting,
}


def give(world: World, limits: JetStreamLimits | None) -> None:
    world.limits = limits
    world.jetstream.account_changed("A")
