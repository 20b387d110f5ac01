"""Authentication between servers; the tests of routes and gateways have more."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

import pytest
from twisted.internet.defer import Deferred, fail, maybeDeferred

from pubsub.cluster.authorization import Terms, admit, has_known_certificate
from pubsub.config.options import RouteUrl, TlsOptions
from pubsub.connection.handshake_settings import PeerCertificate, TlsDetails
from pubsub.errors import ClosedState
from tests.cluster.network import Network, Node
from tests.cluster.raw import CONNECT, INFO, Raw, accepted, line
from tests.support.credentials.self_signed import certificate
from tests.support.passwords import RIGHT


@pytest.fixture
def raw() -> Raw:
    """A connection from another server."""
    return accepted(Network().node("a"))


def terms(required: tuple[str, str], *hosts: str) -> Terms:
    """Return the terms of a configuration with ``routes``."""
    return Terms(*required, "password", [RouteUrl(host, 6222) for host in hosts])


def is_admitted(raw: Raw, required: tuple[str, str], credentials: tuple[str, str]) -> bool:
    """Whether the connection is accepted, without a delay."""
    known: list[bool] = []
    admit(raw.protocol, terms(required), credentials, lambda: known.append(True))
    return bool(known)


@pytest.mark.parametrize(
    ("required", "credentials", "admitted"),
    [
        (("", ""), ("", ""), True),
        (("", ""), ("u", "p"), True),
        (("u", "p"), ("u", "p"), True),
        (("u", "p"), ("u", "q"), False),
        (("u", "p"), ("v", "p"), False),
        (("u", "p"), ("", ""), False),
    ],
)
def test_user_and_password_must_match(
    raw: Raw, required: tuple[str, str], credentials: tuple[str, str], admitted: bool
) -> None:
    """If they are configured."""
    assert is_admitted(raw, required, credentials) == admitted
    assert raw.state is (None if admitted else ClosedState.AUTHENTICATION_VIOLATION)


def test_wrong_user_needs_no_password_check(raw: Raw) -> None:
    """It would take a hash."""
    raw.node.context.defer_to_thread = lambda *call: pytest.fail("it was")
    assert not is_admitted(raw, ("u", RIGHT), ("v", "right"))


def test_failing_thread_refuses_the_server(raw: Raw) -> None:
    raw.node.context.defer_to_thread = lambda *call: fail(RuntimeError())
    assert not is_admitted(raw, ("u", RIGHT), ("u", "right"))
    assert raw.state is ClosedState.AUTHENTICATION_VIOLATION


def test_server_that_disconnects_during_the_check_is_not_accepted(raw: Raw) -> None:
    check: Deferred[Any] = Deferred()
    raw.node.context.defer_to_thread = lambda *call: check
    known: list[bool] = []
    admit(raw.protocol, terms(("u", RIGHT)), ("u", "right"), lambda: known.append(True))
    raw.protocol.close(ClosedState.CLIENT_CLOSED)
    check.callback(True)
    assert known == []


# certificates

BY_URL = TlsOptions(check_known_urls=True)
BY_USER = TlsOptions(verify_and_map=True)
BY_BOTH = TlsOptions(check_known_urls=True, verify_and_map=True)


def showing(tls: TlsOptions, *shown: bytes) -> Raw:
    """Accept a server that presents this certificate."""
    raw = accepted(Network().node("a"))
    context = raw.node.context
    cluster = replace(context.options.cluster, tls=tls)
    context.options = replace(context.options, cluster=cluster)
    certificates = tuple(PeerCertificate(der, "CN=x", "", "") for der in shown)
    raw.protocol.tls = TlsDetails("1.3", "", certificates)
    return raw


@pytest.mark.parametrize(
    ("tls", "names", "known"),
    [
        (BY_URL, {"dns": ["b.org"]}, True),
        (BY_URL, {"dns": ["*.org"]}, True),
        (BY_URL, {"dns": ["c.org"]}, False),
        (BY_URL, {"emails": ["route"]}, False),
        (BY_USER, {"emails": ["route"]}, True),
        (BY_USER, {"subject": [("CN", "route")]}, False),
        (BY_USER, {"dns": ["b.org"]}, False),
        (BY_BOTH, {"dns": ["b.org"]}, True),
        (BY_BOTH, {"emails": ["route"]}, True),
        (BY_BOTH, {"emails": ["else"], "dns": ["c.org"]}, False),
        (TlsOptions(verify=True), {"dns": ["b.org"]}, None),
    ],
)
def test_certificate_may_name_a_known_url_or_the_user(
    tls: TlsOptions, names: dict[str, Any], known: bool | None
) -> None:
    """As in nats-server; user and password are not checked then."""
    raw = showing(tls, certificate(**names))
    required = terms(("route", "secret"), "a.org", "b.org")
    assert has_known_certificate(raw.protocol, required) is known
    admitted: list[bool] = []
    admit(raw.protocol, required, ("", ""), lambda: admitted.append(True))
    assert bool(admitted) is (known is True)
    assert raw.state is (None if known else ClosedState.AUTHENTICATION_VIOLATION)


@pytest.mark.parametrize("shown", [(), (b"nonsense",), (certificate([("CN", "x")]),)])
def test_without_a_matching_certificate_the_server_is_unknown(shown: tuple[bytes, ...]) -> None:
    for tls in (BY_URL, BY_USER, BY_BOTH):
        raw = showing(tls, *shown)
        assert has_known_certificate(raw.protocol, terms(("", ""), "b.org")) is False


def test_repr_does_not_show_the_password() -> None:
    assert "secret" not in repr(terms(("u", "secret")))


def test_reload_closes_incoming_routes_with_unknown_certificates() -> None:
    """Outgoing ones stay, since their addresses are in the configuration."""
    raw = showing(BY_URL, certificate(dns=["b.org"]))
    raw.protocol.remote_id = "NX"
    context, members = raw.node.context, raw.node.members
    for hosts, state in ((["b.org"], None), (["c.org"], ClosedState.AUTHENTICATION_VIOLATION)):
        old = context.options.cluster
        routes = tuple(RouteUrl(host, 6222) for host in hosts)
        context.options = replace(context.options, cluster=replace(old, routes=routes))
        members.reloaded(old)
        assert raw.state is state


def reloaded(raw: Raw, **changes: Any) -> ClosedState | None:
    """Change ``cluster`` by a reload; return the reason why the route was closed."""
    context = raw.node.context
    old = context.options.cluster
    context.options = replace(context.options, cluster=replace(old, **changes))
    raw.node.members.reloaded(old)
    return raw.state


def admitted_route(node: Node) -> Raw:
    """Accept a member with the correct password."""
    raw = accepted(node)
    raw.send(line(b"CONNECT", CONNECT, user="u", **{"pass": "right"}), line(b"INFO", INFO))
    raw.received()
    assert node.members.remotes
    return raw


@pytest.mark.parametrize("password", ["right", RIGHT])
def test_reload_checks_user_and_password_again(password: str) -> None:
    """Also hashed ones; connections during their handshake are skipped."""
    node = Network().node("a", user="u", password=password)
    node.context.defer_to_thread = maybeDeferred
    raw, other = admitted_route(node), accepted(node)
    assert reloaded(raw, no_advertise=True) is None
    assert reloaded(raw, user="v") is ClosedState.AUTHENTICATION_VIOLATION
    assert raw.received() == ["-ERR 'Authorization Violation'"]
    assert not node.members.remotes
    assert other.state is None


def test_reload_without_a_change_checks_no_password() -> None:
    """Hashes are expensive."""
    node = Network().node("a", user="u", password=RIGHT)
    node.context.defer_to_thread = maybeDeferred
    raw = admitted_route(node)
    node.context.defer_to_thread = lambda *call: pytest.fail("it was")
    assert reloaded(raw, no_advertise=True) is None
    assert reloaded(raw, user="", password="") is None


def test_route_may_disconnect_during_the_check_of_a_reload() -> None:
    node = Network().node("a", user="u", password="right")
    raw = admitted_route(node)
    check: Deferred[Any] = Deferred()
    node.context.defer_to_thread = lambda *call: check
    assert reloaded(raw, password=RIGHT) is None
    raw.protocol.close(ClosedState.CLIENT_CLOSED)
    check.callback(False)
    assert raw.state is ClosedState.CLIENT_CLOSED
