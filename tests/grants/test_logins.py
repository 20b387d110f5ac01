"""Grants with each kind of login, and over each protocol."""

from __future__ import annotations

from concurrent.futures import ThreadPoolExecutor
from socket import create_connection

import pytest
from nats.js.errors import APIError

from pubsub.values.accounts import AccountOptions
from pubsub.values.identity import Identity, Permissions
from tests.grants.carts import CONFIG, Shop
from tests.http_gateway.conftest import lab  # noqa: F401
from tests.mqtt.device import LastWill, text
from tests.support.credentials.nsc import (
    ACCOUNT_LIMITS,
    USER_LIMITS,
    Key,
    Operator,
    creds_file,
    read_token,
    token,
    user_token,
)
from tests.support.patience import PATIENCE, wait_for

GRANT = "$GRANT.WRITE.KV_carts.$KV.carts.ann.>"
NOT_AUTHORIZED = 0x87


@pytest.fixture
def shop(lab):  # noqa: F811
    return Shop(lab)


def check_separate(shop, *logins):
    """Each login has ann's keys, but only its own consumers, also on a second connection."""
    for number, login in enumerate(logins):
        app = shop.app(**login)
        assert not app.api("CONSUMER.NAMES.KV_carts")["consumers"]
        app(app.js.add_consumer("KV_carts", durable_name=f"c{number}"))
        assert shop.app(**login).api("CONSUMER.NAMES.KV_carts")["consumers"] == [f"c{number}"]
        carts = app(app.js.key_value("carts"))
        assert app(carts.keys()) == ["ann.1"]
        with pytest.raises(APIError, match="missing grant"):
            app(carts.get("bob.1"))


def test_users_of_the_configuration_and_of_plugins(shop):
    def plugin(secret):
        ann = Identity("ann", permissions=Permissions(GRANT))
        return lambda attempt: ann if attempt.connect.get("auth_token") == secret else None

    server = shop.start(authenticators=[plugin("one"), plugin("two")]).server
    listed = {"url": server.listeners["websocket"][0], "user": "ann", "password": "secret"}
    check_separate(shop, listed, {"token": "one"}, {"token": "two"})
    shop.refuses(user="ann.x", password="secret")


def test_a_subscription_to_all_own_inboxes_starts_no_consumer(shop):
    shop.start().nats("ann", "_INBOX.>")
    check_separate(shop, {"user": "ann", "password": "secret"})


def test_users_of_a_callout(shop):
    key = Key("A")
    callout = f"auth_callout {{ issuer: {key.public}, auth_users: [admin, ann] }}"
    service = shop.start(CONFIG.replace("# more", callout)).nats("admin", "$SYS.REQ.USER.AUTH")

    def serve():
        for name in ("ann", "ann", ""):
            _, reply, _, payload, _ = service.receive()
            request = read_token(payload.decode())["nats"]
            user = {"type": "user", "version": 2, "pub": {"allow": [GRANT]}}
            common = {"sub": request["user_nkey"], "name": name}
            jwt = token({**common, "aud": "$G", "nats": user}, key)
            body = {"type": "authorization_response", "version": 2, "jwt": jwt}
            answer = token({**common, "aud": request["server_id"]["id"], "nats": body}, key)
            service.publish(reply, answer.encode())

    with ThreadPoolExecutor() as pool:
        served = pool.submit(serve)
        check_separate(shop, {"user": "ann", "password": "secret"}, {"token": "t"})
        shop.refuses(user="claimed", password="any")
        served.result()


def test_users_of_jwts_and_scoped_keys(shop, tmp_path):
    operator, account, signer = Operator(), Key("A"), Key("A")

    def login(key, **claims):
        user = Key("U")
        jwt = user_token(user, key, key is signer, issuer_account=account.public, **claims)
        (tmp_path / user.public).write_text(creds_file(jwt, user.seed))
        return {"user_credentials": str(tmp_path / user.public)}

    template = {**USER_LIMITS, "pub": {"allow": [GRANT.replace("ann", "{{tag(cart)}}")]}}
    scope = {"kind": "user_scope", "key": signer.public, "template": template}
    limits = {**ACCOUNT_LIMITS, "disk_storage": -1, "mem_storage": -1}
    jwt = operator.account(account, limits=limits, signing_keys=[scope])
    shop.start(operator.config(jwt), login(account))
    check_separate(shop, login(account, pub={"allow": [GRANT]}), login(signer, tags=["cart:ann"]))
    shop.refuses(**login(signer, tags=["cart:*"]))


def test_a_reload_closes_a_user_whose_template_has_no_value(shop):
    config = CONFIG.replace("{ buckets: $OWN }", '{ publish: "a.b" }')
    client = shop.start(config).nats("ann.x")
    shop.lab.reload(config.replace("a.b", "a.{{name()}}"))
    assert client.line() == b"-ERR 'Authorization Violation'\r\n"


def test_a_client_cannot_avoid_default_grants_by_omitting_connect(shop):
    server = shop.lab.start("").server
    account = AccountOptions("$G", default_permissions=Permissions(GRANT))
    server.submit(lambda running: running.live.set_account(account)).result()
    with create_connection(("127.0.0.1", server.port), PATIENCE) as client:
        client.sendall(b"SUB > 1\r\nPING\r\n")
        with client.makefile("rb") as lines:
            assert [next(lines), next(lines)][1] == b"-ERR 'Authorization Violation'\r\n"


def test_http_gateway(shop):
    call = shop.start().caller("ann")
    events = shop.lab.caller("ann").follow("KV_carts/events")
    assert call("GET kv/carts/ann.1").body == b"ann"
    for line in (
        *(f"{method} kv/carts/bob.1" for method in ("GET", "PUT", "DELETE")),
        *(f"POST {verb}/$KV.carts.bob.1" for verb in ("publish", "store")),
        "GET kv/other/ann.1",
        "GET streams/KV_carts/events?subject=$KV.carts.bob.1",
        "GET streams/OTHER/events",
    ):
        answer = shop.lab.caller("ann")(line)
        assert answer.status == 403, (line, answer.body)
        assert b"missing grant" in answer.body or "publish" in line
    raw = call("POST request/$JS.API.DIRECT.GET.KV_carts.$KV.carts.bob.1")
    assert (raw.headers["Nats-Status"], raw.body) == ("403", b"")
    assert call("PUT kv/carts/ann.1", Nats_Header_Nats_Rollup="all").status == 403
    assert shop.lab.caller("admin")("PUT kv/carts/bob.2").json() == {"revision": 3}
    assert call("PUT kv/carts/ann.2", b"tea", If_None_Match="*").status == 200
    # the messages of others are no gaps
    assert [next(events)["data"].get("data") for _ in range(2)] == ["ann", "tea"]


def test_mqtt_changes_nothing_outside_the_grants(shop):
    shop.start()
    rollup = b"\x26" + text("Nats-Rollup") + text("all")
    for user, topic, properties in (
        ("ann", "$KV/carts/bob/1", b""),
        ("ann", "$KV/carts/ann/1", b"\x26" + text("Pubsub-Epochs") + text("1")),
        ("wide", "$JS/API/STREAM/PURGE/KV_carts", b""),
        ("wide", "$JS/API/STREAM/GRANTED/API/STREAM/PURGE/KV_carts", b""),
        ("ann", "$JS/API/DIRECT/GET/KV_carts", b"\x08" + text("answers")),
    ):
        assert shop.device(user, will=LastWill(topic, properties=properties)).code == NOT_AUTHORIZED
        assert shop.device(user).publish(topic, b"{}", properties=properties) == NOT_AUTHORIZED
    ann = shop.device("ann", will=LastWill("$KV/carts/ann/gone"))
    # this property does not become a header
    assert ann.publish("$KV/carts/ann/2", properties=rollup) == 0
    assert shop.admin.messages("KV_carts") == 3


@pytest.mark.parametrize("qos", [0, 1])
def test_a_mapping_makes_no_request_of_an_mqtt_message(shop, qos):
    shop.start(CONFIG + 'mappings { purge: "$JS.API.STREAM.PURGE.KV_carts" }')
    wide = shop.device("wide")
    wide.publish("purge", b"{}", qos=qos)
    assert wide.publish("$KV/carts/wide/1") == 0
    assert shop.admin.messages("KV_carts") == 3
    shop.device("admin").publish("purge", b"{}", qos=qos)
    wait_for(lambda: shop.admin.messages("KV_carts") == 0)


def test_mqtt_shows_nothing_outside_the_permissions(shop):
    shop.start()
    assert shop.device("ann").subscribe("#", "$KV/carts/#") == [NOT_AUTHORIZED] * 2
    sender, wide = shop.device("admin"), shop.device("wide", "w", clean=False)
    sender.publish("_INBOX/other", b"retained", retain=True)
    assert wide.subscribe("#", "$JS/#", "$MQTT/#") == [1, NOT_AUTHORIZED, NOT_AUTHORIZED]
    listener = shop.lab.nats("wide", ">")
    for topic in ("_INBOX/other", "_INBOX_eu/other", "$KV/carts/bob/2"):
        sender.publish(topic, b"queued", retain=True)
    shop.admin(shop.admin.js.get_msg("KV_carts", 1))
    sender.publish("open", b"open")
    assert (wide.payloads(1), wide.unread()) == ([b"open"], 0)
    # nor do the copies for the broker reach a NATS client
    assert listener.receive()[0] == "open"
    for member in (wide, sender):
        assert member.subscribe("$share/g/+/shared", "$share/g/+") == [1, 1]
    for topic in ("_INBOX/shared", "_INBOX_eu/shared", "_INBOX_eu"):
        for qos in (0, 1):
            for _ in range(8):
                sender.publish(topic, qos=qos)
            assert (sender.payloads(8), wide.unread()) == ([b"x"] * 8, 0)


def test_mqtt_sessions_of_others_are_out_of_reach(shop):
    shop.start()
    for user in ("admin", "wide"):
        device = shop.device(user, "same", clean=False)
        device.subscribe(user)
        device.leave()
        shop.device("admin").publish(user, user.encode())
    shop.device("ann", "same").leave()
    for user in ("wide", "admin"):
        device = shop.device(user, "same", clean=False)
        assert (device.payloads(1), device.unread()) == ([user.encode()], 0)


@pytest.mark.parametrize("qos", [0, 1, 2])
def test_message_ids_are_the_users_own_over_mqtt_and_http(shop, qos):
    shop.start()
    same = b"\x26" + text("Nats-Msg-Id") + text("1")
    for user in ("ann", "wide", "admin"):
        device = shop.device(user)
        device.publish(f"$KV/carts/{user}/first", properties=same, qos=qos)
        assert device.publish(f"$KV/carts/{user}/retry", properties=same) == 0
        retry = shop.lab.caller(user)(f"POST store/$KV.carts.{user}.http", Idempotency_Key="1")
        assert retry.json()["duplicate"]
    assert shop.admin.messages("KV_carts") == 5
