"""Gateways as a server part, with real sockets and TLS."""

from __future__ import annotations

import json
import socket
from pathlib import Path
from typing import Any

import pytest
import pytest_twisted
from twisted.internet import reactor
from twisted.internet.protocol import Protocol

from pubsub.config.build import configure
from pubsub.config.options import Options
from pubsub.errors import InvalidOption, ListenError, ReloadRefused
from pubsub.server import PubSubServer
from pubsub.values.accounts import AccountOptions
from tests.support.certs import Authority, Issued
from tests.support.patience import until


def options_of(name: str, *others: str, extra: str = "", top: str = "") -> Options:
    """Return the options of a server in that cluster.

    :param others: entries of ``gateways``.
    """
    return configure(
        text=f"""listen: "127.0.0.1:-1"
        {top}
        gateway {{ name: {name}, listen: "127.0.0.1:-1", gateways: [ {", ".join(others)} ]
        {extra} }}""",
        path="f",
    ).options


def entry(server: PubSubServer, host: str = "127.0.0.1", **more: str) -> str:
    """Return the entry for a server in ``gateways`` of another cluster."""
    keys = "".join(f", {key} {value}" for key, value in more.items())
    name = server.options.gateway.name
    return f'{{ name: {name}, url: "nats://{host}:{server.gateways.port}"{keys} }}'


def linked(*servers: PubSubServer) -> bool:
    """Whether each of these servers has an outbound and an inbound gateway."""
    return all(server.gateways.outbound() and server.gateways.inbound() for server in servers)


@pytest_twisted.inlineCallbacks
def test_server_without_gateways_has_no_gateway_table() -> Any:
    options = configure(text="listen: '127.0.0.1:-1', cluster { port: -1 }", path="f").options
    one = PubSubServer(options, reactor)
    yield one.open()
    assert one.gateways.table is None
    assert not [*one.gateways.outbound(), *one.gateways.inbound(), *one.gateways.addresses()]
    assert (one.gateways.port, one.gateways.address) == (0, ("", 0))
    yield one.close()


@pytest_twisted.inlineCallbacks
def test_two_clusters_connect_and_disconnect(tmp_path: Path) -> Any:
    """The cluster has the name of the gateway; the ports file has its address."""
    one = PubSubServer(options_of("A", top=f'ports_file_dir: "{tmp_path}"'), reactor)
    yield one.open()
    assert one.info.cluster == "A"
    assert not one.info.cluster_dynamic
    port = one.gateways.port
    assert one.gateways.addresses() == [("127.0.0.1", port)]
    assert one.gateways.address == ("127.0.0.1", port)
    [file] = tmp_path.iterdir()
    assert json.loads(file.read_text())["gateway"] == [f"nats://127.0.0.1:{port}"]
    two = PubSubServer(options_of("B", entry(one)), reactor)
    yield two.open()
    yield until(lambda: linked(one, two))
    assert [each.name for each in one.gateways.outbound()] == ["B"]
    assert [each.name for each in one.gateways.inbound()] == ["B"]
    yield two.close()
    yield until(lambda: not one.gateways.outbound() and not one.gateways.inbound())
    yield one.close()
    assert one.gateways.table is not None
    assert one.gateways.table.alive == 0


@pytest_twisted.inlineCallbacks
def test_members_announce_other_clusters_to_each_other() -> Any:
    """A member without configured gateways connects to the clusters that other members announce."""
    east = PubSubServer(options_of("A"), reactor)
    yield east.open()
    cluster = 'cluster { listen: "127.0.0.1:-1", routes: [ %s ] }'
    one = PubSubServer(options_of("B", entry(east), top=cluster % ""), reactor)
    yield one.open()
    route = f'"nats://127.0.0.1:{one.cluster.port}"'
    two = PubSubServer(options_of("B", top=cluster % route), reactor)
    yield two.open()
    yield until(lambda: len(east.gateways.inbound()) == 2)
    # and the other cluster has received all their addresses
    assert east.gateways.table is not None
    urls = {f"127.0.0.1:{server.gateways.port}" for server in (one, two)}
    yield until(lambda: set(east.gateways.table.remotes["B"].urls) == urls)
    for server in (two, one, east):
        yield server.close()


@pytest_twisted.inlineCallbacks
def test_in_lame_duck_mode_no_new_gateway_is_accepted() -> Any:
    """Existing ones stay to the end."""
    one = PubSubServer(options_of("A"), reactor)
    yield one.open()
    two = PubSubServer(options_of("B", entry(one)), reactor)
    yield two.open()
    yield until(lambda: linked(one, two))
    one._clients.send_lame_duck_info()
    yield until(lambda: is_closed(one.gateways.port))
    assert linked(one, two)
    yield two.close()
    yield one.close()


def is_closed(port: int) -> bool:
    """Whether the port refuses connections."""
    try:
        socket.create_connection(("127.0.0.1", port)).close()
    except ConnectionRefusedError:
        return True
    except ConnectionResetError:
        # the port was closed while this connection waited to be accepted
        return True
    return False


@pytest_twisted.inlineCallbacks
def test_new_account_has_no_interest_in_other_clusters_at_first() -> Any:
    one = PubSubServer(options_of("A"), reactor)
    yield one.open()
    two = PubSubServer(options_of("B", entry(one)), reactor)
    yield two.open()
    yield until(lambda: linked(one, two))
    [gateway] = two.gateways.outbound()
    one.accounts.update(AccountOptions("NEW"))
    one.router.flush()
    yield until(lambda: "NEW" in gateway.interest.accounts)
    yield two.close()
    yield one.close()


def encrypted(issued: Issued, authority: Authority) -> str:
    """Return a ``tls`` block."""
    return (
        f'tls {{ cert_file: "{issued.cert_file}", key_file: "{issued.key_file}",'
        f' ca_file: "{authority.cert_file}" }}'
    )


@pytest_twisted.inlineCallbacks
def test_reload_changes_only_the_certificates_of_gateways(tmp_path: Path) -> Any:
    authority = Authority(tmp_path)
    first = authority.issue("first", names=["localhost"], both=True)
    second = authority.issue("second", names=["localhost"], both=True)
    wanted = [options_of("A", extra=encrypted(first, authority))]
    one = PubSubServer(wanted[0], reactor, read_options=lambda: wanted[-1])
    yield one.open()
    assert one.gateways.tls_not_after > 0
    two = PubSubServer(
        options_of("B", entry(one, "localhost"), extra=encrypted(first, authority)), reactor
    )
    yield two.open()
    yield until(lambda: bool(two.gateways.outbound()))
    [gateway] = two.gateways.outbound()
    assert gateway.tls.version
    assert "first" in gateway.tls.peer_certificates[0].subject
    wanted.append(options_of("A", extra=encrypted(second, authority)))
    one.reload()
    gateway.abort()
    yield until(lambda: two.gateways.outbound() and two.gateways.outbound()[0] is not gateway)
    [gateway] = two.gateways.outbound()
    assert "second" in gateway.tls.peer_certificates[0].subject
    for extra, error in (
        (encrypted(second, authority) + ", reject_unknown: true", ReloadRefused),
        ("", ReloadRefused),
        ("tls { cert_file: gone, key_file: gone }", InvalidOption),
    ):
        wanted.append(options_of("A", extra=extra))
        with pytest.raises(error):
            one.reload()
    yield two.close()
    yield one.close()


@pytest_twisted.inlineCallbacks
def test_port_in_use_prevents_the_start() -> Any:
    one = PubSubServer(options_of("A"), reactor)
    yield one.open()
    gateway = f'gateway {{ name: B, listen: "127.0.0.1:{one.gateways.port}" }}'
    text = f'listen: "127.0.0.1:-1"\n{gateway}'
    two = PubSubServer(configure(text=text, path="f").options, reactor)
    with pytest.raises(ListenError, match="gateway"):
        yield two.open()
    yield one.close()


def test_missing_certificates_prevent_the_start() -> None:
    """Also those for another cluster."""
    broken = "tls { cert_file: gone, key_file: gone }"
    for options in (
        options_of("A", extra=broken),
        options_of("A", f'{{ name: B, url: "nats://b:1", {broken} }}'),
    ):
        with pytest.raises(InvalidOption, match="gone"):
            PubSubServer(options, reactor)


class GatewayClient(Protocol):
    """A client in this process."""

    def __init__(self, server: PubSubServer, user: str, line: bytes) -> None:
        self.received = b""
        server.connect_in_process(self)
        self.send(b'CONNECT {"headers":true,"user":"%b","pass":"p"}' % user.encode())
        self.send(line)

    def send(self, line: bytes) -> None:
        """Send a line and a PING; the PONG arrives after all effects of the line."""
        self.transport.write(line + b"\r\nPING\r\n")

    def dataReceived(self, data: bytes) -> None:
        """Store received data."""
        self.received += data


@pytest_twisted.inlineCallbacks
def test_request_info_names_the_clusters_of_the_requester() -> Any:
    """A new connection between the clusters changes it."""
    accounts = """accounts {
        A { users [ { user: a, password: p } ]
            imports [ { service: { account: B, subject: ask }, share: true } ] }
        B { users [ { user: b, password: p } ], exports [ { service: ask } ] }
    } """
    one = PubSubServer(options_of("A", top=accounts), reactor)
    yield one.open()
    service = GatewayClient(one, "b", b"SUB ask 1")
    yield until(lambda: b"PONG" in service.received)
    requester = GatewayClient(one, "a", b"PUB ask 0\r\n")
    yield until(lambda: b'"user":"a"' in service.received)
    assert b'"alts"' not in service.received
    two = PubSubServer(options_of("B", entry(one)), reactor)
    yield two.open()
    yield until(lambda: linked(one, two))
    requester.send(b"PUB ask 0\r\n")
    yield until(lambda: b'"cluster":"A","alts":["B"],' in service.received)
    yield two.close()
    yield until(lambda: not one.gateways.outbound())
    service.received = b""
    requester.send(b"PUB ask 0\r\n")
    yield until(lambda: b'"cluster":"A","kind"' in service.received)
    yield one.close()
