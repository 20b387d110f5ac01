"""Clients of several accounts, with both routers: imports, exports, mappings, and accounts that
change or are removed while their clients are active."""

from __future__ import annotations

import json
from dataclasses import replace

import pytest

from pubsub.config.options import Options
from pubsub.errors import ClosedState
from pubsub.interfaces import Identity, RouterSettings
from pubsub.router.internal import InternalClient
from pubsub.values.accounts import (
    AccountLimits,
    AccountOptions,
    LatencyOptions,
    MappingEntry,
    ResponseType,
    ServiceExport,
    ServiceImport,
    StreamExport,
    StreamImport,
    WeightedDestination,
)
from tests.client.conftest import Server
from tests.client.fakes import NOW
from tests.support.needs.router import native_backend

E = AccountOptions(
    "E",
    exports=(
        StreamExport("news.>"),
        ServiceExport("q.*", latency=LatencyOptions("lat")),
        ServiceExport("many", response_type=ResponseType.STREAM),
    ),
)
I = AccountOptions(  # noqa: E741
    "I",
    imports=(
        StreamImport("E", "news.>", "e.news.>"),
        ServiceImport("E", "q.*", "ask.*", share=True),
        ServiceImport("E", "many"),
    ),
)
QUIET = b'{"verbose":false,"headers":true,"no_responders":true}'


@pytest.fixture(params=["python", "native"])
def crossing(request):
    """A server with two accounts, with either router."""
    server = Server()
    if request.param == "native":
        create = native_backend().create
        server.make_router = lambda settings: create(settings)
    server.start(Options(accounts=(E, I)))
    return server


def client_in(server, account):
    return server.connect_as(Identity(account.lower(), account), QUIET)


def flushed(server, *peers):
    server.context.router.flush()
    return [peer.received() for peer in peers]


def request(server, requestor, responder):
    """Send a request; return the received reply subject and headers."""
    responder.send(b"SUB q.* 1\r\n")
    requestor.send(b"SUB re 9\r\nPUB ask.a re 2\r\nhi\r\n")
    (got,) = flushed(server, responder)
    line = got.split(b"\r\n", 1)[0].split()
    assert line[:3] == [b"HMSG", b"q.a", b"1"]
    assert got.endswith(b"\r\n\r\nhi\r\n")
    return line[3], got


def test_stream_import_delivers_mapped_subjects(crossing):
    """Only those that are imported."""
    exporter, importer = client_in(crossing, "E"), client_in(crossing, "I")
    importer.send(b"SUB e.news.sport 1\r\nSUB > 2\r\n")
    exporter.send(b"PUB news.sport 2\r\nhi\r\nPUB other 2\r\nno\r\n")
    (got,) = flushed(crossing, importer)
    assert sorted(got.split(b"MSG ")[1:]) == [
        b"e.news.sport 1 2\r\nhi\r\n",
        b"e.news.sport 2 2\r\nhi\r\n",
    ]


def test_service_import_delivers_request_and_answer(crossing):
    """The service receives the identity of the requester if the import shares it."""
    requestor, responder = client_in(crossing, "I"), client_in(crossing, "E")
    reply, got = request(crossing, requestor, responder)
    assert reply.startswith(b"_R_.")
    header = got.split(b"Nats-Request-Info: ")[1].split(b"\r\n")[0]
    info = json.loads(header)
    assert (info["acc"], info["user"], info["id"]) == ("I", "i", requestor.protocol.cid)
    responder.send(b"PUB " + reply + b" 5\r\nthere\r\n")
    assert flushed(crossing, requestor) == [b"MSG re 9 5\r\nthere\r\n"]


def test_latency_is_published_in_the_exporting_account(crossing):
    """With the fields of nats-server."""
    accounts = crossing.context.accounts
    clients = crossing.context.registry.open
    accounts.client_of = lambda link: clients.get(link.cid)
    accounts.internal_client = lambda name: InternalClient(
        crossing.context.router, name, crossing.clock
    )
    requestor, responder = client_in(crossing, "I"), client_in(crossing, "E")
    listener, other = client_in(crossing, "E"), client_in(crossing, "I")
    listener.send(b"SUB lat 1\r\n")
    other.send(b"SUB lat 1\r\n")
    reply, _ = request(crossing, requestor, responder)
    responder.send(b"PUB " + reply + b" 0\r\n\r\n")
    crossing.clock.advance(0)
    (got, nothing) = flushed(crossing, listener, other)
    assert nothing == b""
    metric = json.loads(got.split(b"\r\n")[1])
    assert metric["status"] == 200
    assert metric["requestor"]["acc"] == "I"
    assert metric["responder"]["acc"] == "E"
    assert metric["responder"]["user"] == "e"


def test_request_without_a_responder_is_published_as_a_metric(crossing):
    """The requester gets its answer at once."""
    published = []

    class Publisher:
        def publish(self, subject, payload):
            published.append(json.loads(payload)["status"])
            return 0

        def close(self):
            """Nothing to close."""

    accounts = crossing.context.accounts
    accounts.client_of = lambda link: crossing.context.registry.open.get(link.cid)
    accounts.internal_client = lambda name: Publisher()
    requestor = client_in(crossing, "I")
    got = requestor.send(b"SUB re 9\r\nPUB ask.a re 0\r\n\r\n")
    assert b"NATS/1.0 503" in got
    crossing.clock.advance(0)
    assert published == [503]


def test_every_account_can_request_system_services(crossing):
    """About itself."""
    requests = []
    system = InternalClient(crossing.context.router, "$SYS", crossing.clock)
    system.subscribe(b"$SYS.REQ.>", requests.append)
    client = client_in(crossing, "I")
    client.send(b"PUB $SYS.REQ.ACCOUNT.PING.CONNZ re 0\r\n\r\nPUB $SYS.REQ.USER.INFO re 0\r\n\r\n")
    assert [message.subject for message in requests] == [
        b"$SYS.REQ.ACCOUNT.I.CONNZ",
        b"$SYS.REQ.USER.I.INFO",
    ]
    assert b'"user":"i"' in requests[1].headers
    assert b'"user"' not in requests[0].headers
    system.close()


def test_mappings_apply_before_exports(crossing):
    mapped = MappingEntry("old", (WeightedDestination("news.sport"),))
    crossing.context.accounts.update(replace(E, mappings=(mapped,)))
    exporter, importer = client_in(crossing, "E"), client_in(crossing, "I")
    importer.send(b"SUB e.> 1\r\n")
    exporter.send(b"PUB old 2\r\nhi\r\n")
    assert flushed(crossing, importer) == [b"MSG e.news.sport 1 2\r\nhi\r\n"]


class TestBusyAccounts:
    """Accounts that change or are removed while messages are in transit."""

    def test_import_removed_during_a_subscription_ends_its_deliveries(self, crossing):
        """When the import returns, they continue."""
        exporter, importer = client_in(crossing, "E"), client_in(crossing, "I")
        importer.send(b"SUB e.> 1\r\n")
        accounts = crossing.context.accounts
        accounts.update(replace(I, imports=I.imports[1:]))
        exporter.send(b"PUB news.a 0\r\n\r\n")
        assert importer.send(b"PUB e.own 0\r\n\r\n") == b"MSG e.own 1 0\r\n\r\n"
        accounts.update(I)
        exporter.send(b"PUB news.a 0\r\n\r\n")
        assert flushed(crossing, importer) == [b"MSG e.news.a 1 0\r\n\r\n"]

    def test_exporting_account_removed_before_the_answer(self, crossing):
        """Its clients are closed, the requester stays connected, and nothing remains."""
        requestor, responder = client_in(crossing, "I"), client_in(crossing, "E")
        reply, _ = request(crossing, requestor, responder)
        crossing.context.accounts.remove("E")
        assert responder.received() == b"-ERR 'Account Authentication Expired'\r\n"
        assert responder.send(b"PUB " + reply + b" 5\r\nthere\r\n") == b""
        assert requestor.send(b"PING\r\n").endswith(b"PONG\r\n")
        requestor.received()
        assert b"NATS/1.0 503" in requestor.send(b"PUB ask.a re 0\r\n\r\n")
        assert crossing.context.accounts.connections("E") == 0

    def test_importing_account_removed_before_the_answer(self, crossing):
        """The service is not affected."""
        requestor, responder = client_in(crossing, "I"), client_in(crossing, "E")
        reply, _ = request(crossing, requestor, responder)
        crossing.context.accounts.remove("I")
        assert requestor.received() == b"-ERR 'Account Authentication Expired'\r\n"
        assert responder.send(b"PUB " + reply + b" 5\r\nthere\r\nPING\r\n") == b"PONG\r\n"

    def test_account_removed_in_the_middle_of_a_payload(self, crossing):
        busy, other = client_in(crossing, "E"), client_in(crossing, "E")
        other.send(b"SUB news.> 1\r\n")
        busy.send(b"PUB news.a 10\r\nhalf ")
        crossing.context.accounts.remove("E")
        gone = b"-ERR 'Account Authentication Expired'\r\n"
        assert busy.send(b"done.\r\nPUB news.b 0\r\n\r\n") == other.received() == gone
        assert busy.protocol.closed_state is ClosedState.AUTHENTICATION_EXPIRED

    def test_account_removed_by_one_of_its_own_messages(self, crossing):
        """During its delivery."""
        accounts = crossing.context.accounts
        killer = InternalClient(crossing.context.router, "E", crossing.clock)
        killer.subscribe(b"kill", lambda message: accounts.remove("E", silently=True))
        busy, other, importer = (client_in(crossing, name) for name in "EEI")
        other.send(b"SUB kill 1\r\nSUB news.> 2\r\n")
        importer.send(b"SUB e.> 1\r\n")
        busy.send(b"PUB kill 0\r\n\r\nPUB news.after 0\r\n\r\n")
        crossing.context.router.flush()
        assert busy.protocol.closed_state is ClosedState.CLIENT_CLOSED
        assert other.protocol.closed_state is ClosedState.CLIENT_CLOSED
        assert b"news.after" not in other.received()
        assert importer.send(b"PING\r\n") == b"PONG\r\n"
        killer.close()

    def test_removed_account_may_return(self, crossing):
        crossing.context.accounts.remove("E")
        importer = client_in(crossing, "I")
        importer.send(b"SUB e.> 1\r\n")
        crossing.context.accounts.update(E)
        exporter = client_in(crossing, "E")
        exporter.send(b"PUB news.a 0\r\n\r\n")
        assert flushed(crossing, importer) == [b"MSG e.news.a 1 0\r\n\r\n"]

    def test_lower_limit_closes_clients_that_are_publishing(self, crossing):
        clients = [client_in(crossing, "E") for _ in range(20)]
        for client in clients:
            client.send(b"SUB news.> 1\r\nPUB news.a 4\r\nab")
        limited = replace(E, limits=AccountLimits(max_connections=5))
        crossing.context.accounts.update(limited)
        assert crossing.context.accounts.connections("E") == 5
        crossing.context.router.flush()
        for client in clients:
            client.received()
        line = b"MSG news.a 1 4\r\nabcd\r\n"
        assert clients[0].send(b"cd\r\n") == line
        assert [client.received() for client in clients[1:]] == [line] * 4 + [b""] * 15

    def test_expired_account_closes_clients_that_are_publishing(self, crossing):
        crossing.context.accounts.update(replace(E, expires=NOW + 60))
        busy = client_in(crossing, "E")
        busy.send(b"PUB news.a 4\r\nab")
        crossing.clock.advance(60)
        crossing.context.router.flush()
        assert busy.received().endswith(b"-ERR 'Account Authentication Expired'\r\n")


def test_router_settings_are_those_of_the_server(crossing):
    """Both routers run the same tests with the same settings."""
    assert crossing.context.router.settings == RouterSettings(seed=1)
