"""In the system account, only servers of clusters publish and receive below ``$NRG.``."""

from __future__ import annotations

from typing import Any

import pytest

from pubsub.interfaces import ILink, PeerKind, ServiceRoute, ShadowSubscription
from tests.router.importing import Prefix
from tests.router.recording import World
from tests.router.serving import add_interest, gateway, leaf, route, use

PATTERNS = [b">", b"*.a", b"*.>", b"$NRG.>", b"$NRG.*", b"$NRG.a"]


@pytest.fixture
def server(world: World) -> ILink:
    """The server's own client, which receives all below both tokens."""
    link = world.attach("server", kind=PeerKind.INTERNAL, account="$SYS")
    assert link.subscribe(b"$NRG.>", b"", b"1")
    assert link.subscribe(b"$OWN.>", b"", b"2")
    return link


def received(world: World) -> list[bytes]:
    return [call[3] for call in world.calls() if call[:2] == ("server", "message_received")]


class Everything:
    """Imports all subjects of the system account."""

    def shadows(self, subject: bytes) -> list[ShadowSubscription]:
        return [ShadowSubscription("$SYS", subject, None)]


@pytest.mark.parametrize("pattern", PATTERNS)
@pytest.mark.parametrize("queue", [b"", b"q"])
def test_clients_importers_and_leaf_nodes_receive_nothing(
    world: World, server: ILink, pattern: bytes, queue: bytes
) -> None:
    imports: Any = Everything()
    world.router.set_stream_imports("A", imports)
    world.router.set_service_imports("$SYS", [ServiceRoute(b">", "B")])
    for name, account in (("admin", "$SYS"), ("importer", "A"), ("service", "B")):
        world.attach(name, account=account)
    link = leaf(world, "leaf", "$SYS")
    for token in (b"$OWN", b"$NRG"):
        subject = pattern.replace(b"$NRG", token)
        for name in ("admin", "importer", "service"):
            world.feed(name, b"SUB %b %b %b\r\n" % (subject, queue and name.encode(), token))
        add_interest(link, subject, queue, account="$SYS")
        for _ in range(3):
            # the last results come from the cache
            server.publish(token + b".a", b"", b"", b"secret")
        outputs = [world.output(name) for name in ("admin", "importer", "service", "leaf")]
        assert [b"secret" in output for output in outputs] == [token == b"$OWN"] * 4
        assert received(world) == [token + b".a"] * 3


@pytest.mark.parametrize("pattern", PATTERNS)
def test_other_servers_receive_it_only_if_they_have_named_the_first_token(
    world: World, server: ILink, pattern: bytes
) -> None:
    links = route(world, "route"), gateway(world, "gateway")
    use(world, "gateway")
    for link in links:
        add_interest(link, pattern, account="$SYS")
    server.publish(b"$NRG.a", b"", b"", b"frame")
    for name in ("route", "gateway"):
        assert (b"frame" in world.output(name)) == pattern.startswith(b"$NRG.")


def test_a_client_of_the_system_account_cannot_publish_or_ask_for_an_answer_there(
    world: World, server: ILink
) -> None:
    world.attach("admin", account="$SYS")
    for _ in range(3):
        assert b"Violation for Publish to" in world.feed("admin", b"PUB $NRG.a 0\r\n\r\n")
        assert b"with Reply of" in world.feed("admin", b"PUB $OWN.a $NRG.a 0\r\n\r\n")
    world.router.set_mapper("$SYS", Prefix(b"$NRG."))
    assert b"Violation for Publish to" in world.feed("admin", b"PUB a 0\r\n\r\n")
    assert received(world) == []


def test_a_leaf_node_cannot_either_but_a_route_can(world: World, server: ILink) -> None:
    leaf(world, "leaf", "$SYS")
    route(world, "route")
    for fields in (b"$NRG.a", b"$OWN.a $NRG.a", b"$OWN.a _GR_.OURCLU.OURSRV.$NRG.a", b"$OWN.b"):
        world.feed("leaf", b"LMSG %b 0\r\n\r\n" % fields)
    world.router.set_mapper("$SYS", Prefix(b"$NRG."))
    world.feed("leaf", b"LMSG a 0\r\n\r\n")
    world.feed("route", b"RMSG $SYS $NRG.b 0\r\n\r\n")
    assert received(world) == [b"$OWN.b", b"$NRG.b"]


@pytest.mark.parametrize("token", [b"$NRG.", b"$OWN."])
def test_no_imported_service_leads_there(world: World, server: ILink, token: bytes) -> None:
    world.router.set_service_imports("A", [ServiceRoute(b"a", "$SYS", Prefix(token))])
    world.attach("importer", account="A")
    world.feed("importer", b"PUB a 0\r\n\r\n")
    assert received(world) == ([b"$OWN.a"] if token == b"$OWN." else [])
