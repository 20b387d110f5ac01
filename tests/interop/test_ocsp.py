"""OCSP with the same certificates, responder and clients in this server and in nats-server."""

from __future__ import annotations

import json
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import pytest
from cryptography.x509.ocsp import load_der_ocsp_response

from pubsub.testing.child import OWN_COMMAND, ChildServer, ServerFailed
from tests.support.certs import Authority, Issued
from tests.support.client import Client
from tests.support.json_differences import differences
from tests.support.ocsp_responder import OcspResponder
from tests.support.pages import page
from tests.support.patience import wait_for
from tests.support.ports import free_port
from tests.support.status_client import visit
from tests.support.tls_peer import client_context

pytestmark = pytest.mark.interop

ACCOUNTS = """
accounts {
  A { users: [ { user: a, password: a } ] }
  $SYS { users: [ { user: sys, password: sys } ] }
}
no_auth_user: a
"""


@pytest.fixture(autouse=True)
def own_directory(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Servers store responses in the working directory."""
    monkeypatch.chdir(tmp_path)


@pytest.fixture
def responder(tmp_path: Path) -> Iterator[OcspResponder]:
    with OcspResponder(Authority(tmp_path)) as one:
        yield one


@pytest.fixture
def commands(followed_server: str) -> Sequence[Sequence[str]]:
    """This server and nats-server."""
    return OWN_COMMAND, (followed_server,)


def tls(ca: Authority, issued: Issued, *lines: str) -> str:
    files = (issued.cert_file, issued.key_file, ca.cert_file)
    names = ("cert_file", "key_file", "ca_file")
    pairs = [f'{name}: "{file}"' for name, file in zip(names, files, strict=True)]
    return "tls { " + "\n".join([*pairs, *lines]) + " }\n"


@contextmanager
def closing(server: ChildServer) -> Iterator[None]:
    """Stop a running server at the end."""
    try:
        yield
    finally:
        server.stop()


def started(folder: Path, config: str, command: Sequence[str]) -> ChildServer | None:
    """Start a server; return ``None`` if it does not start."""
    folder.mkdir()
    server = ChildServer(folder, f'store_dir: "{folder}"\n{config}', command=command)
    try:
        return server.start()
    except ServerFailed:
        assert "OCSP" in server.log
        return None


@pytest.mark.parametrize(
    ("mode", "must_staple", "status"),
    [
        ("always", False, "good"),
        ("always", False, "revoked"),
        ("always", False, "expired"),
        ("always", False, "wrong signer"),
        ("always", False, "unreachable"),
        ("auto", False, "good"),
        ("auto", True, "good"),
        ("auto", True, "revoked"),
        ("auto", True, "unreachable"),
        ("must", False, "revoked"),
        ("must", True, "revoked"),
        ("never", True, "good"),
    ],
)
def test_responses_are_stapled_in_the_same_cases(
    responder: OcspResponder, commands, tmp_path: Path, mode: str, must_staple: bool, status: str
) -> None:
    ca = responder.authority
    issued = responder.issue("server", must_staple=must_staple)
    if status == "expired":
        responder.changes = {"ends": -10.0}
    elif status == "wrong signer":
        responder.changes = {"impostor": ca.issue("impostor")}
    elif status == "unreachable":
        responder.stop()
    else:
        responder.status = status
    config = tls(ca, issued) + f"ocsp {{ mode: {mode} }}"
    outcomes = []
    for index, command in enumerate(commands):
        folder = tmp_path / str(index)
        server = started(folder, config, command)
        if server is None:
            outcomes.append(("not started", [], False))
            continue
        with closing(server):
            staple, answer = visit(server.port, ca)
        files = sorted((folder / "ocsp").iterdir()) if (folder / "ocsp").exists() else []
        # each response has another signature, and the server may have requested one more
        stored = [response_of(file.read_bytes()) for file in files]
        assert stored == ([response_of(staple)] if staple else [])
        outcomes.append((answer, [file.name for file in files], bool(staple)))
    assert outcomes[0] == outcomes[1]


def response_of(data: bytes) -> tuple[int, object]:
    """The certificate of an OCSP response, and its status."""
    response = load_der_ocsp_response(data)
    return response.serial_number, response.certificate_status


class Listener(Client):
    """Receives events of the system account over TLS."""

    def __init__(self, server: ChildServer, ca: Authority, certificate: Issued) -> None:
        context = client_context(
            ca.cert_file, certificate=(certificate.cert_file, certificate.key_file)
        )
        super().__init__(server.port)
        self.secure(context)
        self.connect(**{"user": "sys", "pass": "sys"}).subscribe("$SYS.SERVER.*.OCSP.>")

    def events(self, count: int) -> list[tuple[str, Any]]:
        """Return the subject, without the server's id, and content of each event.

        :param count: of events to wait for, since nats-server publishes them later.
        """
        self.sync()
        self.wait_until(lambda: len(self.messages) >= count)
        return [(it.subject.partition(".OCSP.")[2], json.loads(it.payload)) for it in self.messages]


@pytest.mark.parametrize(
    ("status", "options"),
    [
        ("good", ""),
        ("revoked", ""),
        ("unknown", ""),
        ("unknown", "unknown_is_good: true"),
        ("revoked", "warn_only: true"),
        ("expired", ""),
        ("wrong signer", ""),
        ("delegate", ""),
        ("unreachable", ""),
        ("unreachable", "allow_when_ca_unreachable: true"),
        ("slow", "ca_timeout: 0.1"),
    ],
)
def test_clients_are_refused_in_the_same_cases(
    responder: OcspResponder, commands, tmp_path: Path, status: str, options: str
) -> None:
    ca = responder.authority
    client = responder.issue("client", client=True)
    friend = ca.issue("friend", client=True)
    signers = {
        "expired": {"ends": -100.0},
        "wrong signer": {"impostor": ca.issue("impostor")},
        "delegate": {"signer": ca.issue("delegate", client=True, ocsp_signing=True)},
    }
    responder.changes = signers.get(status, {})
    responder.status = status if status in ("revoked", "unknown") else "good"
    if status == "slow":
        responder.delay = 0.5
    if status == "unreachable":
        responder.stop()
    checked = f"verify: true\nocsp_peer {{ verify: true, {options} }}"
    config = tls(ca, ca.issue("server"), checked) + ACCOUNTS + "ocsp_cache: false"
    outcomes = []
    for index, command in enumerate(commands):
        server = started(tmp_path / str(index), config, command)
        assert server is not None
        with closing(server):
            listener = Listener(server, ca, friend)
            answer = visit(server.port, ca, client).answer[:6]
            outcomes.append((answer, listener.events(0 if answer else 2)))
            listener.close()
    (ours, our_events), (theirs, their_events) = outcomes
    assert ours == theirs
    assert [subject for subject, _ in our_events] == [subject for subject, _ in their_events]
    for (subject, event), (_, other) in zip(our_events, their_events, strict=True):
        assert list(event) == list(other)
        for each in (event, other):
            del each["server"], each["id"], each["timestamp"]
        assert list(differences(event, other)) == [], subject


@pytest.mark.parametrize("order", [(0, 1), (1, 0)], ids=["ours first", "theirs first"])
def test_each_server_reads_the_cache_of_the_other(
    responder: OcspResponder, commands, tmp_path: Path, order: tuple[int, int]
) -> None:
    ca = responder.authority
    client = responder.issue("client", client=True)
    config = tls(ca, ca.issue("server"), "verify: true\nocsp_peer: true")
    config += f'ocsp_cache {{ type: local, local_store: "{tmp_path / "rc"}" }}'
    for index in order:
        server = started(tmp_path / str(index), config, commands[index])
        assert server is not None
        with closing(server):
            assert visit(server.port, ca, client).answer.startswith(b"PONG")
    assert len(responder.requests) == 1


class Links:
    """Two servers with stapling, which are linked.

    :param block: ``cluster`` for members of a cluster, ``gateway`` for two clusters.
    """

    def __init__(self, responder: OcspResponder, folder: Path, block: str) -> None:
        self._responder = responder
        self._folder = folder
        self._block = block
        self._ports = {name: free_port() for name in ("one", "two")}
        self._issued = {name: responder.issue(name, both=True) for name in self._ports}

    def start(self, name: str, command: Sequence[str], *others: str) -> ChildServer:
        """Start a server, which connects to the others."""
        secured = tls(self._responder.authority, self._issued[name], "verify: true, timeout: 10")
        urls = {other: f"nats://127.0.0.1:{self._ports[other]}" for other in others}
        if self._block == "cluster":
            remotes = f"name: C, routes: {json.dumps(list(urls.values()))}"
        else:
            known = ", ".join(f'{{ name: {each}, url: "{url}" }}' for each, url in urls.items())
            remotes = f"name: {name}, gateways: [ {known} ]"
        config = (
            f'server_name: {name}, http: "127.0.0.1:-1", ocsp {{ mode: always }}\n'
            f'{self._block} {{ listen: "127.0.0.1:{self._ports[name]}", {remotes}\n{secured} }}'
        )
        server = started(self._folder / name, config, command)
        assert server is not None
        return server

    def revoke(self, name: str) -> None:
        """Revoke the certificate of a server, which continues with its last response."""
        self._responder.statuses[self._issued[name].certificate.serial_number] = "revoked"


def linked(server: ChildServer) -> bool:
    """Whether a server has a route, or gateways in both directions."""
    routes, gateways = page(server, "routez")["num_routes"], page(server, "gatewayz")
    return bool(routes or (gateways.get("outbound_gateways") and gateways.get("inbound_gateways")))


@pytest.mark.parametrize("block", ["cluster", "gateway"])
def test_linked_servers_staple_for_each_other(
    responder: OcspResponder, tmp_path: Path, block: str
) -> None:
    links = Links(responder, tmp_path, block)
    one = links.start("one", OWN_COMMAND)
    with closing(one):
        two = links.start("two", OWN_COMMAND, "one")
        with closing(two):
            wait_for(lambda: linked(one) and linked(two), "the links")


def test_nats_server_connects_to_this_server(
    responder: OcspResponder, commands, tmp_path: Path
) -> None:
    """It requires a response with the certificate."""
    links = Links(responder, tmp_path, "cluster")
    one = links.start("one", commands[0])
    with closing(one):
        two = links.start("two", commands[1], "one")
        with closing(two):
            wait_for(lambda: linked(one) and linked(two), "the routes")


def test_server_with_a_revoked_certificate_is_refused(
    responder: OcspResponder, commands, tmp_path: Path
) -> None:
    links = Links(responder, tmp_path, "cluster")
    two = links.start("two", commands[1], "one")
    with closing(two):
        links.revoke("two")
        one = links.start("one", commands[0])
        with closing(one):
            wait_for(lambda: "Router peer: revoked" in one.log, "the refusal")
            assert not linked(one)
