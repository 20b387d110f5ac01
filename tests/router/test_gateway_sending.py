"""Messages sent to other clusters: interest, order, and exact frames."""

from __future__ import annotations

from typing import Any

import pytest

from pubsub.interfaces import LinkOptions, PeerKind, RouterSettings, ServerPeer, ServiceRoute
from tests.router.recording import QUIET, World
from tests.router.serving import Subscriptions, add_interest, gateway, leaf, route, use
from tests.support.turns import Turns


@pytest.fixture
def between(world: World) -> World:
    """A client ``a``, and two other clusters: ``g`` is nearer than ``h``."""
    world.attach("a")
    gateway(world, "h")
    gateway(world, "g")
    use(world, "g", "h")
    return world


def publish(world: World, data: bytes) -> dict[str, bytes]:
    """Feed ``data`` from ``a``; return the output to the other peers."""
    world.feed("a", data)
    return {name: out for name in world.peers if (out := world.output(name))}


# --- interest ---------------------------------------------------------------------------


def test_message_is_sent_if_there_is_interest(between: World) -> None:
    add_interest(between.peers["g"].link, b"x.*")
    assert publish(between, b"PUB x.y 2\r\nhi\r\nPUB z 0\r\n\r\n") == {
        "g": b"RMSG $G x.y 2\r\nhi\r\n"
    }


def test_message_is_sent_once_for_several_matches(between: World) -> None:
    link = between.peers["g"].link
    for subject in (b"x", b"*", b">"):
        add_interest(link, subject)
    assert publish(between, b"PUB x r 0\r\n\r\n") == {"g": b"RMSG $G x r 0\r\n\r\n"}


def test_removed_interest_ends_the_messages(between: World) -> None:
    link = between.peers["g"].link
    add_interest(link, b"x")
    add_interest(link, b"*")
    link.remove_interest("$G", b"x", b"", b"")
    assert publish(between, b"PUB x 0\r\n\r\n") == {"g": b"RMSG $G x 0\r\n\r\n"}
    link.remove_interest("$G", b"*", b"", b"")
    link.remove_interest("$G", b"never", b"", b"")
    assert publish(between, b"PUB x 0\r\n\r\n") == {}


def test_accounts_are_separate(between: World) -> None:
    add_interest(between.peers["g"].link, b"x", account="A")
    assert publish(between, b"PUB x 0\r\n\r\n") == {}
    between.router.publish("A", b"x", b"", b"", b"hi")
    assert between.output("g") == b"RMSG A x 2\r\nhi\r\n"


def test_unused_gateway_gets_nothing(between: World) -> None:
    add_interest(gateway(between, "inbound"), b"x")
    add_interest(between.peers["h"].link, b"x")
    use(between, "g")
    assert publish(between, b"PUB x 0\r\n\r\n") == {}
    use(between, "g", "h")
    assert publish(between, b"PUB x 0\r\n\r\n") == {"h": b"RMSG $G x 0\r\n\r\n"}


def test_closed_gateway_gets_nothing(between: World) -> None:
    add_interest(between.peers["g"].link, b"x")
    assert publish(between, b"PUB x 0\r\n\r\n") == {"g": b"RMSG $G x 0\r\n\r\n"}
    between.peers["g"].link.close()
    assert publish(between, b"PUB x 0\r\n\r\n") == {}


def test_interest_in_an_invalid_subject_is_refused(between: World) -> None:
    assert not between.peers["g"].link.add_interest("$G", b"a..b", b"", 1, b"")


def test_subscription_listeners_are_called(between: World) -> None:
    listener = Subscriptions()
    between.router.add_subscription_listener(listener)
    link = between.peers["g"].link
    add_interest(link, b"x")
    add_interest(link, b"x")
    add_interest(link, b"x", b"q", 3)
    add_interest(link, b"x", b"q", 1)
    link.remove_interest("$G", b"x", b"", b"")
    link.remove_interest("$G", b"x", b"q", b"")
    cid = link.cid
    assert listener.new_changes() == [
        (cid, "$G", b"x", b"", 1, b""),
        (cid, "$G", b"x", b"q", 3, b""),
        (cid, "$G", b"x", b"q", -2, b""),
        (cid, "$G", b"x", b"", -1, b""),
        (cid, "$G", b"x", b"q", -1, b""),
    ]


def test_interest_of_other_clusters_is_not_counted_here(between: World) -> None:
    link, router = between.peers["g"].link, between.router
    before = dict(router.stats())
    add_interest(link, b"x")
    add_interest(link, b"x", b"q")
    assert dict(router.stats()) == before
    assert router.subscription_count("$G") == 0
    assert list(router.matching("$G", b"x")) == []
    assert list(router.subscriptions()) == []
    assert [(row.subject, row.queue) for row in link.subscriptions()] == [(b"x", b""), (b"x", b"q")]
    assert link.counters().subscriptions == 2
    link.close()
    assert link.counters().subscriptions == 0


# --- presumed interest ------------------------------------------------------------------


class Presumed:
    """Presumes interest in subjects that begin with ``x``, and counts its calls."""

    def __init__(self) -> None:
        self.calls: list[tuple[str, bytes]] = []

    def __call__(self, account: str, subject: bytes) -> bool:
        self.calls.append((account, subject))
        return subject.startswith(b"x")


def test_presumed_interest_is_sent_to(between: World) -> None:
    presumed = Presumed()
    between.peers["g"].link.peer = ServerPeer(presumed=presumed)
    assert publish(between, 3 * b"PUB x 0\r\n\r\nPUB y 0\r\n\r\n") == {
        "g": 3 * b"RMSG $G x 0\r\n\r\n"
    }
    assert presumed.calls == [("$G", b"x"), ("$G", b"y")]


def test_presumed_interest_is_not_checked_if_there_is_known_interest(between: World) -> None:
    presumed = Presumed()
    link = between.peers["g"].link
    link.peer = ServerPeer(presumed=presumed)
    add_interest(link, b"y")
    assert publish(between, b"PUB y 0\r\n\r\n") == {"g": b"RMSG $G y 0\r\n\r\n"}
    assert presumed.calls == []


def test_queue_groups_are_named_besides_presumed_interest(between: World) -> None:
    link = between.peers["g"].link
    link.peer = ServerPeer(presumed=Presumed())
    add_interest(link, b"*", b"q")
    assert publish(between, b"PUB x 0\r\n\r\nPUB y 0\r\n\r\n") == {
        "g": b"RMSG $G x | q 0\r\n\r\nRMSG $G y | q 0\r\n\r\n"
    }


def test_changed_peer_is_checked_again(between: World) -> None:
    first, second = Presumed(), Presumed()
    link = between.peers["g"].link
    link.peer = ServerPeer(presumed=first)
    publish(between, b"PUB x 0\r\n\r\n")
    link.peer = ServerPeer(presumed=second)
    publish(between, b"PUB x 0\r\n\r\n")
    assert first.calls == second.calls == [("$G", b"x")]
    link.peer = ServerPeer()
    assert publish(between, b"PUB x 0\r\n\r\n") == {}


def test_without_a_cache_presumed_interest_is_checked_for_each_message(between: World) -> None:
    presumed = Presumed()
    between.router.settings = RouterSettings(cache=False)
    between.peers["g"].link.peer = ServerPeer(presumed=presumed)
    assert publish(between, 2 * b"PUB x 0\r\n\r\n") == {"g": 2 * b"RMSG $G x 0\r\n\r\n"}
    assert len(presumed.calls) == 2


# --- frames -----------------------------------------------------------------------------

HPUB = b"HPUB x 12 14\r\nNATS/1.0\r\n\r\nhi\r\n"


@pytest.mark.parametrize(
    ("queues", "data", "frame"),
    [
        ((), b"PUB x 2\r\nhi\r\n", b"RMSG $G x 2\r\nhi\r\n"),
        ((), b"PUB x r 02\r\nhi\r\n", b"RMSG $G x r 02\r\nhi\r\n"),
        ((b"q",), b"PUB x r 2\r\nhi\r\n", b"RMSG $G x + r q 2\r\nhi\r\n"),
        ((b"q", b"p"), b"PUB x 2\r\nhi\r\n", b"RMSG $G x | q p 2\r\nhi\r\n"),
        ((), HPUB, b"HMSG $G x 12 14\r\nNATS/1.0\r\n\r\nhi\r\n"),
        (
            (b"q",),
            b"HPUB x r 12 14\r\nNATS/1.0\r\n\r\nhi\r\n",
            b"HMSG $G x + r q 12 14\r\nNATS/1.0\r\n\r\nhi\r\n",
        ),
    ],
)
def test_exact_frames(between: World, queues: tuple[bytes, ...], data: bytes, frame: bytes) -> None:
    link = between.peers["g"].link
    if not queues:
        add_interest(link, b"x")
    for queue in queues:
        add_interest(link, b"x", queue)
    assert publish(between, data) == {"g": frame}


def test_headers_are_stripped_for_servers_without_headers(between: World) -> None:
    for name, known in (("g", False), ("h", True)):
        link = between.peers[name].link
        link.peer = ServerPeer(headers=known)
        add_interest(link, b"x")
    assert publish(between, HPUB) == {
        "g": b"RMSG $G x 2\r\nhi\r\n",
        "h": b"HMSG $G x 12 14\r\nNATS/1.0\r\n\r\nhi\r\n",
    }
    assert between.peers["g"].link.counters().out_bytes == 2
    assert between.peers["h"].link.counters().out_bytes == 14


def test_messages_are_counted_and_traced(between: World) -> None:
    link = between.peers["g"].link
    add_interest(link, b"x")
    link.trace = True
    assert publish(between, b"PUB x 2\r\nhi\r\n") == {"g": b"RMSG $G x 2\r\nhi\r\n"}
    assert link.counters()[:4] == (0, 0, 1, 2)
    assert between.router.account_counters("$G") == (1, 2, 0, 0)
    assert between.calls() == [
        ("g", "traced", "out", "RMSG", b"$G x 2"),
        ("g", "traced", "out", "MSG_PAYLOAD", b"hi"),
    ]


def test_gateway_that_does_not_read_is_a_slow_consumer(between: World) -> None:
    between.router.settings = RouterSettings(max_pending=8)
    link = between.peers["g"].link
    add_interest(link, b"x")
    link.pause_output()
    between.feed("a", 2 * b"PUB x 2\r\nhi\r\n")
    assert [type(fault).__name__ for fault in between.peers["g"].faults] == ["SlowConsumer"]


# --- other receivers --------------------------------------------------------------------


def test_message_reaches_clients_servers_and_clusters(between: World) -> None:
    add_interest(between.peers["g"].link, b"x")
    add_interest(between.peers["h"].link, b"x")
    add_interest(route(between, "r"), b"x")
    add_interest(leaf(between, "l"), b"x")
    assert publish(between, b"SUB x 1\r\nPUB x 2\r\nhi\r\n") == {
        "a": b"MSG x 1 2\r\nhi\r\n",
        "g": b"RMSG $G x 2\r\nhi\r\n",
        "h": b"RMSG $G x 2\r\nhi\r\n",
        "r": b"RMSG $G x 2\r\nhi\r\n",
        "l": b"LMSG x 2\r\nhi\r\n",
    }


def test_local_links_come_first_then_this_cluster_then_others(between: World) -> None:
    for name in "hg":
        link = between.peers[name].link
        add_interest(link, b"x")
        link.trace = True
    add_interest(route(between, "r"), b"x")
    between.peers["r"].link.trace = True
    between.attach("i", kind=PeerKind.INTERNAL).subscribe(b"x", b"", b"1")
    publish(between, b"PUB x 0\r\n\r\n")
    assert [call[0] for call in between.calls()] == ["i", "r", "g", "h"]


def test_messages_of_the_server_itself_are_sent(between: World) -> None:
    add_interest(between.peers["g"].link, b"x")
    assert between.router.publish("$G", b"x", b"r", b"NATS/1.0\r\n\r\n", b"hi") == 1
    internal = between.attach("i", kind=PeerKind.INTERNAL)
    assert internal.publish(b"x", b"", b"", b"") == 1
    assert between.output("g") == (
        b"HMSG $G x r 12 14\r\nNATS/1.0\r\n\r\nhi\r\nRMSG $G x 0\r\n\r\n"
    )


@pytest.mark.parametrize("kind", [PeerKind.ROUTE, PeerKind.GATEWAY])
def test_forwarded_messages_are_not_sent(between: World, kind: PeerKind) -> None:
    between.attach("s", kind=kind)
    add_interest(between.peers["g"].link, b"x")
    add_interest(between.peers["g"].link, b"x", b"q")
    between.feed("s", b"RMSG $G x 2\r\nhi\r\nRMSG $G x | q 2\r\nhi\r\n")
    assert between.output("g") == b""


@pytest.mark.parametrize("spoke", [True, False])
def test_messages_of_leaf_nodes_and_hubs_are_sent(between: World, spoke: bool) -> None:
    leaf(between, "l", spoke=spoke)
    add_interest(between.peers["g"].link, b"x")
    between.feed("l", b"LMSG x r 2\r\nhi\r\n")
    assert between.output("g") == b"RMSG $G x r 2\r\nhi\r\n"


def test_interest_in_another_cluster_counts_as_a_responder(between: World) -> None:
    """No status 503 follows, although no link of this cluster received the message."""
    link = between.peers["g"].link
    add_interest(link, b"x")
    add_interest(link, b"y", b"q")
    out = publish(between, b"SUB r 1\r\nPUB x r 0\r\n\r\nPUB y r 0\r\n\r\nPUB z r 0\r\n\r\n")
    assert out["a"] == b"HMSG r 1 33 33\r\nNATS/1.0 503\r\nNats-Subject: z\r\n\r\n\r\n"


# --- queue groups -----------------------------------------------------------------------


def test_queue_group_is_served_by_the_nearest_cluster(between: World) -> None:
    for name in "hg":
        add_interest(between.peers[name].link, b"x", b"q")
    assert publish(between, b"PUB x 0\r\n\r\n") == {"g": b"RMSG $G x | q 0\r\n\r\n"}
    use(between, "h", "g")
    assert publish(between, b"PUB x 0\r\n\r\n") == {"h": b"RMSG $G x | q 0\r\n\r\n"}


def test_each_queue_group_is_served_once(between: World) -> None:
    near, far = between.peers["g"].link, between.peers["h"].link
    add_interest(near, b"x", b"p")
    add_interest(far, b"x", b"q")
    add_interest(far, b"x", b"p")
    add_interest(far, b">")
    assert publish(between, b"PUB x 0\r\n\r\n") == {
        "g": b"RMSG $G x | p 0\r\n\r\n",
        "h": b"RMSG $G x | q 0\r\n\r\n",
    }


def test_queue_groups_are_listed_once_in_the_order_of_interest(between: World) -> None:
    link = between.peers["g"].link
    for subject, queue in ((b"*", b"q"), (b"x", b"p"), (b"x", b"q"), (b">", b"o")):
        add_interest(link, subject, queue)
    assert publish(between, b"PUB x 0\r\n\r\n") == {"g": b"RMSG $G x | q p o 0\r\n\r\n"}


def serve_locally(world: World) -> None:
    """Add a member of ``q`` at this server."""
    world.feed("a", b"SUB x q 1\r\n")


def serve_by_route(world: World) -> None:
    """Add a member at another server of this cluster."""
    add_interest(route(world, "r"), b"x", b"q")


def serve_by_leaf(world: World) -> None:
    """Add a member at a leaf node."""
    add_interest(leaf(world, "l"), b"x", b"q")


@pytest.mark.parametrize("serve", [serve_locally, serve_by_route, serve_by_leaf])
def test_queue_group_served_in_this_cluster_is_left_out(between: World, serve: Any) -> None:
    serve(between)
    link = between.peers["g"].link
    add_interest(link, b"x", b"q")
    assert "g" not in publish(between, b"PUB x 0\r\n\r\n")
    add_interest(link, b"x", b"p")
    assert publish(between, b"PUB x 0\r\n\r\n")["g"] == b"RMSG $G x | p 0\r\n\r\n"
    add_interest(link, b"x")
    link.remove_interest("$G", b"x", b"p", b"")
    assert publish(between, b"PUB x 0\r\n\r\n")["g"] == b"RMSG $G x 0\r\n\r\n"


def test_queue_group_without_an_able_member_here_is_served_by_another_cluster(
    between: World,
) -> None:
    add_interest(between.peers["g"].link, b"x", b"q")
    refusing = between.attach("refusing", LinkOptions(verbose=False, echo=False))
    between.feed("refusing", b"SUB x q 1\r\nPUB x 0\r\n\r\n")
    assert between.output("g") == b"RMSG $G x | q 0\r\n\r\n"
    refusing.set_permissions(None, None, lambda subject, queue: False)
    assert publish(between, b"PUB x 0\r\n\r\n") == {"g": b"RMSG $G x | q 0\r\n\r\n"}


def test_leaf_node_message_names_the_groups_to_serve(between: World) -> None:
    leaf(between, "l")
    link = between.peers["g"].link
    for queue in (b"o", b"p", b"q"):
        add_interest(link, b"x", queue)
    between.feed("a", b"SUB x p 1\r\n")
    between.feed("l", b"LMSG x 0\r\n\r\nLMSG x | p q n 0\r\n\r\nLMSG x + r o 0\r\n\r\n")
    assert between.output("g") == b"RMSG $G x | q 0\r\n\r\nRMSG $G x + r o 0\r\n\r\n"
    assert between.output("a") == b"MSG x 1 0\r\n\r\n"


# --- services ---------------------------------------------------------------------------


def imported(world: World) -> None:
    """Let ``$G`` import the service ``ask`` from account B."""
    world.router.set_service_imports("$G", [ServiceRoute(b"ask", "B")])


def test_imported_requests_are_sent_in_the_exporting_account(between: World) -> None:
    imported(between)
    add_interest(between.peers["g"].link, b"ask", account="B")
    add_interest(between.peers["h"].link, b"ask", b"q", account="B")
    out = publish(between, b"SUB r 1\r\nPUB ask r 2\r\nhi\r\n")
    assert "a" not in out, "it was delivered"
    assert out["g"].startswith(b"HMSG B ask _")
    reply = out["h"].split()[4]
    assert out["h"].split()[:4] == [b"HMSG", b"B", b"ask", b"+"]
    assert out["h"].split()[5] == b"q"
    assert reply in out["g"]


def test_imported_requests_of_leaf_nodes_name_no_groups(between: World) -> None:
    imported(between)
    leaf(between, "l")
    add_interest(between.peers["g"].link, b"ask", b"q", account="B")
    between.feed("l", b"LMSG ask 2\r\nhi\r\n")
    assert b"HMSG B ask | q " in between.output("g")


@pytest.mark.parametrize("kind", [PeerKind.CLIENT, PeerKind.ROUTE, PeerKind.GATEWAY])
def test_answers_are_sent_in_the_requesting_account(between: World, kind: PeerKind) -> None:
    """Other clusters have not received the answer, whatever kind of link has sent it."""
    imported(between)
    server = between.attach("b", QUIET, kind, "B")
    if kind == PeerKind.CLIENT:
        between.feed("b", b"SUB ask 1\r\n")
    else:
        add_interest(between.peers["g"].link, b"ask", account="B")
        add_interest(route(between, "r"), b"ask", account="B")
    add_interest(between.peers["h"].link, b"inbox")
    between.feed("a", b"PUB ask inbox 2\r\nhi\r\n")
    request = between.output("b") if kind == PeerKind.CLIENT else between.output("r")
    reply = request.split()[3]
    reply = reply[reply.index(b"_R_.") :]
    between.output("g")
    assert server.account == "B"
    if kind == PeerKind.CLIENT:
        between.feed("b", b"PUB %b 3\r\nyes\r\n" % reply)
    else:
        between.feed("b", b"RMSG B %b 3\r\nyes\r\n" % reply)
    assert between.output("h") == b"RMSG $G inbox 3\r\nyes\r\n"
    assert between.output("g") == b""


def test_cached_deliveries_follow_changed_interest(between: World) -> None:
    link = between.peers["g"].link
    lines = 3 * b"PUB x 2\r\nhi\r\n"
    between.feed("a", b"SUB x 1\r\n")
    assert publish(between, lines) == {"a": 3 * b"MSG x 1 2\r\nhi\r\n"}
    add_interest(link, b"x")
    assert publish(between, lines)["g"] == 3 * b"RMSG $G x 2\r\nhi\r\n"
    link.remove_interest("$G", b"x", b"", b"")
    assert publish(between, lines) == {"a": 3 * b"MSG x 1 2\r\nhi\r\n"}
    link.peer = ServerPeer(presumed=lambda account, subject: True)
    assert publish(between, lines)["g"] == 3 * b"RMSG $G x 2\r\nhi\r\n"
    use(between)
    assert publish(between, lines) == {"a": 3 * b"MSG x 1 2\r\nhi\r\n"}


# --- messages of other workers ----------------------------------------------------------


def test_messages_of_another_worker_are_counted(between: World) -> None:
    link = between.peers["g"].link
    add_interest(link, b"x")
    between.feed("a", b"PUB x 2\r\nhi\r\n")
    between.router.relay(link, b"RMSG $G y 3\r\nyes\r\n", 1, 3)
    between.router.flush()
    assert between.output("g") == b"RMSG $G x 2\r\nhi\r\nRMSG $G y 3\r\nyes\r\n"
    assert link.counters()[2:4] == (2, 5)
    link.close()
    between.router.relay(link, b"RMSG $G y 3\r\nyes\r\n", 1, 3)
    between.router.flush()
    assert between.output("g") == b""


# --- many subscriptions -----------------------------------------------------------------


@pytest.mark.parametrize("stepwise", [False, True])
def test_each_of_many_queue_groups_is_served_by_one_cluster(between: World, stepwise: bool) -> None:
    """Groups 0 to 19 have members here, 10 to 39 at ``g``, and 30 to 59 at ``h``."""
    turns, reader = Turns(), between.attach("reader")
    for number in range(20):
        reader.subscribe(b"x", b"q%d" % number, b"%d" % number)
    for name, numbers in (("g", range(10, 40)), ("h", range(30, 60))):
        for subject in (b"x", b"*"):
            for number in numbers:
                between.peers[name].link.add_interest("$G", subject, b"q%d" % number, 1, b"")
    if stepwise:
        between.router.share_turns(turns, 0.0, 1)
    between.feed("a", b"PUB x 0\r\n\r\n")
    if stepwise:
        assert between.output("g") == b""
    turns.finish()
    assert between.output("reader").count(b"MSG x ") == 20
    for name, numbers in (("g", range(20, 40)), ("h", range(40, 60))):
        names = b" ".join(b"q%d" % number for number in numbers)
        assert between.output(name) == b"RMSG $G x | %b 0\r\n\r\n" % names


@pytest.mark.parametrize("turn", range(1, 40, 3))
def test_cluster_that_leaves_during_a_delivery_gets_nothing(between: World, turn: int) -> None:
    turns, reader = Turns(), between.attach("reader")
    for number in range(50):
        reader.subscribe(b"x", b"", b"%d" % number)
        for name in "gh":
            between.peers[name].link.add_interest("$G", b"x", b"q%d" % number, 1, b"")
    between.router.share_turns(turns, 0.0, 1)
    between.feed("a", b"PUB x 0\r\n\r\n")
    for _ in range(turn):
        turns.next()
    gone = between.peers.pop("g")
    gone.link.close()
    use(between, "h")
    del gone.link
    turns.finish()
    assert gone.output == b""
    assert between.output("h").count(b" q") == 50
