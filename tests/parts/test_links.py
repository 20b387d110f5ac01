"""Routes, gateways and leaf nodes as one server part."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest
import pytest_twisted
from twisted.internet import reactor
from twisted.logger import LogEvent, formatEvent, globalLogPublisher

from pubsub.config.build import configure
from pubsub.errors import ClosedState, ListenError
from pubsub.monitor.varz import varz
from pubsub.server import PubSubServer
from tests.auth.jwt.world import World
from tests.support.certs import Authority

EVERYTHING = """
    listen: "127.0.0.1:-1"
    cluster { name: C, listen: "127.0.0.1:-1" }
    gateway { name: C, listen: "127.0.0.1:-1" }
    leafnodes { listen: "127.0.0.1:%d" }
"""
CLUSTER = """
    listen: "127.0.0.1:-1"
    accounts { A {} }
    cluster { name: C, listen: "127.0.0.1:-1" }
"""
SYSTEM = "accounts { SYS {} }, system_account: SYS"


def server(leaf_port: int = -1) -> PubSubServer:
    """Create a server with all kinds of links."""
    text = EVERYTHING % leaf_port + SYSTEM
    return PubSubServer(configure(text=text, path="f").options, reactor)


@pytest_twisted.inlineCallbacks
def test_all_ports_open_and_close_with_the_server() -> Any:
    one = server()
    yield one.open()
    assert one.cluster.port
    assert one.gateways.port
    assert one.leafs.port
    # in lame duck mode, no new link is accepted
    one._clients.send_lame_duck_info()
    yield one.close()


@pytest_twisted.inlineCallbacks
def test_if_one_port_is_in_use_all_are_closed() -> Any:
    """The server does not start."""
    one = server()
    yield one.open()
    two = server(one.leafs.port)
    with pytest.raises(ListenError):
        yield two.open()
    yield one.close()


@pytest_twisted.inlineCallbacks
def test_reload_may_rename_the_cluster() -> Any:
    """Clients are notified, and links to hubs are made again."""
    one = PubSubServer(configure(text=CLUSTER, path="f").options, reactor)
    yield one.open()
    ends: list[ClosedState] = []
    hub = SimpleNamespace(remote=object(), link=None, close=ends.append)
    leaf = SimpleNamespace(remote=None, link=None, close=ends.append)
    linked, one.leafs.linked = one.leafs.linked, lambda: [hub, leaf]
    renamed = replace(one.options.cluster, name="D", pool_size=5, accounts=("A",))
    options = replace(one.options, cluster=renamed)
    one._read_options = lambda: options
    one.reload()
    assert (one.info.cluster, varz(one)["cluster"]["name"]) == ("D", "D")
    assert ends == [ClosedState.CLUSTER_NAME_CONFLICT]
    assert (one.cluster.members.pool_size, "A" in one.cluster.members.dedicated) == (5, True)
    one.leafs.linked = linked
    yield one.close()


@pytest_twisted.inlineCallbacks
def test_resolver_subscriptions_are_announced_to_other_servers(tmp_path: Path) -> Any:
    """The resolver subscribes while the server is constructed."""
    world = World()
    operator = (
        f"operator: {world.operator_jwt()}\n"
        f'resolver {{ type: full, dir: "{tmp_path}" }}\n'
        f"resolver_preload {{ {world.system.public_key}: {world.account_jwt(world.system)} }}\n"
    )
    text = operator + EVERYTHING % -1
    one = PubSubServer(configure(text=text, path="f").options, reactor)
    lookup = b"$SYS.REQ.ACCOUNT.*.CLAIMS.LOOKUP"
    system = world.system.public_key
    interest, table = one.cluster.context.interest, one.gateways.table
    for view in (one.cluster.members.propagation, table.propagation):
        assert lookup in [each.subject for each, _ in interest.of(system, view)]
    assert table.context.interest is one.leafs.context.local_interest is interest
    yield one.open()
    yield one.close()


@pytest_twisted.inlineCallbacks
def test_expired_certificates_of_each_block_are_warned_of(tmp_path: Path) -> Any:
    """At the start, and again at each reload."""
    expired = Authority(tmp_path).expired()
    tls = f', tls {{ cert_file: "{expired.cert_file}", key_file: "{expired.key_file}" }} }}'
    options = configure(text=(EVERYTHING % -1).replace("}", tls) + SYSTEM, path="f").options
    one = PubSubServer(options, reactor, read_options=lambda: options)
    events: list[LogEvent] = []
    globalLogPublisher.addObserver(events.append)
    try:
        for step in (one.open, one.reload):
            events.clear()
            yield step()
            warned = {str(event["block"]) for event in events if "expired on" in formatEvent(event)}
            assert warned == {"cluster", "gateway", "leafnodes"}
    finally:
        globalLogPublisher.removeObserver(events.append)
    yield one.close()
