"""A stranger tries each listener, under each way to configure logins.

It has no secret, but knows the names of users, and has a certificate from a public authority. It
comes from 127.0.0.2, which stands for another machine.
"""

from __future__ import annotations

import json
import socket
import ssl
from contextlib import ExitStack, suppress
from typing import Any

import pytest
import pytest_twisted
from twisted.internet import reactor
from twisted.internet.threads import deferToThread
from twisted.logger import capturedLogs, formatEvent
from websockets.exceptions import WebSocketException
from websockets.sync.client import connect as connect_websocket

from pubsub.config.build import configure
from pubsub.config.options import Options
from pubsub.errors import InvalidOption
from pubsub.monitor.healthz import HealthzOptions, healthz
from pubsub.server import PubSubServer
from tests.support.certs import Authority
from tests.support.client import Wire, dial
from tests.support.credentials import minted
from tests.support.finished import finished
from tests.support.ports import free_port

ELSEWHERE = "127.0.0.2"
NAME = "CN=app"
USER = f'user: "{NAME}", password: secret'
OWN_PORT = 'listen: "127.0.0.1:-1"'

LOGINS = {
    "none": "",
    "user": f"authorization {{ {USER} }}",
    "token": "authorization { token: secret }",
    "users": f"authorization {{ users: [{{ {USER} }}] }}",
    "nkey": f"authorization {{ users: [{{ nkey: {minted.USER} }}] }}",
    "accounts": f"accounts {{ A {{ users: [{{ {USER} }}] }} }}",
    "operator": f'operator: "{minted.jwt("operator")}", resolver: MEMORY'
    f", system_account: {minted.ACCOUNT}"
    f', resolver_preload {{ {minted.ACCOUNT}: "{minted.jwt("account")}" }}',
    "callout": f"authorization {{ timeout: 0.2, users: [{{ {USER} }}]"
    f', auth_callout {{ issuer: {minted.ACCOUNT}, auth_users: ["{NAME}"] }} }}',
    "oidc": 'authorization { oidc { issuer: "http://127.0.0.1:NOBODY", audience: app'
    ", permissions { publish: x } } }",
    "system user": f'accounts {{ "$SYS" {{ users: [{{ {USER} }}] }} }}',
    "certificates": "tls { CERT, CA, verify: true }",
    "mapped certificates": "tls { CERT, CA, verify_and_map: true }"
    f', authorization {{ users: [{{ user: "{NAME}" }}] }}',
    "only websocket": f"websocket {{ {OWN_PORT}, no_tls: true, authorization {{ {USER} }} }}",
    "only mqtt": f"STREAMS, mqtt {{ {OWN_PORT}, authorization {{ {USER} }} }}",
    "only leaf nodes": f"leafnodes {{ {OWN_PORT}, authorization {{ {USER} }} }}",
}

ROUTES = 'routes: ["nats://127.0.0.1:NOBODY", "nats://%s:NOBODY"]'
MEMBERS, WITH_STRANGER = ROUTES % "localhost", ROUTES % ELSEWHERE
CLUSTER, GATEWAY = (
    'cluster { name: c, listen: "ALL:PORT", ',
    'gateway { name: c, listen: "ALL:PORT", ',
)
#: ``ALL`` is every address of the machine.
LISTENERS = {
    "client": "",
    "websocket": 'websocket { listen: "ALL:PORT", no_tls: true }',
    "mqtt": 'STREAMS, mqtt { listen: "ALL:PORT" }',
    "http": 'http_gateway { listen: "ALL:PORT", no_tls: true }',
    "monitoring": 'http: "ALL:PORT"',
    "leaf": 'leafnodes { listen: "ALL:PORT" }',
    "leaf verify": 'leafnodes { listen: "ALL:PORT", tls { CERT, CA, verify: true } }',
    "leaf public": 'leafnodes { listen: "ALL:PORT", tls { CERT, verify: true } }',
    "leaf anonymous": 'leafnodes { listen: "ALL:PORT", allow_anonymous: true }',
    "route seed": CLUSTER + 'routes: ["nats://127.0.0.1:NOBODY"] }',
    "route members": CLUSTER + MEMBERS + " }",
    "route listed": CLUSTER + WITH_STRANGER + " }",
    "route loopback": CLUSTER.replace("ALL", "127.0.0.1") + "}",
    "route password": CLUSTER + f"authorization {{ {USER} }} }}",
    "route authority": CLUSTER + "tls { CERT, CA } }",
    "route public": CLUSTER + MEMBERS + ", tls { CERT } }",
    "route anonymous": CLUSTER + "allow_anonymous: true }",
    "gateway": GATEWAY + "}",
    "gateway loopback": GATEWAY.replace("ALL", "127.0.0.1") + "}",
    "gateway password": GATEWAY + f"authorization {{ {USER} }} }}",
    "gateway pinned": GATEWAY + f'tls {{ CERT, pinned_certs: ["{"0" * 64}"] }} }}',
    "gateway public": GATEWAY + "tls { CERT } }",
    "gateway anonymous": GATEWAY + "allow_anonymous: true }",
}

#: What becomes of the stranger: it is admitted (!) or refused (-), the server does not start (S),
#: or the port is on loopback (L). The columns are those of LOGINS. The table shows that a port for
#: clients, once it is written, stays open if the only logins are those of other ports.
TABLE = """
                   no us to us nk ac op ca oi sy ce ma ws mq lf
client             !  -  -  -  -  -  -  -  -  !  -  -  L  L  L
websocket          !  -  -  -  -  -  -  -  -  !  !  -  -  !  !
mqtt               !  -  -  -  -  -  -  -  -  !  !  -  !  -  !
http               !  -  -  -  -  -  -  -  -  !  !  -  !  !  !
monitoring         !  -  -  -  -  -  -  -  -  -  -  -  -  -  -
leaf               !  -  -  -  -  -  -  -  -  !  S  -  !  !  -
leaf verify        -  -  -  -  -  -  -  -  -  -  -  -  -  -  -
leaf public        S  -  -  -  -  -  -  -  -  S  S  -  S  S  -
leaf anonymous     !  -  -  -  -  -  -  -  -  !  !  -  !  !  -
route seed         !  S  S  S  S  S  S  S  S  S  S  S  S  S  S
route members      !  -  -  -  -  -  -  -  -  -  -  -  -  -  -
route listed       !  !  !  !  !  !  !  !  !  !  !  !  !  !  !
route loopback     !  -  -  -  -  -  -  -  -  -  -  -  -  -  -
route password     -  -  -  -  -  -  -  -  -  -  -  -  -  -  -
route authority    -  -  -  -  -  -  -  -  -  -  -  -  -  -  -
route public       !  -  -  -  -  -  -  -  -  -  -  -  -  -  -
route anonymous    !  !  !  !  !  !  !  !  !  !  !  !  !  !  !
gateway            !  S  S  S  S  S  S  S  S  S  S  S  S  S  S
gateway loopback   !  -  -  -  -  -  -  -  -  -  -  -  -  -  -
gateway password   -  -  -  -  -  -  -  -  -  -  -  -  -  -  -
gateway pinned     -  -  -  -  -  -  -  -  -  -  -  -  -  -  -
gateway public     !  S  S  S  S  S  S  S  S  S  S  S  S  S  S
gateway anonymous  !  !  !  !  !  !  !  !  !  !  !  !  !  !  !
"""
EXPECTED = {
    (line[:18].strip(), login): mark
    for line in TABLE.splitlines()[2:]
    for login, mark in zip(LOGINS, line[18:].split(), strict=True)
}
#: For each rule: what switches it off, and a cell that shows it.
RULES = {
    "start check": ("pubsub.config.validate.validate_links", "route seed", "user"),
    "start check of gateways": ("pubsub.config.validate.validate_links", "gateway", "token"),
    "address check": ("pubsub.cluster.authorization.checks_addresses", "route members", "user"),
    "address check of gateways": (
        "pubsub.cluster.authorization.checks_addresses",
        "gateway loopback",
        "system user",
    ),
    "address check with TLS": (
        "pubsub.cluster.authorization.checks_addresses",
        "route public",
        "user",
    ),
    "leaf nodes": ("pubsub.config.validate.validate_links", "leaf", "certificates"),
    "public authorities": ("pubsub.config.validate.validate_certificates", "leaf public", "none"),
    "monitoring": ("pubsub.monitor.pages.Caller.sees_only_figures", "monitoring", "only mqtt"),
    "client port": ("pubsub.config.build.with_default_host", "client", "only mqtt"),
}


class Stranger(ExitStack):
    """Each method for a kind of port returns whether the server has let it in."""

    def __init__(self, port: int, context: ssl.SSLContext | None, login: dict[str, str]) -> None:
        super().__init__()
        self._port, self._context, self._login = port, context, login

    def enters(self, kind: str) -> bool:
        with suppress(ConnectionError, ssl.SSLError, WebSocketException):
            self._wire = self.enter_context(Wire(dial(self._port, source=ELSEWHERE)))
            return bool(getattr(self, kind)())
        return False

    def _secure(self) -> None:
        if self._context is not None:
            self._wire.secure(self._context)

    def _lines(self, info: dict[str, Any] | None = None, **fields: Any) -> bytes:
        lines = [f"CONNECT {json.dumps({'verbose': False, **fields, **self._login})}"]
        lines += [f"INFO {json.dumps(info)}"] if info else []
        return "\r\n".join([*lines, "PING", ""]).encode()

    def gets_pong(self, lines: bytes) -> bool:
        self._wire.send(lines)
        return b"PONG\r\n" in self._wire

    def client(self, **fields: Any) -> bool:
        assert self._wire.readline().startswith(b"INFO")
        self._secure()
        return self.gets_pong(self._lines(**fields))

    def leaf(self) -> bool:
        return self.client(name="stranger", server_id="NX")

    def route(self) -> bool:
        self._secure()
        info = {"server_id": "NX", "server_name": "stranger", "cluster": "c", "proto": 1}
        return self.gets_pong(self._lines(info, name="NX", cluster="c"))

    def gateway(self) -> bool:
        self._secure()
        info = {"server_id": "NX", "server_name": "stranger", "gateway": "other"}
        return self.gets_pong(self._lines(info, name="NX", gateway="other"))

    def websocket(self) -> bool:
        with connect_websocket(
            f"ws://127.0.0.1:{self._port}", sock=self._wire.socket
        ) as connection:
            connection.send(self._lines())
            return any(b"PONG" in frame for frame in connection)

    def mqtt(self) -> bool:
        user = self._login.get("user", "").encode()
        body = b"\0\4MQTT\4" + (b"\x82" if user else b"\2") + b"\0\0\0\1x"
        body += bytes([0, len(user)]) + user if user else b""
        self._wire.send(bytes([0x10, len(body)]) + body)
        return self._wire.read(4) == b"\x20\2\0\0"

    def monitoring(self) -> bool:
        """Figures are for everybody, so this asks for more. All of 127.0.0.0/8 is local here,
        so it comes as a page whose name leads to the server."""
        self._wire.send(b"GET /stacksz HTTP/1.0\r\nHost: stranger.example\r\n\r\n")
        return b"test_strangers.py" in self._wire.read()

    def http(self) -> bool:
        lines = ["POST /v1/publish/orders HTTP/1.0", "Host: 127.0.0.1", "Content-Length: 0"]
        if self._login:
            lines.append("Authorization: Basic Q049YXBwOg==")
        self._wire.send("\r\n".join([*lines, "", ""]).encode())
        status = int(self._wire.readline().split()[1])
        # A callout that does not answer is a 503.
        assert status in (204, 401, 503)
        return status == 204


class Site:
    """Starts the server of a cell, and sends the stranger."""

    def __init__(self, directory: Any) -> None:
        own, self.public = Authority(directory, "own"), Authority(directory, "public")
        server, stranger = own.issue("server", both=True), self.public.issue("x", both=True)
        self._words = {
            "CERT": f'cert_file: "{server.cert_file}", key_file: "{server.key_file}"',
            ", CA": f', ca_file: "{own.cert_file}"',
            "NOBODY": str(free_port()),
        }
        self._context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        self._context.check_hostname, self._context.verify_mode = False, ssl.CERT_NONE
        self._context.load_cert_chain(stranger.cert_file, stranger.key_file)

    def _text(self, listener: str, login: str, store: Any) -> str:
        block, logins = LISTENERS[listener], LOGINS[login]
        name = block.removeprefix("STREAMS, ").partition(" ")[0]
        if name and f"{name} {{" in logins:
            block, logins = f"{block[:-1]}, authorization {{ {USER} }} }}", ""
        if "gateway" in listener and "leafnodes" in logins:
            logins += "\nsystem_account: S, accounts { S {} }"
        streams = f'server_name: s, jetstream {{ store_dir: "{store.as_posix()}" }}'
        text = f"{block}\n{logins}".replace("STREAMS", streams, 1).replace("STREAMS, ", "")
        for word, meaning in self._words.items():
            text = text.replace(word, meaning)
        return text

    async def outcome(self, listener: str, login: str, store: Any) -> str:
        port, kind = free_port(), listener.partition(" ")[0]
        text = self._text(listener, login, store).replace(":PORT", f":{port}")
        try:
            written = configure(text=text.replace('"ALL:', '"0.0.0.0:')).options
        except InvalidOption as error:
            return "S" if "anybody" in str(error) else str(error)
        if kind == "client" and written.host == "127.0.0.1":
            return "L"
        # The test itself stays on loopback.
        flags = {"host": "127.0.0.1", "port": port if kind == "client" else -1}
        options = configure(text=text.replace('"ALL:', '"127.0.0.1:'), flags=flags).options
        has_tls = options.tls if kind == "client" else "CERT" in LISTENERS[listener]
        context = self._context if has_tls else None
        await (server := PubSubServer(options, reactor)).open()
        try:
            for known in {}, {"user": NAME}:
                with Stranger(port, context, known) as stranger:
                    if await deferToThread(stranger.enters, kind):
                        return "!"
            return "-"
        finally:
            await server.close()


@pytest.fixture(scope="module")
def site(tmp_path_factory):
    try:
        socket.create_server((ELSEWHERE, 0)).close()
    except OSError:
        pytest.skip(f"this machine has no address {ELSEWHERE}")
    made = Site(tmp_path_factory.mktemp("certificates"))
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("SSL_CERT_FILE", made.public.cert_file)
        yield made


@pytest.mark.parametrize("listener", LISTENERS)
@pytest_twisted.ensureDeferred
async def test_stranger_enters_only_where_the_table_says(site, listener, tmp_path):
    found = {
        login: await site.outcome(listener, login, tmp_path / str(number))
        for number, login in enumerate(LOGINS)
    }
    assert found == {login: EXPECTED[listener, login] for login in LOGINS}


@pytest.mark.parametrize("rule", RULES)
@pytest_twisted.ensureDeferred
async def test_table_fails_without_each_rule(site, rule, tmp_path, monkeypatch):
    function, listener, login = RULES[rule]
    assert EXPECTED[listener, login] != "!"
    is_default = function.endswith("with_default_host")
    monkeypatch.setattr(function, lambda options, *rest: options if is_default else False)
    if function.endswith("validate_links"):
        # The server repeats the check, and its ports on loopback would check addresses.
        monkeypatch.setattr("pubsub.parts.links.validate_links", lambda *all: None)
        monkeypatch.setattr("pubsub.cluster.authorization.checks_addresses", lambda *all: False)
    assert await site.outcome(listener, login, tmp_path) == "!"


@pytest.mark.parametrize(("kind", "block"), [("route", "cluster"), ("gateway", "gateway")])
@pytest_twisted.ensureDeferred
async def test_refusal_names_its_remedies_and_a_reload_closes_no_link(site, kind, block):
    port = free_port()

    def read(more: str) -> Options:
        own = f'{block} {{ name: c, listen: "127.0.0.1:{port}", {more} }}'
        return configure(text=f"{OWN_PORT}, {LOGINS['user']}, {own}", path="f").options

    options = read("allow_anonymous: true")
    await (server := PubSubServer(options, reactor, read_options=lambda: options)).open()
    with Stranger(port, None, {}) as earlier:
        assert await deferToThread(earlier.enters, kind)
        options = read("")
        server.reload()
        with capturedLogs() as events, Stranger(port, None, {}) as later:
            assert not await deferToThread(later.enters, kind)
        assert await deferToThread(earlier.gets_pong, b"PING\r\n")
    [warning] = finished(healthz(server, HealthzOptions())).page["warnings"]
    assert (warning["condition"], ELSEWHERE in warning["warning"]) == ("stranger_refused", True)
    assert any(f"{warning['warning']}. {warning['remedy']}" in formatEvent(it) for it in events)
    await server.close()
