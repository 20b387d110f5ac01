"""Connections to leaf nodes and to the hub of this server."""

from __future__ import annotations

from dataclasses import replace

import pytest

from pubsub.interfaces import IRouterBackend, PeerKind, ResponsePermission, ServiceRoute
from tests.router.importing import Prefix, Streams
from tests.router.recording import QUIET, World, play
from tests.router.serving import Subscriptions, add_interest, leaf, route

LEAF = PeerKind.LEAF
HEADERS = b"NATS/1.0\r\n\r\n"


# --- input ------------------------------------------------------------------------------


@pytest.mark.parametrize("verb", [b"LS+", b"LS-"])
def test_interest_lines_go_to_the_handler(backend: IRouterBackend, verb: bytes) -> None:
    world = play(backend, b"%b a.b q 3\r\n" % verb.lower(), kind=LEAF)
    assert world.calls() == [("a", "interest_received", verb, b"a.b q 3")]


M, H = "processLeafMsgArgs", "processLeafHeaderMsgArgs"
PARSE, REPLY, SIZE = " Parse Error: ", " Bad or Missing Reply Indicator: ", " Bad or Missing Size: "
HEADER, LARGER = " Bad or Missing Header Size: ", " Header Size larger then TotalSize: "


@pytest.mark.parametrize(
    ("line", "detail"),
    [
        (b"LMSG a\r\n", M + PARSE + "'[a]'"),
        (b"LMSG  \t\r\n", M + PARSE + "'[]'"),
        (b"LMSG a x\r\n", M + SIZE + "'[a x]'"),
        (b"LMSG a\tb  -1\r\n", M + SIZE + "'[a b -1]'"),
        (b"LMSG a b c 5\r\n", M + REPLY + "'b'"),
        (b"LMSG a +b c 5\r\n", M + REPLY + "'+b'"),
        (b"HMSG a 5\r\n", H + PARSE + "'[a 5]'"),
        (b"HMSG a x 5\r\n", H + HEADER + "'a x 5'"),
        (b"HMSG a 5 x\r\n", H + SIZE + "'[a 5 x]'"),
        (b"HMSG a b 6 5\r\n", H + LARGER + "'a b 6 5'"),
        (b"HMSG a ! b 5 5\r\n", H + REPLY + "'!'"),
    ],
)
def test_malformed_messages_close_without_an_error(
    backend: IRouterBackend, line: bytes, detail: str
) -> None:
    world = play(backend, line + b"PING\r\n", kind=LEAF)
    assert world.output("a") == b""
    assert world.calls() == [("a", "fault", "MalformedArguments", "")]
    assert [fault.detail for fault in world.peers["a"].faults] == [detail]


def listen(world: World) -> None:
    """Subscribe a client to everything, and two queue groups."""
    world.attach("b")
    world.feed("b", b"SUB > 1\r\nSUB > q 2\r\nSUB > p 3\r\n")


@pytest.mark.parametrize(
    ("line", "frames"),
    [
        (b"LMSG a 2\r\nhi\r\n", b"MSG a 1 2\r\nhi\r\n"),
        (b"lmsg\ta r 02\n" + b"hi\r\n", b"MSG a 1 r 02\r\nhi\r\n"),
        (b"LMSG a + 2\r\nhi\r\n", b"MSG a 1 + 2\r\nhi\r\n"),
        (b"LMSG a + r 2\r\nhi\r\n", b"MSG a 1 r 2\r\nhi\r\n"),
        (b"LMSG a + r q 2\r\nhi\r\n", b"MSG a 1 r 2\r\nhi\r\nMSG a 2 r 2\r\nhi\r\n"),
        (b"LMSG a | o p 2\r\nhi\r\n", b"MSG a 1 2\r\nhi\r\nMSG a 3 2\r\nhi\r\n"),
        (b"HMSG a 12 14\r\n" + HEADERS + b"hi\r\n", b"HMSG a 1 12 14\r\n" + HEADERS + b"hi\r\n"),
        (b"HMSG a r 12 12\r\n" + HEADERS + b"\r\n", b"HMSG a 1 r 12 12\r\n" + HEADERS + b"\r\n"),
        (b"HMSG a 0 2\r\nhi\r\n", b"MSG a 1 2\r\nhi\r\n"),
    ],
)
def test_messages_are_published_in_the_account_of_the_link(
    backend: IRouterBackend, line: bytes, frames: bytes
) -> None:
    world = play(backend, line * 2, listen, kind=LEAF)
    assert world.output("b") == frames * 2
    assert world.calls() == []


@pytest.mark.parametrize("line", [b"LMSG a 11\r\n", b"HMSG a 4 15\r\n", b"LMSG a | q 11\r\n"])
def test_max_payload_applies(backend: IRouterBackend, line: bytes) -> None:
    options = replace(QUIET, max_payload=10)
    world = play(backend, line, options=options, kind=LEAF)
    assert world.output("a") == b"-ERR 'Maximum Payload Violation'\r\n"
    assert [fault.detail for fault in world.peers["a"].faults] == [f"{int(line.split()[-1])} vs 10"]
    unlimited = play(
        backend, line + b"12345678901\r\n", listen, replace(options, max_payload=-1), kind=LEAF
    )
    assert unlimited.calls() == []


def test_leaf_node_gets_no_ok_and_no_status_503(world: World) -> None:
    link = leaf(world, "l")
    link.options = replace(QUIET, verbose=True, no_responders=True, pedantic=True)
    assert world.feed("l", b"LMSG a.* r 0\r\n\r\n") == b""
    assert link.counters()[:2] == (1, 0)
    assert world.router.account_counters("$G") == (0, 0, 0, 0)


# --- output -----------------------------------------------------------------------------


@pytest.mark.parametrize(
    ("line", "frame"),
    [
        (b"PUB a 2\r\nhi\r\n", b"LMSG a | q 2\r\nhi\r\n"),
        (b"PUB a r 2\r\nhi\r\n", b"LMSG a + r q 2\r\nhi\r\n"),
        (b"PUB b 02\r\nhi\r\n", b"LMSG b 02\r\nhi\r\n"),
        (b"PUB b r 2\r\nhi\r\n", b"LMSG b r 2\r\nhi\r\n"),
        (b"HPUB b r 12 14\r\n%bhi\r\n" % HEADERS, b"HMSG b r 12 14\r\n%bhi\r\n" % HEADERS),
        (b"HPUB a 12 14\r\n%bhi\r\n" % HEADERS, b"HMSG a | q 12 14\r\n%bhi\r\n" % HEADERS),
    ],
)
def test_frames_have_no_account(world: World, line: bytes, frame: bytes) -> None:
    link = leaf(world, "l", account="X", origin="L")
    add_interest(link, b"a", b"q", account="X")
    add_interest(link, b"b", account="X")
    add_interest(link, b"*", account="X") if b" b " in line else None
    world.attach("a", account="X")
    world.feed("a", line)
    assert world.output("l") == frame
    assert link.counters()[2] == 1


def test_headers_are_stripped_for_leaf_nodes_without_headers(world: World) -> None:
    add_interest(leaf(world, "l", headers=False), b"a")
    world.attach("a")
    world.feed("a", b"HPUB a 12 14\r\n%bhi\r\n" % HEADERS)
    assert world.output("l") == b"LMSG a 2\r\nhi\r\n"


def test_message_is_not_sent_back(world: World) -> None:
    """This applies to the same link, and to other links to the same cluster."""
    for name, origin in (("l", "L"), ("m", "L"), ("n", "N"), ("o", "")):
        add_interest(leaf(world, name, origin=origin), b">")
    world.feed("l", b"LMSG a 1\r\n1\r\n")
    world.feed("o", b"LMSG a 1\r\n2\r\n")
    assert world.output("l") == world.output("m") == b"LMSG a 1\r\n2\r\n"
    assert world.output("n") == b"LMSG a 1\r\n1\r\nLMSG a 1\r\n2\r\n"
    assert world.output("o") == b"LMSG a 1\r\n1\r\n"


def test_hub_and_leaf_nodes_receive_messages_of_each_other(world: World) -> None:
    add_interest(leaf(world, "h", origin="H", spoke=True), b">")
    add_interest(leaf(world, "l", origin="L"), b">")
    world.feed("h", b"LMSG a 1\r\n1\r\n")
    world.feed("l", b"LMSG a 1\r\n2\r\n")
    assert world.output("l") == b"LMSG a 1\r\n1\r\n"
    assert world.output("h") == b"LMSG a 1\r\n2\r\n"


@pytest.mark.parametrize("weights", [(4, 4, 4), (1, 2, 9), (9, 2, 1)])
def test_leaf_nodes_share_routed_jobs_by_their_members(
    world: World, weights: tuple[int, ...]
) -> None:
    route(world, "r")
    for name, weight in zip("lmn", weights, strict=True):
        add_interest(leaf(world, name), b"a", b"q", weight)
    for _ in range(12):
        world.feed("r", b"RMSG $G a | q 0\r\n\r\n" * 100)
    shares = [world.output(name).count(b"LMSG") for name in "lmn"]
    assert [round(each / 100) for each in shares] == [*weights]


@pytest.mark.parametrize("publisher", ["c", "h"])
@pytest.mark.parametrize("has_local_members", [True, False])
def test_no_member_inherits_the_share_of_those_that_are_passed_over(
    world: World, publisher: str, has_local_members: bool
) -> None:
    world.attach("c")
    add_interest(leaf(world, "h"), b"a", b"q", 9)
    for name in "lmn":
        if has_local_members:
            world.attach(name)
            world.feed(name, b"SUB a q 1\r\n")
        else:
            add_interest(leaf(world, name), b"a", b"q", 1)
    line = b"PUB a 0\r\n\r\n" if publisher == "c" else b"LMSG a | q 0\r\n\r\n"
    for _ in range(12):
        world.feed(publisher, line * 100)
    shares = [round(world.output(name).count(b"MSG") / 100) for name in "hlmn"]
    assert shares == ([0, 4, 4, 4] if has_local_members or publisher == "h" else [9, 1, 1, 1])


def test_routes_receive_the_cluster_of_the_leaf_node(world: World) -> None:
    for name, peer in (
        ("r", {}),
        ("old", {"leaf_origins": False}),
        ("pinned", {"account": "$G"}),
        ("plain", {"headers": False}),
    ):
        add_interest(route(world, name, **peer), b">")
    leaf(world, "l", origin="L")
    world.feed("l", b"LMSG a x 2\r\nhi\r\nHMSG a 12 14\r\n%bhi\r\n" % HEADERS)
    framed = b" 12 14\r\n%bhi\r\n" % HEADERS
    assert world.output("r") == b"LMSG L $G a x 0 2\r\nhi\r\nLMSG L $G a" + framed
    assert world.output("old") == b"RMSG $G a x 2\r\nhi\r\nHMSG $G a" + framed
    assert world.output("pinned") == b"LMSG L a x 0 2\r\nhi\r\nLMSG L a" + framed
    assert world.output("plain") == b"LMSG L $G a x 0 2\r\nhi\r\nLMSG L $G a 0 2\r\nhi\r\n"
    leaf(world, "o")
    world.feed("o", b"LMSG a 2\r\nhi\r\n")
    assert world.output("r") == b"RMSG $G a 2\r\nhi\r\n"


def test_routes_receive_the_queue_groups_to_serve(world: World) -> None:
    add_interest(route(world, "r"), b"a", b"q")
    leaf(world, "l", origin="L")
    world.feed("l", b"LMSG a + x p q 2\r\nhi\r\nLMSG a 2\r\nhi\r\n")
    assert world.output("r") == b"LMSG L $G a + x q 0 2\r\nhi\r\n"


def test_messages_of_the_hub_are_not_sent_to_routes(world: World) -> None:
    leaf(world, "h", spoke=True)
    add_interest(route(world, "r"), b">")
    listen(world)
    world.feed("h", b"LMSG a 2\r\nhi\r\n")
    assert world.output("r") == b""
    assert world.output("b") == b"MSG a 1 2\r\nhi\r\n"


# --- permissions and mappings -----------------------------------------------------------


def test_leaf_node_without_publish_permission_gets_an_error(world: World) -> None:
    listen(world)
    link = leaf(world, "l")
    link.set_permissions(lambda subject: subject == b"a", None, None)
    for subject, passes in ((b"a", True), (b"b", False), (b"$JS.ACK.x", False), (b"_R_.x", True)):
        world.calls()
        output = world.feed("l", b"LMSG %b 0\r\n\r\n" % subject)
        assert bool(world.output("b")) is passes
        assert bool(output) is not passes
    assert output == b""
    world.feed("l", b"LMSG b 0\r\n\r\n")
    wire = 'Permissions Violation for Publish to "b"'
    assert world.calls()[-1] == ("l", "fault", "PublishPermissionViolation", wire)


def test_hub_without_publish_permission_gets_no_error(world: World) -> None:
    listen(world)
    leaf(world, "h", spoke=True).set_permissions(lambda subject: False, None, None)
    assert world.feed("h", b"LMSG a 0\r\n\r\n") == b""
    assert world.output("b") == b""
    assert world.calls() == []


@pytest.mark.parametrize("subject", [b"_GR_.aaaaaa.bbbbbb.secret", b"$GR.aaaa.secret"])
@pytest.mark.parametrize(
    ("spoke", "solicited", "passes"),
    [(True, True, True), (True, False, False), (False, True, False), (False, False, False)],
)
def test_only_a_configured_hub_may_publish_mapped_replies(
    world: World, subject: bytes, spoke: bool, solicited: bool, passes: bool
) -> None:
    """A leaf node that claims to be a hub has the permissions of its user."""
    listen(world)
    link = leaf(world, "h", spoke=spoke, solicited=solicited)
    link.set_permissions(lambda subject: subject == b"x", None, None)
    world.feed("h", b"LMSG %b 0\r\n\r\n" % subject)
    assert bool(world.output("b")) is passes
    allowed = subject.replace(b"secret", b"x")
    world.feed("h", b"LMSG %b 0\r\n\r\n" % allowed)
    assert world.output("b").startswith(b"MSG " + allowed)


def test_delivery_permissions_apply(world: World) -> None:
    calls: list[tuple[bytes, bytes]] = []

    def deliver(subject: bytes, queue: bytes) -> bool:
        calls.append((subject, queue))
        return subject != b"b"

    link = leaf(world, "l")
    link.set_permissions(None, None, deliver)
    add_interest(link, b">")
    add_interest(link, b">", b"q")
    world.attach("a")
    world.feed("a", b"PUB a 0\r\n\r\nPUB b 0\r\n\r\n")
    assert world.output("l") == b"LMSG a | q 0\r\n\r\n"
    assert calls == [(b"a", b"q"), (b"a", b""), (b"b", b"q"), (b"b", b"")]
    assert world.router.publish("$G", b"b", b"", b"", b"") == 0


def test_leaf_node_may_answer_requests_with_response_permission(world: World) -> None:
    listen(world)
    link = leaf(world, "l")
    link.set_permissions(lambda subject: False, None, None, ResponsePermission(1, 60.0))
    add_interest(link, b"help")
    world.attach("a")
    world.feed("a", b"PUB help inbox 0\r\n\r\n")
    world.output("b")
    world.feed("l", b"LMSG inbox 2\r\nhi\r\n")
    assert world.output("b") == b"MSG inbox 1 2\r\nhi\r\n"
    world.feed("l", b"LMSG inbox 2\r\nhi\r\n")
    assert world.output("b") == b""


def test_mappings_and_permissions_apply_to_messages_of_leaf_nodes(world: World) -> None:
    listen(world)
    link = leaf(world, "l")
    link.set_permissions(lambda subject: subject == b"a", None, None)
    link.trace = True
    world.router.set_mapper("$G", Prefix(b"to."))
    world.feed("l", b"LMSG a 2\r\nhi\r\n")
    assert world.output("b") == (
        b"MSG to.a 1 2\r\nhi\r\nMSG to.a 2 2\r\nhi\r\nMSG to.a 3 2\r\nhi\r\n"
    ), "the groups of the mapped subject are not those the leaf knows of"
    assert world.calls() == [
        ("l", "traced", "in", "LMSG", b"a 2"),
        ("l", "traced", "in", "MAPPING", b"a -> to.a"),
        ("l", "traced", "in", "MSG_PAYLOAD", b"hi"),
    ]
    world.feed("l", b"LMSG a | q 2\r\nhi\r\n")
    assert world.output("b") == b"MSG to.a 1 2\r\nhi\r\nMSG to.a 2 2\r\nhi\r\n"


def test_mappings_do_not_apply_to_messages_of_routes(world: World) -> None:
    listen(world)
    route(world, "r")
    world.router.set_mapper("$G", Prefix(b"to."))
    world.feed("r", b"RMSG $G a 2\r\nhi\r\n")
    assert world.output("b") == b"MSG a 1 2\r\nhi\r\n"


# --- imports ----------------------------------------------------------------------------


def test_leaf_nodes_receive_imported_streams(world: World) -> None:
    world.router.set_stream_imports("$G", Streams({b"in.>": [("X", b">", Prefix(b"in."))]}))
    link = leaf(world, "l", origin="L")
    add_interest(link, b"in.>")
    add_interest(link, b"in.>", b"q", 4)
    world.attach("x", account="X")
    world.feed("x", b"PUB a r 2\r\nhi\r\n")
    assert world.output("l") == b"LMSG in.a + r q 2\r\nhi\r\n"
    assert world.router.subscription_count("X") == 2
    link.remove_interest("$G", b"in.>", b"", b"")
    world.router.set_stream_imports("$G", None)
    assert world.router.subscription_count("X") == 0


def test_later_stream_imports_apply_to_existing_interest(world: World) -> None:
    link = leaf(world, "l")
    add_interest(link, b"in.>")
    world.router.set_stream_imports("$G", Streams({b"in.>": [("X", b">", Prefix(b"in."))]}))
    world.router.publish("X", b"a", b"", b"", b"")
    assert world.output("l") == b"LMSG in.a 0\r\n\r\n"


def test_imported_request_is_not_exported_as_a_stream(world: World) -> None:
    world.router.set_stream_imports("$G", Streams({b"in.>": [("X", b">")]}))
    world.router.set_service_imports("Y", [ServiceRoute(b"help", "X")])
    link = leaf(world, "l")
    add_interest(link, b"in.>")
    assert world.router.publish("Y", b"help", b"", b"", b"") == 0
    assert world.router.publish("X", b"help", b"", b"", b"") == 1


def test_routes_do_not_receive_imported_streams(world: World) -> None:
    world.router.set_stream_imports("$G", Streams({b"in.>": [("X", b">")]}))
    add_interest(route(world, "r"), b"in.>")
    assert world.router.subscription_count("X") == 0


def test_matching_lists_interest_through_an_imported_stream(world: World) -> None:
    """The delivery count is that of the leaf node's subscription, whichever account is queried."""
    world.router.set_stream_imports("$G", Streams({b"a": [("X", b"a"), ("Y", b"a")]}))
    link = leaf(world, "l", origin="L")
    add_interest(link, b"a", b"", origin=b"L")
    add_interest(link, b"a", b"q", 2, origin=b"L")
    for account in ("$G", "X", "Y"):
        world.router.publish(account, b"a", b"", b"", b"")
    assert [
        [(info.account, info.queue, info.delivered) for info in world.router.matching(name, b"a")]
        for name in ("$G", "X", "Y")
    ] == [[(name, b"", 3), (name, b"q", 0)] for name in ("$G", "X", "Y")]


def test_imported_services_are_available_to_leaf_nodes(world: World) -> None:
    world.router.set_service_imports("$G", [ServiceRoute(b"help", "X")])
    world.attach("x", account="X")
    world.feed("x", b"SUB help q 1\r\n")
    link = leaf(world, "l", origin="L")
    add_interest(link, b"inbox")
    world.feed("l", b"LMSG help inbox 2\r\nme\r\n")
    reply = world.output("x").split()[3]
    assert reply.startswith(b"_R_.")
    world.feed("x", b"PUB %b 2\r\nhi\r\n" % reply)
    assert world.output("l") == b"LMSG inbox 2\r\nhi\r\n"


def test_imported_message_may_return_to_its_cluster(world: World) -> None:
    """The other account there has not received it: the server has one link for each account."""
    world.router.set_service_imports("$G", [ServiceRoute(b"help", "X")])
    world.router.set_stream_imports("$G", Streams({b"in.>": [("X", b">", Prefix(b"in."))]}))
    asking = leaf(world, "l", origin="L")
    add_interest(asking, b"inbox")
    add_interest(leaf(world, "x", "X", origin="L"), b"help", account="X")
    world.feed("l", b"LMSG help inbox 2\r\nme\r\n")
    request = world.output("x").split()
    assert request[:2] == [b"HMSG", b"help"]
    world.feed("x", b"LMSG %b 2\r\nhi\r\n" % request[2])
    assert world.output("l") == b"LMSG inbox 2\r\nhi\r\n"
    add_interest(asking, b"in.>")
    add_interest(asking, b"in.>", b"q")
    world.feed("x", b"LMSG a | q 2\r\nhi\r\n")
    assert world.output("l") == b"LMSG in.a | q 2\r\nhi\r\n"


def test_interest_through_an_import_has_no_origin(world: World) -> None:
    """Other leaf nodes of that cluster must send the message, too."""
    listener = Subscriptions()
    world.router.add_subscription_listener(listener)
    world.router.set_stream_imports("$G", Streams({b"in.>": [("X", b">", Prefix(b"in."))]}))
    link = leaf(world, "l", origin="L")
    add_interest(link, b"in.>", b"q", 2, origin=b"L")
    own, shadow = ("$G", b"in.>", b"q"), ("X", b">", b"q")
    assert listener.new_changes() == [(link.cid, *own, 2, b"L"), (link.cid, *shadow, 2, b"")]
    add_interest(link, b"in.>", b"q", 3, origin=b"L")
    assert listener.new_changes() == [(link.cid, *own, 1, b"L"), (link.cid, *shadow, 1, b"")]
    link.remove_interest("$G", b"in.>", b"q", b"L")
    assert sorted(listener.new_changes()) == [
        (link.cid, *own, -3, b"L"),
        (link.cid, *shadow, -3, b""),
    ]


@pytest.mark.parametrize("group", [b"", b"q"])
def test_imported_message_reaches_members_behind_its_leaf_node(world: World, group: bytes) -> None:
    """The message is sent over a route, without an origin."""
    world.router.set_service_imports("$G", [ServiceRoute(b"help", "X")])
    add_interest(route(world, "r"), b"help", group, account="X", origin=b"L" if group else b"")
    leaf(world, "l", origin="L")
    world.feed("l", b"LMSG help 2\r\nme\r\n")
    frame = world.output("r")
    assert frame.startswith(b"HMSG X help" + (b" | q " if group else b" "))
    world.feed("l", b"LMSG help | q 2\r\nme\r\n")
    assert world.output("r").startswith(frame)


def test_imported_request_is_not_sent_back_to_its_hub(
    world: World,
) -> None:
    """With imports at both ends there would be a loop; a hub without a name could be the same."""
    world.router.set_service_imports("$G", [ServiceRoute(b"help", "X")])
    for name, cluster in (("same", "H"), ("other", "I"), ("unnamed", "")):
        add_interest(leaf(world, name, "X", origin=cluster, spoke=True), b"help", account="X")
    leaf(world, "h", origin="H", spoke=True)
    world.feed("h", b"LMSG help 2\r\nme\r\n")
    received = [bool(world.output(name)) for name in ("same", "other", "unnamed")]
    assert received == [False, True, False]
    leaf(world, "nameless", spoke=True)
    world.feed("nameless", b"LMSG help 2\r\nme\r\n")
    assert [world.output(name) for name in ("same", "unnamed")] == [b"", b""]


def test_answer_from_a_route_crosses_accounts_and_returns_over_routes(world: World) -> None:
    """The server behind the route does not know the account that sent the request."""
    world.router.set_service_imports("$G", [ServiceRoute(b"help", "X")])
    link = route(world, "r")
    add_interest(link, b"help", account="X")
    add_interest(link, b"inbox")
    add_interest(route(world, "s"), b"inbox")
    add_interest(leaf(world, "h", spoke=True), b"inbox")
    add_interest(route(world, "t"), b"inbox", b"q")
    world.attach("a")
    world.feed("a", b"PUB help inbox 2\r\nme\r\n")
    request = world.output("r").split()
    assert (request[:3], request[3][:4]) == ([b"HMSG", b"X", b"help"], b"_R_.")
    world.feed("r", b"LMSG L X %b 0 2\r\nhi\r\n" % request[3])
    assert world.output("r") == world.output("s") == b"RMSG $G inbox 2\r\nhi\r\n"
    assert world.output("h") == b"LMSG inbox 2\r\nhi\r\n"
    assert world.output("t") == b"RMSG $G inbox | q 2\r\nhi\r\n"


@pytest.mark.parametrize("queue", [b"", b"q"])
def test_isolated_leaf_node_receives_no_messages_of_other_leaf_nodes(
    backend: IRouterBackend, queue: bytes
) -> None:
    """Directly or from another server, but those of clients."""
    world = World(backend)
    leaf(world, "one", "$G", origin="L")
    add_interest(leaf(world, "other", "$G", origin="M", isolated=True), b"s", queue)
    route(world, "r")
    world.attach("c")
    world.feed("one", b"LMSG s 1\r\n1\r\n")
    marked = b"| q " if queue else b""
    world.feed("r", b"LMSG L $G s %b0 1\r\n2\r\n" % marked)
    assert world.output("other") == b""
    world.feed("r", b"RMSG $G s %b1\r\n3\r\n" % marked)
    world.feed("c", b"PUB s 1\r\n4\r\n")
    assert world.output("other") == b"LMSG s %b1\r\n3\r\nLMSG s %b1\r\n4\r\n" % (marked, marked)
