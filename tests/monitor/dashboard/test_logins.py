"""The monitoring port is no way around what guards the client port."""

from __future__ import annotations

import json
import socket
import ssl
import time
from collections.abc import Iterator
from contextlib import ExitStack, suppress
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest
import pytest_twisted
from websockets.exceptions import ConnectionClosed, InvalidStatus
from websockets.sync.client import connect

from pubsub.config.complete import IMPLIED_USER
from pubsub.config.options import Options
from pubsub.monitor.dashboard.admission import Visitor, login_refusal
from pubsub.testing.child import OWN_COMMAND, ChildServer, ServerFailed
from tests.auth.jwt.world import World
from tests.server.conftest import Serve, serve
from tests.support.certs import Authority
from tests.support.patience import PATIENCE

__all__ = ["serve"]

SITE = "https://nats.example"
BASE = f'http_port: -1, http_login_origins: "{SITE}"\n'
ANN = {"user": "ann", "pass": "p"}
ACCEPTED, VIOLATION = "PONG", "-ERR 'Authorization Violation'"
LOCAL = {
    "peer": "127.0.0.1", "reached": "127.0.0.1",
    "origin": "http://localhost:8222", "host": "localhost:8222",
}  # fmt: skip
REMOTE = {"peer": "192.0.2.9", "reached": "192.0.2.1", "origin": "http://n", "host": "n"}
#: Tests listen only on loopback.
_PUBLIC = "from pubsub.transport.listen import Listeners as L; L.bound_hosts = lambda _: ['::']; "
LISTED = {**REMOTE, "origin": SITE}
PUBLISHED = {**LOCAL, "peer": "192.0.2.9", "reached": "192.0.2.1"}
OPERATOR = {**REMOTE, "operator": True}


@pytest.mark.parametrize(
    ("browser", "server", "refusal"),
    [
        (LOCAL, {"required": False, "hosts": ["127.0.0.1"]}, ""),
        ({**LOCAL, "peer": "::1", "origin": "http://[::1]", "host": "[::1]"}, {}, ""),
        (LOCAL, {"hosts": []}, "no clients over TCP"),
        ({**LOCAL, "origin": "http://localhost:3000"}, {}, "http_login_origins"),
        ({**LOCAL, "origin": "null", "host": ""}, {}, "http_login_origins"),
        ({**LOCAL, "origin": "http://n", "host": "n"}, {}, "http_login_origins"),
        ({**LOCAL, "peer": "192.0.2.9"}, {}, "http_login_origins"),
        ({**LOCAL, "peer": "127.0.0.6", "reached": "192.0.2.1"}, {}, "http_login_origins"),
        (REMOTE, {}, "http_login_origins"),
        (PUBLISHED, {"required": False}, "container needs http_users"),
        ({**PUBLISHED, "operator": True}, {"required": False}, ""),
        (LISTED, {}, ""),
        (LISTED, {"required": False}, "has no users"),
        (LISTED, {"hosts": ["192.0.2.1"]}, ""),
        (LISTED, {"hosts": ["198.51.100.1"]}, "The client port does not accept"),
        (LISTED, {"proxy": True}, "proxy_protocol"),
        (OPERATOR, {"required": False}, ""),
        (OPERATOR, {"hosts": ["127.0.0.1"]}, "The client port does not accept"),
        ({**OPERATOR, "origin": "http://other"}, {}, "http_login_origins"),
    ],
)
def test_addresses_and_origins(
    browser: dict[str, Any], server: dict[str, Any], refusal: str
) -> None:
    context: Any = SimpleNamespace(
        options=Options(http_login_origins=(SITE,), proxy_protocol="proxy" in server),
        required=server.get("required", True),
        listening_hosts=lambda: server.get("hosts", ["::"]),
    )
    found = login_refusal(Visitor(**browser), context)
    assert refusal in found if refusal else found == ""


class Setting:
    """A server, and programs that connect as the page does."""

    def __init__(self, directory: Path, stack: ExitStack) -> None:
        self._directory, self._stack = directory, stack

    def start(self, config: str, *, public: bool = False) -> None:
        """With ``public``, the client port seems to be open on all addresses."""
        command = (*OWN_COMMAND[:-1], _PUBLIC + OWN_COMMAND[-1]) if public else OWN_COMMAND
        self.server = self._stack.enter_context(ChildServer(self._directory, config, (), command))
        self.reload = self.server.reload

    def log_in(
        self, fields: dict[str, str] | None, origin: Any = "", tls: Any = None, **headers: str
    ) -> str:
        """Return the answer to PING, or why there is no WebSocket. ``None`` sends no CONNECT."""
        url = self.server.http_url
        try:
            self.socket = self._stack.enter_context(
                connect(
                    f"{url.replace('http', 'ws')}/dashboard/login", origin=origin or url, ssl=tls,
                    additional_headers=headers, proxy=None, open_timeout=PATIENCE,
                )
            )  # fmt: skip
        except InvalidStatus as error:
            return bytes(error.response.body).decode()
        line = f"CONNECT {json.dumps({**(fields or {}), 'verbose': False})}\r\n"
        return self.ping("" if fields is None else line)

    def ping(self, before: str = "") -> str:
        with suppress(ConnectionClosed):
            self.socket.send(f"{before}PING\r\n".encode())
        while True:
            try:
                text = self.socket.recv(PATIENCE, decode=True)
            except ConnectionClosed as error:
                # the library drops the last messages if it cannot answer the closing frame
                if error.rcvd and error.rcvd.reason == "Authentication Failure":
                    return VIOLATION
                raise
            for line in text.splitlines():
                if line.startswith(("PONG", "-ERR")):
                    return line


@pytest.fixture
def setting(tmp_path: Path) -> Iterator[Setting]:
    with ExitStack() as stack:
        yield Setting(tmp_path, stack)


def users(*more: str) -> str:
    return f"authorization {{ timeout: 60, users: [{{user: ann, password: p}} {''.join(more)}] }}\n"


def test_client_port_on_loopback_is_only_for_this_machine(setting: Setting) -> None:
    setting.start(BASE + users())
    assert setting.log_in(ANN) == ACCEPTED
    assert "The client port does not accept" in setting.log_in(ANN, SITE)
    assert "as localhost" in setting.log_in(ANN, Forwarded="for=192.0.2.9")
    assert "dashboard: no login for 127.0.0.1" in setting.server.log


def test_connection_types_and_limits_are_those_of_the_client_port(setting: Setting) -> None:
    kinds = {"WEBSOCKET": VIOLATION, "IN_PROCESS": VIOLATION, "STANDARD": ACCEPTED}
    entries = (f", {{user: {k}, password: p, allowed_connection_types: [{k}]}}" for k in kinds)
    setting.start(BASE + users(*entries) + "max_connections: 1")
    assert setting.log_in(None) == VIOLATION
    assert {kind: setting.log_in({"user": kind, "pass": "p"}) for kind in kinds} == kinds
    assert setting.log_in(ANN) == "-ERR 'maximum connections exceeded'"


def test_users_without_a_secret_are_not_for_other_machines(setting: Setting) -> None:
    config = users(", {user: guest, password: p}, {user: open}") + "no_auth_user: guest"
    setting.start(BASE + config, public=True)
    for fields in (None, {}, {"sig": "x"}, {"user": "open", "sig": "x"}):
        assert setting.log_in(fields) == ACCEPTED
        assert setting.log_in(fields, SITE) == VIOLATION
    assert setting.log_in(ANN, SITE) == ACCEPTED
    assert setting.ping('CONNECT {"user":"","pass":""}\r\n') == VIOLATION


def test_implied_user_is_not_for_other_machines(setting: Setting) -> None:
    setting.start(BASE + 'accounts { "$SYS" { users: [{user: s, password: p}] } }', public=True)
    fields = {"user": IMPLIED_USER, "pass": IMPLIED_USER}
    assert (setting.log_in(fields), setting.log_in(fields, SITE)) == (ACCEPTED, VIOLATION)


def test_default_sentinel_is_not_for_other_machines(setting: Setting) -> None:
    world = World(now=time.time())
    sentinel, own = (world.user_jwt(name=name, bearer_token=True) for name in "ab")
    config = f"""
        operator: "{world.operator_jwt()}", resolver: MEMORY
        default_sentinel: "{sentinel}"
        resolver_preload {{
          {world.account.public_key}: "{world.account_jwt()}"
          {world.system.public_key}: "{world.account_jwt(world.system, name="SYS")}"
        }}
    """
    setting.start(BASE + config, public=True)
    assert setting.log_in({"jwt": "junk"}) == ACCEPTED
    assert setting.log_in({"jwt": "junk"}, SITE) == VIOLATION
    assert setting.log_in({"jwt": own}, SITE) == ACCEPTED
    setting.reload(BASE + config.replace(sentinel, own))
    assert setting.ping() == VIOLATION


def test_reload_ends_the_logins_that_it_forbids(setting: Setting) -> None:
    config = BASE + users()
    setting.start(config, public=True)
    for changed, answer in {
        config + "debug: true": ACCEPTED,
        config + "http_login: false": VIOLATION,
        config + "http_users: [{token: t}]": VIOLATION,
        config.replace(SITE, "https://other.example"): VIOLATION,
    }.items():
        assert setting.log_in(ANN, SITE) == ACCEPTED
        setting.reload(changed)
        assert setting.ping() == answer
        assert (setting.log_in(ANN, SITE) == ACCEPTED) == (answer == ACCEPTED)
        setting.reload(config)


def test_http_users_need_to_be_operators_and_nats_users(setting: Setting) -> None:
    setting.start(BASE + users() + "http_users: [{token: ops}, {token: look, read_only: true}]")
    assert setting.log_in(ANN) == "Unauthorized\n"
    assert "read_only" in setting.log_in(ANN, Authorization="Bearer look")
    assert setting.log_in({}, Authorization="Bearer ops") == VIOLATION
    assert setting.log_in(ANN, Authorization="Bearer ops") == ACCEPTED
    setting.reload(BASE + users() + "http_users: [{token: successor}]")
    assert setting.ping() == VIOLATION


CERTIFIED = 'https_port: -1, http_users: [{certificate: "CN=ops"}], '


@pytest.mark.parametrize(
    ("config", "tls", "answer"),
    [
        ("http_port: -1", "", "needs https_port"),
        ("http_port: -1, allow_non_tls: true", "", ACCEPTED),
        ("https_port: -1", "verify: true", "Clients need a certificate"),
        ("https_port: -1", f'pinned_certs: ["{"0" * 64}"]', "not pinned"),
        (CERTIFIED + 'authorization {users: [{user: "CN=ops"}]}', "verify_and_map: true", ACCEPTED),
        (CERTIFIED + 'authorization {users: [{user: "CN=x"}]}', "verify_and_map: true", VIOLATION),
    ],
)
def test_tls_of_the_client_port_applies(
    setting: Setting, tmp_path: Path, config: str, tls: str, answer: str
) -> None:
    ca = Authority(tmp_path)
    own, ops = ca.issue("server"), ca.issue("ops", client=True)
    files = f'cert_file: "{own.cert_file}", key_file: "{own.key_file}", ca_file: "{ca.cert_file}"'
    setting.start(f"{config}\ntls {{ {files}\n{tls} }}")
    context = ssl.create_default_context(cafile=ca.cert_file)
    context.load_cert_chain(ops.cert_file, ops.key_file)
    # the client reads and writes in two threads, which the late tickets of TLS 1.3 can confuse
    context.maximum_version = ssl.TLSVersion.TLSv1_2
    assert answer in setting.log_in({}, tls=context if "https" in config else None)


def test_long_frame_closes_the_connection(setting: Setting) -> None:
    setting.start(BASE)
    assert setting.log_in({}) == ACCEPTED
    assert setting.ping(f"PUB a 100000\r\n{'x' * 100_000}\r\n") == ACCEPTED
    with pytest.raises(ConnectionClosed):
        setting.ping(f"PUB a 200000\r\n{'x' * 200_000}\r\n")


@pytest_twisted.ensureDeferred
async def test_login_leaves_nothing_behind_and_ends_with_the_client_port(serve: Serve) -> None:
    served = await serve(http_port=-1)
    request = (
        b"GET /dashboard/login HTTP/1.1\r\nHost: localhost\r\nOrigin: http://localhost\r\n"
        b"Upgrade: websocket\r\nConnection: Upgrade\r\nSec-WebSocket-Version: 13\r\n"
        b"Sec-WebSocket-Key: AAAAAAAAAAAAAAAAAAAAAA==\r\n\r\n"
    )

    async def status(sent: bytes) -> bytes:
        peer: Any = await served.peer(served.server.monitoring_port)
        peer.transport.write(sent)
        return bytes(await peer.until(b"\r\n")).split()[1]

    assert await status(request.replace(b": 13", b": 12")) == b"400"
    assert await status(request.replace(b"Origin", b"Other")) == b"403"
    assert await status(request * 2) == b"101"
    assert len(served.server.registry.open) == 1
    served.server.control.enter_lame_duck()
    assert await status(request) == b"403"


def test_origin_has_to_be_a_url(setting: Setting) -> None:
    with pytest.raises(ServerFailed, match=r'http_login_origins: "\*": .* absolute URLs'):
        setting.start('http_login_origins: ["*"]')


def test_login_outlasts_the_time_limit_of_a_request(setting: Setting) -> None:
    setting.start(BASE + "workers: 2")
    assert setting.log_in({}) == ACCEPTED
    # this connection begins later, and ends at the limit
    address = ("127.0.0.1", int(setting.server.http_url.rpartition(":")[2]))
    with socket.create_connection(address, PATIENCE) as silent, suppress(ConnectionError):
        silent.recv(1)
    assert setting.ping() == ACCEPTED
