"""A server process, with the tokens of npm's ``oidc-provider``."""

from __future__ import annotations

import asyncio
import json
import time
from collections.abc import Iterator
from contextlib import closing
from http.client import HTTPConnection
from typing import Any

import nats
import pytest
from paho.mqtt import publish
from websockets.exceptions import InvalidStatus
from websockets.sync.client import connect as open_websocket

from pubsub.embed import serve
from pubsub.interfaces import Identity
from pubsub.testing.child import ChildServer
from tests.auth.oidc.clients import Visitor, refusal
from tests.support.certs import Authority
from tests.support.oidc_provider import Provider, running
from tests.support.pages import page_text
from tests.support.patience import PATIENCE, wait_for

pytestmark = [pytest.mark.interop, pytest.mark.slow]

PAGE = "http://page.test"
PORT = f'listen: "127.0.0.1:-1", no_tls: true, allowed_origins: "{PAGE}", token_cookie: login'


def block(provider: Provider, more: str = "") -> str:
    own = '"to.{{name()}}"'
    return f"""{{ issuer: "{provider.url}", audience: shop
      permissions {{ publish: {own}, subscribe: {own} }}
      {more} }}"""


def config(*blocks: str) -> str:
    return f'http: "127.0.0.1:-1"\nauthorization {{ timeout: 30, oidc: [{",".join(blocks)}] }}\n'


@pytest.fixture(scope="module")
def provider() -> Iterator[Provider]:
    with running() as started:
        yield started


@pytest.fixture(scope="module")
def secure(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Provider]:
    with running(Authority(tmp_path_factory.mktemp("ca"))) as started:
        yield started


@pytest.fixture(scope="module")
def server(provider, secure, tmp_path_factory) -> Iterator[ChildServer]:
    staff = block(secure, f'account: STAFF, name_claim: uid, ca_file: "{secure.ca_file}"')
    text = f"""{config(block(provider, "account: SHOP"), staff)}
    accounts {{
      SHOP {{ jetstream: enabled, users: [{{ user: till, password: p }}] }}, STAFF {{}}
      SYS {{ users: [{{ user: sys, password: p }}] }}
    }}
    system_account: SYS, websocket {{ {PORT} }}, http_gateway {{ {PORT} }}"""
    with ChildServer(tmp_path_factory.mktemp("oidc"), text, ["-DV"], mqtt=True) as started:
        yield started


def post(server: Any, headers: dict[str, str]) -> int:
    address = server.http_gateway_url.removeprefix("http://")
    with closing(HTTPConnection(address, timeout=PATIENCE)) as connection:
        connection.request("POST", "/v1/publish/to.ann", b"by HTTP", headers)
        return connection.getresponse().status


def test_issuers_have_their_accounts_beside_listed_users(server, provider, secure) -> None:
    with (
        Visitor(server, provider.token()) as ann,
        Visitor(server, secure.token(uid="sam")),
        Visitor(server, user="till"),
    ):
        listed = json.loads(page_text(server, "connz?auth=1"))["connections"]
        found = {(each["account"], each["authorized_user"]) for each in listed}
        assert found == {("SHOP", "ann"), ("STAFF", "sam"), ("SHOP", "till")}
        assert ann.say("SUB to.ann 1") == ""
        assert "Permissions Violation" in ann.say("SUB to.bob 2")
    for token in "", "opaque", provider.token(audience="mail"), secure.token():
        assert "Authorization Violation" in refusal(server, token)
    wait_for(lambda: "OIDC login failed: the claim uid is missing" in server.log)


def test_each_protocol_takes_a_long_token_and_none_reveals_it(server, provider) -> None:
    token, wrong = provider.token(padding="x" * 11_750), provider.token(audience="mail")
    assert 16_200 < len(token) <= 16_384
    cookie = {"Cookie": f"theme=dark; login={token}"}
    with Visitor(server, user="sys") as system, Visitor(server, token) as ann:
        assert system.say("SUB $SYS.ACCOUNT.*.* 1\r\nSUB $SYS.SERVER.> 2") != "closed"
        assert ann.say("SUB to.ann 1") == ""
        login = {"username": "till", "password": token}
        publish.single("to/ann", "by MQTT", 1, False, server.host, server.mqtt_port, auth=login)
        assert "by MQTT" in ann.read_until("by MQTT")
        with open_websocket(server.websocket_url, origin=PAGE, additional_headers=cookie) as web:
            web.send(b"CONNECT {}\r\nPUB to.ann 6\r\ncookie\r\n")
            assert "cookie" in ann.read_until("cookie")
        assert post(server, {"Authorization": f"Bearer {token}"}) == 204
        assert post(server, {"Origin": PAGE, **cookie}) == 204
        assert post(server, {"Authorization": f"Bearer {wrong}"}) == 401
        events = system.read_until("AUTH.ERR") + system.say()
        assert '"client_type":"mqtt"' in events
        pages = [page_text(server, each) for each in ("connz?auth=1&state=all", "varz", "metrics")]
    for shown in events, server.log, *pages:
        assert [each for each in (token, wrong) if each[-40:] in shown] == []


def test_cookie_counts_only_for_allowed_pages(server, provider) -> None:
    cookie = {"Cookie": f"login={provider.token()}"}
    for headers, status in [
        ({"Origin": PAGE}, 204),
        ({"Sec-Fetch-Site": "same-origin"}, 204),
        ({}, 401),
        ({"Sec-Fetch-Site": "none"}, 401),
        ({"Origin": PAGE, "Cookie": f"{cookie['Cookie']}; {cookie['Cookie']}"}, 401),
        ({"Origin": PAGE, "Authorization": "Bearer other"}, 401),
        ({"Origin": "http://other.test"}, 403),
        ({"Sec-Fetch-Site": "cross-site"}, 403),
    ]:
        assert post(server, {**cookie, **headers}) == status, headers
    with (
        pytest.raises(InvalidStatus, match="403"),
        open_websocket(server.websocket_url, origin="http://other.test", additional_headers=cookie),
    ):
        pass


def test_nats_py_reconnects_with_a_new_token_after_the_expiry(server, provider) -> None:
    async def main() -> None:
        reconnected, lifetimes = asyncio.Event(), iter([4])

        async def note() -> None:
            reconnected.set()

        async with await nats.connect(
            server.url,
            token=lambda: provider.token(seconds=next(lifetimes, 600)),
            reconnected_cb=note,
            reconnect_time_wait=0.05,
        ) as ann:
            inbox = await ann.subscribe("to.ann")
            await asyncio.wait_for(reconnected.wait(), PATIENCE)
            await ann.publish("to.ann", b"again")
            assert (await inbox.next_msg(PATIENCE)).data == b"again"

    asyncio.run(main())
    assert "Authentication Expired" in page_text(server, "connz?state=closed")


def test_keys_rotate_and_outlast_an_outage_and_a_reload(provider, tmp_path, request) -> None:
    request.addfinalizer(lambda: provider.use_key("first"))
    role = block(provider, "roles_claim: groups, roles { support { subscribe: all } }")
    with ChildServer(tmp_path, config(role)) as server:
        assert refusal(server, old := provider.token()) == ""
        provider.use_key("second")
        new = provider.token(groups=["support"])
        with Visitor(server, new) as ann:
            assert ann.say("SUB all 1") == ""
            assert "issuer_unavailable" not in page_text(server, "healthz")
            provider.use_key(None)

            def warns() -> bool:
                # The withdrawn key causes a fetch, as soon as another one is allowed.
                time.sleep(0.25)
                assert "Try Again" in refusal(server, old)
                return "issuer_unavailable" in page_text(server, "healthz")

            wait_for(warns)
            server.reload(config(block(provider)))
            assert 'Violation for Subscription to "all"' in ann.say()
            assert (ann.say(), refusal(server, new)) == ("", "")
            server.reload('http: "127.0.0.1:-1", authorization { token: other }')
            assert "Authorization Violation" in ann.read_until("-ERR")
            assert "issuer_unavailable" not in page_text(server, "healthz")


def test_reload_adds_issuers_to_all_workers(provider, secure, tmp_path) -> None:
    """The second issuer lacks its ``ca_file``."""
    with ChildServer(tmp_path, 'workers: 2, http: "127.0.0.1:-1"') as server:
        with Visitor(server) as anonymous:
            second = block(secure).replace('"to.', '"staff.')
            server.reload("workers: 2\n" + config(block(provider), second))
            assert "Authorization Violation" in anonymous.read_until("-ERR")
        token = provider.token(padding="x" * 9000)
        assert {refusal(server, token) for _ in range(16)} == {""}
        wait_for(lambda: "certificate" in page_text(server, "healthz"))
        assert "Try Again" in refusal(server, secure.token())


def test_plugin_gets_a_long_token() -> None:
    seen = []

    def check(attempt: Any) -> Identity:
        seen.append(attempt.connect["auth_token"])
        return Identity("ann")

    gateway, token = {"listen": "127.0.0.1:-1", "no_tls": True}, "x" * 16_384
    with serve(authenticators=[check], http_gateway=gateway) as server:
        assert refusal(server, token) == ""
        assert post(server, {"Authorization": f"Bearer {token}"}) == 204
    assert seen == [token, token]
