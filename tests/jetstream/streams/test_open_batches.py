"""How long the batches of clients stay open, and what counts for the limits."""

from __future__ import annotations

import pytest

from tests.jetstream.world import World


def send(world: World, kind: str, number: int, name: str = "b") -> None:
    """Publish one message of an atomic or a fast batch."""
    lines = f"Nats-Batch-Id: {name}\r\nNats-Batch-Sequence: {number}\r\n"
    headers, reply = f"NATS/1.0\r\n{lines}\r\n".encode(), b""
    if kind == "fast":
        headers, reply = b"", f"reply.{name}.100.ok.{number}.{int(number > 1)}.$FI".encode()
    world.client().publish(b"S.a", b"x", reply, headers)
    world.advance()


@pytest.mark.parametrize("kind", ["atomic", "fast"])
def test_a_batch_ends_when_its_client_is_silent(world: World, kind: str) -> None:
    world.stream(allow_atomic=True, allow_batched=True)
    totals = world.jetstream.usage.open_batches
    for number in range(1, 4):
        send(world, kind, number)
        world.advance(9)
        assert getattr(totals, kind) == 1
    world.advance(1.1)
    assert (totals.atomic, totals.fast, totals.size) == (0, 0, 0)


@pytest.mark.parametrize("kind", ["atomic", "fast"])
def test_a_clock_that_is_set_back_keeps_no_batch(
    world: World, kind: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    world.stream(allow_atomic=True, allow_batched=True)
    send(world, kind, 1)
    now, hour = world.now, 3600 * 10**9
    monkeypatch.setattr(world.jetstream.accounts["A"], "now", lambda: now() - hour)
    world.advance(10)
    world.advance(10)
    assert getattr(world.jetstream.usage.open_batches, kind) == 0


def test_each_batch_has_its_own_timeout(world: World) -> None:
    world.stream(allow_atomic=True)
    totals, counts = world.jetstream.usage.open_batches, []
    for name in "abc":
        send(world, "atomic", 1, name)
        world.advance(3)
    for _ in range(4):
        counts.append(totals.atomic)
        world.advance(3)
    assert counts == [3, 2, 1, 0]
