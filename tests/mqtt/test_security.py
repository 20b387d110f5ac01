"""Credentials, permissions, accounts and TLS of MQTT clients."""

from __future__ import annotations

import ssl
import sys
from pathlib import Path

import pytest

from tests.mqtt.conftest import Start
from tests.mqtt.device import AUTH, CONNACK, Device, LastWill, sized, text
from tests.support.certs import Authority
from tests.support.credentials.nsc import ACCOUNT_LIMITS, Key, Operator, user_token
from tests.support.patience import wait_for

_NKEY = b"\x15" + text("nkey")


def _login(user: str) -> dict[str, str]:
    return {"user": user, "password": "secret"}


def _users(allowed: str) -> str:
    return f"""authorization {{ users: [
        {{user: all, password: secret}}
        {{user: web, password: secret, allowed_connection_types: [MQTT_WS]}}
        {{user: few, password: secret, permissions: {{
            publish: ["open.>", "$MQTT.pub.>"]
            subscribe: {{allow: [{allowed}, "_INBOX.>"], deny: open.secret}} }} }}
    ] }}"""


def test_credentials_of_the_block_replace_those_of_other_clients(start: Start) -> None:
    site = start("authorization { token: nats }", mqtt="authorization { token: secret }")
    site.device(**_login("any"))
    site.device(user="any", password="nats", code=5)
    site.device(version=5, code=0x87)
    assert "secret" not in site.server.log + str(site.page("connz?auth=1&state=all"))


def test_permissions_apply_to_live_stored_and_retained_messages(start: Start) -> None:
    site = start(_users('">"'), mqtt="no_auth_user: all")
    site.device(code=5, **_login("web"))
    site.device(version=5, will=LastWill("closed"), code=0x87, **_login("few"))
    sender, before = site.device(), site.session("a", **_login("few"))
    before.subscribe("open/+", "closed")
    site.device(will=LastWill("closed"), **_login("few")).close()
    sender.publish("closed", b"in flight")
    assert before.receive(acknowledge=False).payload == b"in flight"
    before.leave()
    for topic in ("closed", "open/secret", "open/a"):
        sender.publish(topic, retain=True)
    site.server.reload(site.config(_users('"open.>"'), "no_auth_user: all"))
    few = site.session("a", 5, **_login("few"))
    assert few.subscribe("closed", "open/#", "open/+") == [0x87, 0x87, 1]
    assert '"open.>": not authorized (a filter that ends in # also needs "open")' in site.server.log
    assert [few.receive()[::3][:2] for _ in range(2)] == [("open/a", False), ("open/a", True)]
    assert (few.publish("closed"), few.unread()) == (0x87, 0)
    nats = site.nats("few")
    assert "error" not in nats.request("$MQTT.pub.open.b.c")
    nats.publish("$MQTT.pub.closed", b"")
    assert nats.line().startswith(b"-ERR 'Permissions Violation")
    site.server.reload(site.config(_users("other"), "no_auth_user: all, max_queued: 5"))
    assert (few.end(), sender.publish("t")) == (0x87, 0)


@pytest.mark.parametrize(("qos", "config"), [(1, ""), (2, "workers: 2")])
def test_a_shared_message_waits_for_a_member_that_may_read_it(
    start: Start, qos: int, config: str
) -> None:
    users = _users('"open.>"') + "\n" + (config if sys.platform == "linux" else "")
    site, shared = start(users, mqtt="no_auth_user: all"), "$share/g/open/+"
    sender, few, numbers = site.device(), site.device(**_login("few")), [b"1", b"2", b"3", b"4"]
    few.subscribe(shared, options=qos)
    sender.publish("open/secret", b"for no member", qos)
    site.offline("all", shared, options=qos)
    wait_for(lambda: "no member may read" in site.server.log, "the line")
    for payload in numbers:
        sender.publish("open/secret", payload, qos)
    sender.publish("open/a", b"passes", qos)
    assert few.payloads(1) == [b"passes"]
    if not config:
        # without this round trip, the stop may overtake the PUBACK
        assert few.unread() == 0
        site.server.stop()
        site.server.start()
        sender, few = site.device(), site.device(**_login("few"))
        few.subscribe(shared, options=qos)
    member = site.session("all")
    for payload in numbers:
        sender.publish("open/secret", payload, qos)
    assert (member.payloads(8), few.unread()) == (numbers * 2, 0)
    site.server.reload(site.config(users.replace("open.secret", "open.a"), "no_auth_user: all"))
    few.unread()
    for payload in numbers:
        sender.publish("open/a", payload, qos)
    assert (member.payloads(4), few.unread()) == (numbers, 0)


def test_a_missing_permission_destroys_nothing_of_a_session(start: Start) -> None:
    options = "no_auth_user: all, max_ack_pending: 4"
    site = start(_users('">"'), mqtt=options)
    sender, numbers = site.device(), [b"%d" % n for n in range(6)]
    site.offline("closed", "closed", "$share/g/closed/shared", **_login("few"))
    site.offline("both", "open/a", "closed", **_login("few"))
    site.server.reload(site.config(_users('"open.>"'), options))
    for payload in numbers:
        sender.publish("closed", payload)
    sender.publish("closed/shared", b"shared")
    sender.publish("open/a", b"open")
    visitors = [site.session(name, 5, **_login("few")) for name in ("closed", "both")]
    # half of the window keeps forbidden messages, and the others make way for the allowed one
    assert visitors[1].payloads(1) == [b"open"]
    assert [(each.present, each.unread()) for each in visitors] == [(True, 0)] * 2
    assert "forbidden to this user: one is dropped" in site.server.log
    site.server.reload(site.config(_users('">"'), options))
    assert [each.end() for each in visitors] == [0x89] * 2
    closed, both = (site.session(name, **_login("few")) for name in ("closed", "both"))
    sender.publish("closed", b"later")
    assert sorted(closed.payloads(8)) == [*numbers, b"later", b"shared"]
    assert both.payloads(3) == [*numbers[:2], b"later"]


@pytest.mark.parametrize("router", ["auto", "python"])
def test_nats_clients_neither_read_nor_forge_what_servers_send(start: Start, router: str) -> None:
    site = start(f"router: {router}")
    nats, other = site.nats(), site.nats()
    nats.subscribe(">")
    nats.subscribe("*.msgs.*")
    nats.subscribe("$MQTT.>")
    device = site.session("a", will=LastWill("will"))
    device.subscribe("t")
    device.publish("t", retain=True)
    device.publish("last")
    while (subject := nats.receive()[0]) != "last":
        assert not subject.startswith("$MQTT.")
    assert "error" not in other.request("$JS.API.STREAM.CREATE.S", {"name": "S"})
    for rest in ("msgs.t", "rmsgs.t", "state", "store.x", "JSA.x.c.1"):
        subject = f"$MQTT.{rest}"
        other.publish(subject, b"forged")
        other.publish("$JS.API.INFO", b"", reply=subject)
        other.socket.sendall(f"SUB {subject} 1\r\n".encode())
        assert {other.line()[:27] for _ in range(3)} == {b"-ERR 'Permissions Violation"}
        consumer = {"stream_name": "S", "config": {"deliver_subject": subject}}
        assert "error" in other.request("$JS.API.CONSUMER.CREATE.S", consumer)
    assert (device.payloads(1), device.unread()) == ([b"x"], 0)


def test_a_deny_list_of_a_nats_client_covers_the_copies(start: Start) -> None:
    denied = "permissions: {publish: {deny: secret}, subscribe: {deny: secret}}"
    users = f"[{{user: all, password: secret}}, {{user: most, password: secret, {denied}}}]"
    site = start(f"authorization {{ users: {users} }}", mqtt="no_auth_user: all")
    nats, device = site.nats("most"), site.device()
    device.publish("open", retain=True)
    device.publish("secret", retain=True)
    consumer = {"stream_name": "$MQTT_rmsgs", "config": {"deliver_subject": "to"}}
    nats.subscribe("to")
    assert "error" not in site.nats("all").request("$JS.API.CONSUMER.CREATE.$MQTT_rmsgs", consumer)
    assert nats.receive()[0] == "$MQTT.rmsgs.open"
    nats.publish("$MQTT.pub.secret", b"")
    assert nats.line().startswith(b"-ERR 'Permissions Violation")


def test_accounts_have_their_own_sessions_and_imports_reach_them(start: Start) -> None:
    site = start("""accounts {
        A { jetstream: on, users: [{user: a, password: secret}], exports: [{stream: "t.*"}] }
        B { jetstream: on, users: [{user: b, password: secret}]
            imports: [{stream: {account: A, subject: "t.*"}, prefix: a}] }
        C { users: [{user: c, password: secret}] }
    }""")
    site.device(code=3, **_login("c"))
    assert "JetStream not enabled for account" in site.server.log
    site.offline("same", "#", **_login("b"))
    sender = site.device("same", **_login("a"))
    sender.publish("private")
    sender.publish("t/1")
    importer = site.session("same", **_login("b"))
    sender.publish("t/2")
    assert [importer.receive()[:3:2] for _ in range(2)] == [("a/t/1", 1), ("a/t/2", 1)]
    assert importer.unread() == 0


def _sign(device: Device, key: Key) -> None:
    nonce = device.expect(AUTH).partition(_NKEY)[2][3:]
    device.send(0xF0, b"\x18" + sized(_NKEY + b"\x16" + text(key.sign(nonce))))


@pytest.mark.parametrize("with_operator", [False, True])
def test_a_client_proves_its_key_with_auth(start: Start, with_operator: bool) -> None:
    operator, account, user = Operator(), Key("A"), Key("U")
    if with_operator:
        limits = {**ACCOUNT_LIMITS, "disk_storage": -1, "streams": -1}
        site = start(operator.config(operator.account(account, limits=limits)))
        login = {"user": "any", "password": user_token(user, account)}
        site.session("bearer", user="any", password=user_token(user, account, bearer_token=True))
    else:
        site = start(f"authorization {{ users: [{{nkey: {user.public}}}] }}")
        login = {"user": user.public}
    site.device(code=5, **login)
    for key, code in ((Key("U"), 0x87), (user, 0)):
        device = site.open(5)
        device.request(properties=_NKEY, **login)
        _sign(device, key)
        assert device.expect(CONNACK)[1] == code
    device.send(0xF0, b"\x19" + sized(_NKEY))
    _sign(device, user)
    assert (device.expect(AUTH)[0], device.publish("t", retain=True)) == (0, 0)
    device.send(0xF0, b"\x19" + sized(_NKEY))
    _sign(device, Key("U"))
    assert device.end() == 0x87


def test_a_certificate_names_the_user_also_after_a_reload(start: Start, tmp_path: Path) -> None:
    authority = Authority(tmp_path)
    own, shown = authority.issue("server"), authority.issue("ann", names=["ann.test"], both=True)
    tls = f"""tls {{ cert_file: "{own.cert_file}", key_file: "{own.key_file}"
        ca_file: "{authority.cert_file}", verify_and_map: true, timeout: 60 }}"""
    site = start("authorization { users: [{user: ann.test}] }", mqtt=tls)
    context = ssl.create_default_context(cafile=authority.cert_file)
    for refused in (None, context):
        with pytest.raises((ConnectionError, ssl.SSLError)):
            site.open(tls=refused).connect()
    context.load_cert_chain(shown.cert_file, shown.key_file)
    device = site.open(tls=context).connect("a", clean=False)
    device.subscribe("t")
    site.server.reload(site.config("authorization { users: [{user: ann.test}, {user: b}] }", tls))
    assert (device.publish("t"), device.receive().topic) == (0, "t")
    assert site.page("connz?auth=1")["connections"][0]["authorized_user"] == "ann.test"


def test_the_proxy_header_and_the_time_for_connect_apply(start: Start) -> None:
    site = start("proxy_protocol: true", mqtt="proxy_protocol: true, authorization { timeout: 1 }")
    silent, device = site.open(), site.open()
    for each in (silent, device):
        each.socket.sendall(b"PROXY TCP4 192.0.2.7 192.0.2.1 1234 1883\r\n")
    assert (device.connect("a").code, silent.end()) == (0, None)
    assert [each["ip"] for each in site.page("connz")["connections"]] == ["192.0.2.7"]


@pytest.mark.parametrize("is_required", [True, False])
def test_the_proxy_header_is_required_or_refused(start: Start, is_required: bool) -> None:
    site = start("proxy_protocol: true", mqtt=f"proxy_protocol: {is_required}")
    direct, proxied = site.open(), site.open()
    proxied.socket.sendall(b"PROXY TCP4 192.0.2.7 192.0.2.1 1234 1883\r\n")
    accepted, refused = (proxied, direct) if is_required else (direct, proxied)
    with pytest.raises(ConnectionError):
        refused.connect("a")
    assert accepted.connect("b").code == 0
