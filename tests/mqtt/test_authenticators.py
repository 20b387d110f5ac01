"""Each kind of credentials from an MQTT client, the methods of plugins, and OCSP."""

from __future__ import annotations

import base64
import ssl
from contextlib import closing, suppress
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest
import pytest_twisted
from twisted.internet.defer import Deferred
from twisted.internet.threads import deferToThread
from zope.interface import implementer
from zope.interface.verify import verifyObject

from pubsub.config.options import LeafNodeOptions, MqttOptions
from pubsub.embed import serve as serve_in_thread
from pubsub.errors import AuthenticationFailed, Challenge
from pubsub.interfaces import ConnectionAttempt, IChallengeAuthenticator, Identity
from tests.mqtt.conftest import Start
from tests.mqtt.device import AUTH, CONNACK, Device, sized, text
from tests.server.auth_kinds import PASSWORDS, Kind, Place, Visit, Welcome
from tests.server.auth_kinds_keys import KEYS
from tests.server.auth_kinds_services import SERVICES
from tests.server.auth_rows import Row
from tests.server.conftest import Serve, serve
from tests.support.certs import Authority
from tests.support.ocsp_responder import OcspResponder
from tests.support.patience import PATIENCE
from tests.support.status_client import visit

__all__ = ["serve"]


@pytest.fixture
def router() -> str:
    return "auto"


def _auth(method: str, data: bytes = b"") -> bytes:
    return b"\x15" + text(method) + (b"\x16" + text(data) if data else b"")


#: the fields of a NATS client for which MQTT has a place
_POSSIBLE = (
    set(), {"user"}, {"user", "pass"}, {"auth_token"}, {"jwt"}, {"jwt", "sig"}, {"nkey", "sig"},
)  # fmt: skip


def _code(device: Device, coming: Visit, things: Any) -> int:
    """Send the credentials of a NATS client; return the code of CONNACK."""
    fields = coming.connect(things, "")
    device.request(
        user=fields.get("user") or fields.get("nkey", ""),
        password=fields.get("pass") or fields.get("auth_token") or fields.get("jwt", ""),
        properties=_auth("nkey") if "sig" in fields else b"",
    )
    if "sig" in fields:
        nonce = device.expect(AUTH).partition(b"nkey")[2][3:].decode()
        signature = coming.connect(things, nonce)["sig"].encode()
        with suppress(ValueError):
            signature = base64.urlsafe_b64decode(signature + b"==")
        device.send(0xF0, b"\x18" + sized(_auth("nkey", signature)))
    return device.expect(CONNACK)[1]


@pytest.mark.parametrize("kind", [*PASSWORDS, *KEYS, *SERVICES], ids=lambda kind: kind.name)
@pytest_twisted.ensureDeferred
async def test_credentials_count_as_those_of_a_nats_client(
    kind: Kind, serve: Serve, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    scene = kind.make(Place(tmp_path, Authority(tmp_path), False, monkeypatch))
    # the accounts have no JetStream; a server that may get it from another accepts clean sessions
    mqtt = MqttOptions("127.0.0.1", -1, js_api_timeout=0.01, js_domain="hub")
    leafs = LeafNodeOptions(present=True, host="127.0.0.1", port=-1)
    visits = [each for each in kind.visits if {*each.connect(scene.things, "")} in _POSSIBLE]
    visits = [each for each in visits if each.title != "the token as a password"]
    assert visits
    with closing(Row(scene, None, tmp_path / "log", mqtt=mqtt, leafnodes=leafs)) as row:
        row.options = replace(row.options, mqtt=replace(mqtt, tls=row.options.tls))
        server = (await row.start(serve)).server
        for coming in visits:
            with closing(Device(server.mqtt.port, 5)) as device:
                code = await deferToThread(_code, device, coming, scene.things)
                assert (code == 0) == isinstance(coming.outcome, Welcome), coming.title
                if code == 0:
                    identity = [*server.registry.open.values()][-1].identity
                    expected = [coming.outcome.user, coming.outcome.account]
                    assert [identity.user, identity.account] == [
                        each(scene.things) if callable(each) else each for each in expected
                    ]
        await server.close()
    assert not [each for each in scene.secrets if each in (tmp_path / "log").read_text()]


@implementer(IChallengeAuthenticator)
class Echo:
    """Wants each challenge back, twice; or for ever."""

    required = False
    auth_methods = ("echo", "endless")
    is_revoked = False

    async def authenticate(self, attempt: ConnectionAttempt) -> Identity | None:
        if (exchange := attempt.exchange) is None or self.is_revoked:
            return None
        if exchange.identity is not None:
            return exchange.identity
        if exchange.data != (exchange.state or b"hello"):
            raise AuthenticationFailed("no echo")
        if exchange.step < 2 or exchange.method == "endless":
            raise Challenge(b"%d" % exchange.step, state=b"%d" % exchange.step)
        return Identity("echo", auth_data=b"welcome")


def _reload(server: Any) -> None:
    """Change the options of the plugins, which concerns their clients."""
    old = server.options.authorization
    plugins = tuple(replace(each, options={"before": each.options}) for each in old.plugins)
    options = replace(server.options, authorization=replace(old, plugins=plugins))
    server.apply_reload(server.prepare_reload(options))


def _echo(device: Device) -> bytes:
    """Answer challenges; return the body of the first other packet."""
    while (body := device.read()[1])[0] == 0x18:
        device.send(0xF0, body)
    return body


def test_a_plugin_has_its_own_authentication_method(tmp_path: Path) -> None:
    plugin, mqtt = Echo(), {"listen": "127.0.0.1:-1", "js_api_timeout": "30s"}
    assert verifyObject(IChallengeAuthenticator, plugin)
    with serve_in_thread(
        authenticators=[lambda attempt: Identity("anybody"), plugin],
        jetstream={"store_dir": str(tmp_path)},
        authorization={"timeout": 60},
        mqtt=mqtt,
    ) as server:
        port = int(server.listeners["mqtt"][0].rpartition(":")[2])
        for *first, code in (("echo", b"?", 0x87), ("endless", b"hello", 0x87), ("x", b"", 0x8C)):
            with closing(Device(port, 5)) as device:
                device.request(properties=_auth(*first))
                assert _echo(device)[1] == code
        with closing(Device(port, 5)) as device:
            device.request(properties=_auth("echo", b"hello"))
            device.expect(AUTH)
            device.offer("too/early", b"", 0)
            assert device.expect(CONNACK)[1] == 0x82
        with closing(Device(port, 5)) as device:
            device.request(properties=_auth("echo", b"hello"))
            assert _echo(device).endswith(b"\x16" + text("welcome"))
            device.send(0xF0, b"\x19" + sized(_auth("echo", b"hello")))
            challenge = device.expect(AUTH)
            server.submit(_reload).result(PATIENCE)
            assert device.publish("t") == 0, "the earlier result counts meanwhile"
            device.send(0xF0, challenge)
            assert _echo(device) == b"\0" + sized(_auth("echo", b"welcome"))
            plugin.is_revoked = True
            server.submit(_reload).result(PATIENCE)
            assert device.end() == 0x87


def test_login_that_is_not_checked_in_time_may_be_repeated(tmp_path: Path) -> None:
    with serve_in_thread(
        authenticators=[lambda attempt: Deferred()],
        jetstream={"store_dir": str(tmp_path)},
        authorization={"timeout": 0.05},
        mqtt={"listen": "127.0.0.1:-1", "authorization": {"timeout": 60}},
    ) as server:
        port = int(server.listeners["mqtt"][0].rpartition(":")[2])
        for version, busy in ((4, 3), (5, 0x89)):
            with closing(Device(port, version)) as device:
                device.request(user="ann", password="secret")
                assert device.expect(CONNACK)[1] == busy


def test_ocsp_staples_and_refuses_a_revoked_device(start: Start, tmp_path: Path) -> None:
    with OcspResponder(authority := Authority(tmp_path)) as responder:
        own = responder.issue("server")
        good, revoked = (responder.issue(name, client=True) for name in ("good", "revoked"))
        responder.statuses[revoked.certificate.serial_number] = "revoked"
        site = start(
            "ocsp { mode: always }, ocsp_cache: false",
            f"""tls {{ cert_file: "{own.cert_file}", key_file: "{own.key_file}", timeout: 60
                ca_file: "{authority.cert_file}", verify: true, ocsp_peer: true }}""",
        )
        assert visit(site.port, authority, good, websocket=True).staple
        context = ssl.create_default_context(cafile=authority.cert_file)
        context.load_cert_chain(good.cert_file, good.key_file)
        assert site.open(tls=context).connect().code == 0
        context.load_cert_chain(revoked.cert_file, revoked.key_file)
        with pytest.raises((ConnectionError, ssl.SSLError)):
            site.open(tls=context).connect()
        assert site.page("varz")["mqtt"]["tls_ocsp_peer_verify"]
