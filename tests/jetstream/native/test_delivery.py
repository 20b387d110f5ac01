"""Compiled and Python consumers deliver the same bytes."""

from __future__ import annotations

from typing import Any

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from pubsub.interfaces import IRouterBackend, RouterSettings
from pubsub.jetstream.consumers import push
from pubsub.jetstream.limits import ServerLimits
from pubsub.router.python.backend import PythonBackend
from tests.jetstream.native.client import Client
from tests.jetstream.world import World, file_store
from tests.support.disk import TestDisk
from tests.support.needs.router import native_backend

_SUBJECTS = ("S.a", "S.b", "S.c.d")
_POSTPONING = ("-NAK", "-NAK 7s", "+WPI")

#: steps with a number n: publish n messages; request n; acknowledge or postpone every nth received
#: one; delete a message; let time pass
_STEPS = st.lists(
    st.one_of(
        st.tuples(st.just("publish"), st.integers(1, 40)),
        st.tuples(st.just("pull"), st.integers(1, 30)),
        st.tuples(st.just("ack"), st.integers(1, 5)),
        st.tuples(st.sampled_from(_POSTPONING), st.integers(1, 3)),
        st.tuples(st.just("delete"), st.integers(1, 30)),
        st.tuples(st.just("wait"), st.integers(1, 40)),
    ),
    max_size=12,
)
_CONFIGS = st.fixed_dictionaries(
    {"ack_policy": st.sampled_from(("none", "all", "explicit"))},
    optional={
        "filter_subject": st.sampled_from(("S.a", "S.*", "S.c.>")),
        "filter_subjects": st.just(["S.a", "S.b"]),
        "deliver_policy": st.sampled_from(("last", "new", "last_per_subject")),
        "max_ack_pending": st.integers(1, 20),
        "max_deliver": st.just(3),
        "headers_only": st.booleans(),
        "storage": st.sampled_from(("file", "memory")),
        "js_ack_fc_v2": st.booleans(),
    },
)


def _start(backend: IRouterBackend, limits: ServerLimits | None = None) -> World:
    router = backend.create(RouterSettings(seed=1))
    return World(files=file_store, router=router, server_limits=limits)


def _publish(world: World, count: int) -> None:
    for number in range(count):
        headers = b"" if number % 3 else b"NATS/1.0\r\nA: b\r\n\r\n"
        subject = _SUBJECTS[number * number % 3].encode()
        world.client().publish(subject, b"%d" % number * (number % 50), b"", headers)
    world.advance()


def play(
    backend: IRouterBackend, config: dict[str, Any], steps: list[tuple[str, int]], pushes: bool
) -> tuple[list[bytes], Any]:
    """Return the output of two clients, and the consumer's description of itself."""
    config = dict(config)
    world = _start(backend, ServerLimits(js_ack_fc_v2=config.pop("js_ack_fc_v2", False)))
    world.stream(storage=config.pop("storage", "file"))
    clients = [Client(world, "a"), Client(world, "b")]
    for client in clients:
        client.subscribe(f"{client.name}.>")
    if "filter_subject" in config:
        config.pop("filter_subjects", None)
    if config["ack_policy"] == "none":
        config.pop("max_ack_pending", None)
    if config.get("deliver_policy") == "last_per_subject":
        if "filter_subjects" not in config:
            config.setdefault("filter_subject", "S.>")
        for number in range(90):
            world.client().publish(b"S.%d" % (number * number % 67), b"value")
        _publish(world, 9)
    world.consumer(**config, **({"deliver_subject": "a.x"} if pushes else {}))
    for number, (kind, value) in enumerate(steps):
        client = clients[number % 2]
        if kind == "publish":
            _publish(world, value)
        elif kind == "pull" and not pushes:
            expires = {"expires": value * 10**9} if value % 3 else {"no_wait": True}
            client.pull(f"{client.name}.{number}", batch=value, **expires)
        elif kind == "ack":
            for reply in client.replies()[::value]:
                client.publish(reply, b"-NAK" if value == 5 else b"", f"{client.name}.ack")
        elif kind in _POSTPONING:
            latest = {reply.split(".")[-4]: reply for reply in client.replies()}
            for reply in [*latest.values()][::-value]:
                client.publish(reply, kind.encode())
        elif kind == "delete":
            world.request("STREAM.MSG.DELETE.S", {"seq": value})
        elif kind == "wait":
            world.advance(value)
        world.advance()
    info = world.request("CONSUMER.INFO.S.c")
    world.close()
    return [client.output for client in clients], info


@pytest.mark.parametrize("payload", _POSTPONING)
@pytest.mark.parametrize("pushes", [True, False])
def test_redeliveries_are_the_same(pushes: bool, payload: str) -> None:
    """Messages with different numbers of deliveries, and so different waits, share their runs."""
    config = {"ack_policy": "explicit", "max_deliver": 4, "backoff": [5 * 10**9, 9 * 10**9]}
    steps = [("pull", 100), ("publish", 150)]
    for every in (3, 1, 2, 1):
        steps += [(payload, every), ("wait", 4), ("pull", 70), ("delete", 10 * every)]
    expected = play(PythonBackend(), config, steps, pushes)
    assert expected[1]["num_redelivered"] > 20
    assert play(native_backend(), config, steps, pushes) == expected


@pytest.mark.parametrize("pushes", [True, False])
def test_clients_get_the_same(pushes: bool) -> None:
    @given(_CONFIGS, _STEPS)
    @settings(deadline=None, max_examples=60)
    def agree(config: dict[str, Any], steps: list[tuple[str, int]]) -> None:
        expected = play(PythonBackend(), config, steps, pushes)
        assert play(native_backend(), config, steps, pushes) == expected

    agree()


@pytest.mark.parametrize("backend", ["python", "native"])
def test_flow_control_stops_after_the_window(backend: str, monkeypatch: pytest.MonkeyPatch) -> None:
    """The flow control request follows the message that exceeds half of the window."""
    monkeypatch.setattr(push, "_FIRST_WINDOW", 2000)
    world = _start(native_backend() if backend == "native" else PythonBackend())
    world.stream()
    for _ in range(100):
        world.client().publish(b"S.a", b"x" * 100)
    world.advance()
    client = Client(world)
    client.subscribe("a.x")
    world.consumer(
        deliver_subject="a.x", flow_control=True, idle_heartbeat=10**9, ack_policy="none"
    )
    world.advance()
    before, _, after = client.output.partition(b"FlowControl Request")
    assert (before.count(b"\r\nMSG"), after.count(b"\r\nMSG")) == (6, 7)


def test_a_large_pull_request_is_served_in_several_turns() -> None:
    world = _start(native_backend())
    world.stream()
    for _ in range(5000):
        world.client().publish(b"S.a", b"x")
    world.advance()
    world.consumer(max_ack_pending=5000)
    client = Client(world)
    client.subscribe("a.x")
    client.pull("a.x", batch=5000)
    world.router.flush()
    assert 0 < len(client.replies()) <= 2048
    world.advance()
    assert world.request("CONSUMER.INFO.S.c")["num_ack_pending"] == 5000


def test_a_consumer_at_the_end_reads_only_the_new_entries(monkeypatch: pytest.MonkeyPatch) -> None:
    world = _start(native_backend())
    world.stream()
    world.consumer()
    client = Client(world)
    client.subscribe("a.x")
    client.pull("a.x", batch=1000)
    sizes, read = [], TestDisk.read
    monkeypatch.setattr(TestDisk, "read", lambda *given: sizes.append(given[2]) or read(*given))
    _publish(world, 10)
    assert len(client.replies()) == 10
    assert len(sizes) == 1
    assert sizes[0] < 1000
