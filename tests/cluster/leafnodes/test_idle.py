"""An idle link to a hub costs few bytes."""

from __future__ import annotations

import socket

import pytest

from pubsub.transport.inprocess import PipeTransport
from tests.cluster.leafnodes.world import World


@pytest.mark.skipif(not hasattr(socket, "TCP_KEEPIDLE"), reason="needs TCP_KEEPIDLE")
@pytest.mark.parametrize(("option", "idle"), [("", 10), ('ping_interval: "5m"', 310)])
def test_ping_interval_delays_the_probes_of_tcp(
    world: World, monkeypatch: pytest.MonkeyPatch, option: str, idle: int
) -> None:
    with socket.socket() as handle:
        handle.setsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPIDLE, 10)
        monkeypatch.setattr(PipeTransport, "getHandle", lambda _: handle, raising=False)
        world.pair(hub=option)
        assert handle.getsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPIDLE) == idle
