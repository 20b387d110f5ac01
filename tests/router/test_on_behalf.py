"""What is sent on a user's behalf never gets a subject on which the server acts."""

from __future__ import annotations

import re
from collections.abc import Callable

import pytest

from pubsub.interfaces import LinkOptions, PeerKind, ResponsePermission, ServiceRoute
from tests.router.importing import Prefix, Streams
from tests.router.recording import World
from tests.router.serving import add_interest, gateway, leaf, route, use

ACK = b"$JS.ACK.S.C.1.1.1.1.0"
PURGE = b"$JS.API.STREAM.PURGE.S"
GATEWAY = b"_GR_.cccccc.ssssss."
DEAD_LETTER = b"NATS/1.0\r\nDead-Letter-Stream: S\r\n\r\n"
MARKED = b"NATS/1.0\r\nSent-On-Behalf: 1\r\n\r\n"
CONTROL = [b"$JS.API.", b"$JS.hub.API.", b"$JS.ACK.", b"$JS.FC.", b"$JS.SNAPSHOT.", b"$SYS.REQ."]
ORDINARY = [b"$JS.APIS.", b"$JS.a.b.API.", b"$JS.M.", b"$JSC.R.", b"$SYS.", b"JS.API."]

# Each way publishes on ``x`` in the account A.


def internal(reply: bytes = b"", headers: bytes = b"") -> Callable[[World], object]:
    def send(world: World) -> None:
        link = world.attach("server", kind=PeerKind.INTERNAL, account="A")
        link.publish(b"x", reply, headers, b"")

    return send


def from_leaf(reply: bytes = b"", headers: bytes = b"") -> Callable[[World], object]:
    def send(world: World) -> None:
        leaf(world, "leaf", "A")
        size = len(headers)
        line = b"HMSG x %b %d %d" % (reply, size, size) if headers else b"LMSG x %b 0" % reply
        world.feed("leaf", b"%b\r\n%b\r\n" % (line, headers))

    return send


def from_client(world: World) -> None:
    link = world.attach("client", account="A")
    link.set_permissions(lambda subject: True, None, None, ResponsePermission(1, 60.0))
    world.feed("client", b"PUB x 0\r\n\r\n")


def permitted_response(world: World, is_leaf: bool = False) -> None:
    link = leaf(world, "responder", "A") if is_leaf else world.attach("responder", account="A")
    link.set_permissions(lambda subject: False, None, None, ResponsePermission(1, 60.0))
    if is_leaf:
        add_interest(link, b"help", account="A")
    else:
        world.feed("responder", b"SUB help 1\r\n")
    world.attach("requester", account="A")
    world.feed("requester", b"PUB help x 0\r\n\r\n")
    world.feed("responder", b"%b x inbox 0\r\n\r\n" % (b"LMSG" if is_leaf else b"PUB"))


def imported_response(world: World) -> None:
    world.attach("responder", account="HELP")
    world.feed("responder", b"SUB help 1\r\n")
    world.attach("requester", account="A")
    world.feed("requester", b"SUB x 1\r\nPUB help x 0\r\n\r\n")
    (reply,) = re.findall(rb"_R_\.\w+\.\w+", world.output("responder"))
    world.feed("responder", b"PUB %b inbox 0\r\n\r\n" % reply)


ON_BEHALF = {
    "answer": internal(),
    "event": lambda world: world.router.publish("A", b"x", b"", b"", b""),
    "delivery": internal(ACK + b"@stored"),
    "flow control": internal(b"$JS.FC.S.C.1"),
    "backup": internal(b"$JS.SNAPSHOT.ACK.S.1"),
    "dead letter": internal(b"inbox", DEAD_LETTER),
    "answer of a leaf": from_leaf(),
    "delivery of a leaf": from_leaf(ACK),
    "delivery of a leaf with gateways": from_leaf(GATEWAY + ACK),
    "dead letter of a leaf": from_leaf(b"inbox", DEAD_LETTER),
    "marked by a leaf": from_leaf(b"inbox", MARKED),
    "allow_responses": permitted_response,
    "allow_responses of a leaf": lambda world: permitted_response(world, True),
    "imported response": imported_response,
}
REQUESTS = {"client": from_client, "mirror": internal(b"$JSC.R.1"), "leaf": from_leaf(b"inbox")}


def rename(world: World, path: str, prefix: bytes) -> None:
    """Let ``x`` of the account A reach the peer ``api`` with a prefix."""
    router, mapper, routes = world.router, Prefix(prefix), [ServiceRoute(b"help", "HELP")]
    if path == "chain":
        routes.append(ServiceRoute(b"x", "B", export="first"))
        router.set_service_imports("B", [ServiceRoute(b"x", "API", mapper=mapper, export="second")])
    elif path == "mapping of the exporter":
        routes.append(ServiceRoute(b"x", "API"))
        router.set_mapper("API", mapper)
    elif path.startswith("stream"):
        router.set_stream_imports("API", Streams({prefix + b"x": [("A", b"x", mapper)]}))
    else:
        routes.append(ServiceRoute(b"x", "API", mapper=mapper))
    router.set_service_imports("A", routes)
    if path.endswith(("route", "leaf")):
        link = route(world, "api") if path.endswith("route") else leaf(world, "api", "API")
        add_interest(link, prefix + b"x", account="API")
    else:
        world.attach("api", account="API")
        world.feed("api", b"SUB %bx 1\r\n" % prefix)


SERVICES = ["import", "chain", "mapping of the exporter", "import to a route", "import to a leaf"]


@pytest.mark.parametrize("path", [*SERVICES, "stream", "stream to a leaf"])
@pytest.mark.parametrize("way", [*ON_BEHALF, *REQUESTS])
def test_only_requests_pass_an_import_to_a_control_subject(
    world: World, way: str, path: str
) -> None:
    for prefix in *CONTROL, *ORDINARY:
        world = World(world.backend)
        rename(world, path, prefix)
        (ON_BEHALF | REQUESTS)[way](world)
        # what has come through a service import is never exported as a stream
        is_exported = path in SERVICES or way != "imported response"
        passes = is_exported and (way in REQUESTS or prefix in ORDINARY)
        assert bool(world.output("api")) == passes, prefix


def cross(world: World, kind: str, imports: int, send: Callable[[World], object]) -> bytes:
    """The frames for another server that wants ``x`` of A, behind a number of service imports."""
    accounts = ["A", "B", "C"][: imports + 1]
    for account, exporter in zip(accounts, [*accounts[1:], ""], strict=True):
        onward = [ServiceRoute(b"x", exporter, export=exporter)] if exporter else []
        world.router.set_service_imports(account, [ServiceRoute(b"help", "HELP"), *onward])
    if kind == "leaf":
        link = leaf(world, "far", accounts[-1])
    else:
        link = (route if kind == "route" else gateway)(world, "far")
    if kind == "gateway":
        use(world, "far")
    add_interest(link, b"x", account=accounts[-1])
    send(world)
    return re.sub(rb"^(.MSG) [BC] ", rb"\1 A ", world.output("far"))


@pytest.mark.parametrize("imports", [0, 1, 2])
@pytest.mark.parametrize("connect", [leaf, route, gateway])
@pytest.mark.parametrize("way", [*ON_BEHALF, *REQUESTS])
def test_only_requests_pass_an_import_of_the_next_server(
    world: World, way: str, connect, imports: int
) -> None:
    frames = cross(world, connect.__name__, imports, (ON_BEHALF | REQUESTS)[way])
    assert way in ON_BEHALF or b"Sent-On-Behalf" not in frames
    # In a cluster, only the first server applies service imports.
    for path in ["import", "stream"] if connect is leaf else ["stream"]:
        for prefix in CONTROL[0], ORDINARY[0]:
            far = World(world.backend)
            rename(far, path, prefix)
            leaf(far, "near", "A") if connect is leaf else connect(far, "near")
            far.feed("near", frames)
            # The client's message has no reply subject, which a request of a server needs.
            passes = prefix in ORDINARY or way in ("mirror", "leaf")
            assert bool(far.output("api")) == passes, (path, prefix)


@pytest.mark.parametrize(
    ("subject", "headers", "sent"),
    [
        (b"x", b"", MARKED),
        (b"x", MARKED, MARKED),
        (b"x", b"NATS/1.0 9\r\nA: b\r\n\r\n", b"NATS/1.0 9\r\nSent-On-Behalf: 1\r\nA: b\r\n\r\n"),
        (b"x", b"junk", b"junk\r\nSent-On-Behalf: 1\r\n"),
        (ACK, b"", b""),
        # With a header, an empty answer would not end a stream of answers.
        (b"_R_.a.b", b"", b""),
    ],
)
def test_mark_changes_nothing_else_and_stays_off_this_server(
    world: World, subject: bytes, headers: bytes, sent: bytes
) -> None:
    def frame(verb: bytes, fields: bytes, block: bytes) -> bytes:
        sizes = b"%d %d" % (len(block), len(block) + 2) if block else b"2"
        return b"%b %b %b %b\r\n%bhi\r\n" % (verb, subject, fields, sizes, block)

    options = LinkOptions(verbose=False, headers=True)
    link = world.attach("responder", options)
    link.set_permissions(lambda subject: False, None, None, ResponsePermission(1, 60.0))
    world.feed("responder", b"SUB help 1\r\n")
    world.router.publish("$G", b"help", subject, b"", b"")
    world.attach("near", options)
    world.feed("near", b"SUB %b 1\r\n" % subject)
    add_interest(leaf(world, "far"), subject)
    world.feed("responder", frame(b"HPUB" if headers else b"PUB", b"inbox", headers))
    assert world.output("far") == frame(b"HMSG" if sent else b"LMSG", b"inbox", sent)
    assert world.output("near") == frame(b"HMSG" if headers else b"MSG", b"1 inbox", headers)


@pytest.mark.parametrize(("reply", "passes"), [(b"", False), (ACK, False), (b"inbox", True)])
def test_only_requests_of_a_leaf_are_mapped_to_a_control_subject(
    world: World, reply: bytes, passes: bool
) -> None:
    world.router.set_mapper("A", Prefix(b"$JS.API."))
    world.attach("api", account="A")
    world.feed("api", b"SUB > 1\r\n")
    from_leaf(reply)(world)
    assert bool(world.output("api")) == passes


def test_acknowledgement_passes_an_import_whoever_sends_it(world: World) -> None:
    world.router.set_service_imports("A", [ServiceRoute(b"$JS.ACK.>", "API")])
    world.attach("api", account="API")
    world.feed("api", b"SUB > 1\r\n")
    link = world.attach("worker", account="A")
    link.set_permissions(lambda subject: False, None, None, ResponsePermission(1, 60.0))
    leaf(world, "leaf", "A")
    world.feed("worker", b"SUB jobs 1\r\n")
    world.router.publish("A", b"jobs", ACK, b"", b"")
    world.feed("worker", b"PUB %b 0\r\n\r\n" % ACK)
    world.feed("leaf", b"LMSG %b 0\r\n\r\n" % ACK)
    world.router.publish("A", ACK, b"", b"", b"")
    assert world.output("api").count(ACK) == 3


@pytest.mark.parametrize(
    ("connect", "verb"), [(leaf, b"LMSG"), (route, b"RMSG $G"), (gateway, b"RMSG $G")]
)
@pytest.mark.parametrize(
    ("subject", "reply", "passes"),
    [
        (b"orders", PURGE, False),
        (b"orders", b"$JS.hub.API.STREAM.PURGE.S", False),
        (b"orders", b"$SYS.REQ.SERVER.N1.RELOAD", False),
        (b"orders", GATEWAY + PURGE, False),
        (b"orders", GATEWAY * 2 + PURGE, False),
        (b"$JS.API.DIRECT.GET.S", ACK, False),
        # the API would see the subject behind the @
        (b"$JS.API.INFO", ACK + b"@" + PURGE, False),
        (b"orders", ACK, True),
        (b"orders", b"$JS.ACK.API.C.1.1.1.1.0", True),
        (b"$JS.API.INFO", b"$JSC.R.1", True),
        (b"$SYS.REQ.SERVER.PING", b"$SYS.SERVER.N1.STATSZ", True),
    ],
)
def test_other_server_cannot_name_a_request_as_reply_subject(
    world: World, connect, verb: bytes, subject: bytes, reply: bytes, passes: bool
) -> None:
    connect(world, "server")
    world.attach("service")
    world.feed("service", b"SUB > 1\r\n")
    # the compiled router has a shorter way for a repeated line
    world.feed("server", b"%b %b %b 0\r\n\r\n" % (verb, subject, reply) * 3)
    assert world.output("service").count(b"MSG ") == 3 * passes
    assert not world.peers["server"].link.closed


def test_client_cannot_name_a_system_request_as_reply_subject(world: World) -> None:
    world.attach("client")
    output = world.feed("client", b"SUB a 1\r\nPUB a $SYS.REQ.SERVER.N1.RELOAD 0\r\n\r\n")
    assert b"MSG" not in output
    assert "ReplyPermissionViolation" in repr(world.calls())
