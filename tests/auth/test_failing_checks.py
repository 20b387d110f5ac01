"""An exception in a check of a login or a permission denies, and is logged.

Each row also runs without the exception, and must then allow.
"""

from __future__ import annotations

from contextlib import nullcontext, suppress
from pkgutil import resolve_name

import pytest
from twisted.logger import LogLevel, capturedLogs, formatEvent

from pubsub.interfaces import Identity, Permissions
from pubsub.values.accounts import AccountOptions
from tests.auth.hub import WAY, Hub, is_closed, with_oidc
from tests.auth.restrictions.logins import bearer, password, signed
from tests.auth.restrictions.ways import CLIENT, Credentials, connect
from tests.client.fakes import Knowing
from tests.client.restricted import pub, site, user  # noqa: F401 (a fixture)
from tests.client.sessions import reload
from tests.grants.shop import User, shop
from tests.http_gateway.conftest import lab  # noqa: F401 (a fixture)
from tests.support.credentials.nsc import ACCOUNT_LIMITS, USER_LIMITS, Key, Operator
from tests.support.needs.router import native_backend
from tests.support.passwords import RIGHT
from tests.support.patience import wait_for
from tests.support.ports import free_port

# ruff: noqa: F811

TEXT = "the check is broken"


class Broken(Exception):
    pass


def broken(*arguments, **keywords):
    raise Broken(TEXT)


def text_of(event):
    return f"{formatEvent(event)} {event.get('log_failure')}"


@pytest.fixture
def was_logged(logged_failures):
    """Returns whether the exception is in the log, as a warning or worse."""
    with capturedLogs() as events:
        yield lambda: any(
            TEXT in text_of(each) for each in events if each["log_level"] >= LogLevel.warn
        )
    # Twisted's own reports have no type to select them by.
    for each in logged_failures.flush():
        assert TEXT in text_of(each) or "Unhandled error in Deferred" in text_of(each)


# logins


class Directory:
    @staticmethod
    def find(attempt):
        return Identity("ann")


async def find_later(attempt):
    return Directory.find(attempt)


def block(text):
    return f"authorization {{ timeout: 60, {text} }}"


ANN, KEY, ACCOUNT = password("ann"), Key("U"), Key("A")
USERS = block("users: [{ user: ann, password: x }]")
LEAF_USERS = f"leafnodes {{ {USERS} }}"
MATCHES = "pubsub.auth.passwords.Secret.matches"
ALL = "client websocket mqtt http leaf"


def configured(config, credentials=ANN, **options):
    return lambda lab: (Hub(lab, config, **options), credentials)


def with_callout(lab):
    def decide(request):
        about = {"sub": request["user_nkey"], "aud": "$G"}
        return {"jwt": signed("user", USER_LIMITS, ACCOUNT, about)}

    callout = f"auth_callout {{ issuer: {ACCOUNT.public}, auth_users: [n] }}"
    hub = Hub(lab, block(f"users: [{{ user: n, password: x }}], {callout}"))
    hub.serve_callout(password("n"), ACCOUNT, decide)
    return hub, ANN


def with_operator(lab):
    operator, limits = Operator(), {**ACCOUNT_LIMITS, "mem_storage": -1, "disk_storage": -1}
    account = signed("account", {"limits": limits}, operator.key, {"sub": ACCOUNT.public})
    return Hub(lab, operator.config(account)), bearer(ACCOUNT, {})


#: a function that starts the server, the check that fails, and the ways in
LOGINS = {
    "users": (configured(USERS), MATCHES, ALL),
    "single user": (configured(block("user: ann, password: x")), MATCHES, ALL),
    "token": (configured(block("token: x"), Credentials({"auth_token": "x"})), MATCHES, ALL),
    "nkey": (
        configured(
            block(f"users: [{{ nkey: {KEY.public} }}]"), Credentials({"nkey": KEY.public}, KEY)
        ),
        "pubsub.auth.nkeys.check_key",
        "client websocket leaf",
    ),
    "no_auth_user": (
        configured(f"{USERS}\nno_auth_user: ann", Credentials({})),
        "pubsub.auth.chain.AuthenticatorChain.admit",
        ALL,
    ),
    "leaf users": (configured(LEAF_USERS), MATCHES, "leaf"),
    "proxy": (configured(USERS), "pubsub.auth.proxies.TrustedProxies.checked", ALL),
    # The listed user must not get its turn after the plugin has failed.
    "plugin": (
        configured(USERS, authenticators=[lambda attempt: Directory.find(attempt)]),
        f"{__name__}.Directory.find",
        ALL,
    ),
    "async plugin": (
        configured(USERS, authenticators=[find_later]),
        f"{__name__}.Directory.find",
        ALL,
    ),
    "callout": (with_callout, "pubsub.auth.callout_answer.Identity", ALL),
    "operator": (with_operator, "pubsub.auth.jwt.operator.OperatorAuthenticator._admit", ALL),
    "oidc": (with_oidc, "jwt.decode", "client websocket mqtt http"),
    "usable permissions": (configured(USERS), "pubsub.grants.logins._reason", ALL),
}


@pytest.mark.parametrize("name", LOGINS)
def test_login(name, lab, monkeypatch, was_logged):
    start, check, ways = LOGINS[name]
    hub, credentials = start(lab)
    with monkeypatch.context() as patch:
        patch.setattr(check, broken)
        assert [way for way in ways.split() if hub.admits(WAY[way], credentials)] == []
    assert was_logged()
    assert [way for way in ways.split() if not hub.admits(WAY[way], credentials)] == []


@pytest.mark.parametrize("fails", [True, False])
@pytest.mark.parametrize("kind", ["authorization", "cluster", "gateway"])
@pytest.mark.parametrize("secret", ["right", RIGHT], ids=["plain", "in a thread"])
def test_password_of_a_client_or_a_server(kind, secret, fails, lab, monkeypatch, was_logged):
    if fails:
        monkeypatch.setattr(MATCHES, broken)
        monkeypatch.setattr("bcrypt.checkpw", broken)
    config, port = block(f'user: u, password: "{secret}"'), free_port()
    fields = {"user": "u", "pass": "right"}
    if kind == "authorization":
        port = lab.start(config).server.port
    else:
        lab.start(f'{kind} {{ name: A, listen: "127.0.0.1:{port}", {config} }}')
        fields[kind] = "A" if kind == "cluster" else "B"
    with pytest.raises(ConnectionError) if fails else nullcontext():
        connect(CLIENT, port, Credentials(fields), lab.stack)
    assert was_logged() == fails


@pytest.mark.parametrize("step", ["_set_permissions", "_new_restriction", None])
def test_login_whose_permissions_are_not_applied(step, site, monkeypatch, was_logged):
    """Not every transport closes after an exception."""
    if step:
        monkeypatch.setattr(f"pubsub.client.registration.RegisteredClient.{step}", broken)
    site.context.authenticator = Knowing(user())
    seen, peer = site.watch(b">"), site.accept()
    for data in b"CONNECT {}\r\n", pub(b"$KV.b.a.1"):
        with suppress(Broken):
            peer.send(data)
    assert (not seen, peer.closing, was_logged()) == (bool(step),) * 3


@pytest.mark.parametrize(
    ("config", "way"),
    [*((USERS, way) for way in ("client", "mqtt", "leaf")), (LEAF_USERS, "leaf")],
    ids=["client", "mqtt", "leaf", "leaf users"],
)
def test_login_at_a_reload(config, way, lab, monkeypatch, was_logged):
    peer = Hub(lab, config).connect(WAY[way], ANN)
    lab.reload(config.replace("x }", "x }, { user: bob, password: y }"))
    assert not is_closed(peer)
    monkeypatch.setattr(MATCHES, broken)
    lab.reload(config.replace("password: x", "password: new"))
    wait_for(lambda: is_closed(peer))
    assert was_logged()


# permissions


@pytest.fixture(params=["python", "native"])
def router(request):
    if request.param == "native":
        native_backend()
    return request.param


def break_for(monkeypatch, check, subject):
    """Raise in the calls that have this subject as an argument."""
    original = resolve_name(check)
    monkeypatch.setattr(
        check, lambda *given, **more: (broken if subject in given else original)(*given, **more)
    )


LISTS = block("""users: [{ user: admin, password: x }
  { user: ann, password: x, permissions { publish: "a.*", subscribe { deny: a.no } } }]""")
ENTRIES = "pubsub.auth.permissions._Entries.groups"


@pytest.mark.parametrize("way", ALL.split())
def test_publish(way, router, lab, monkeypatch, was_logged):
    hub = Hub(lab, LISTS, router=router)
    (admin := hub.connect(CLIENT, password("admin"))).subscribe("a.*")
    break_for(monkeypatch, ENTRIES, b"a.bad")
    # The second attempt would find a cached decision.
    for subject in "a.bad", "a.bad", "a.good":
        peer = hub.connect(WAY[way], ANN)
        if way == "http" and subject == "a.bad":
            assert peer(f"POST publish/{subject}?timeout=0.2", "").status >= 500
            continue
        with suppress(ConnectionError):
            peer.publish(subject)
            peer.received()
    assert admin.next_message()[0] == "a.good"
    assert was_logged()


@pytest.mark.parametrize("way", ["client", "mqtt", "leaf"])
@pytest.mark.parametrize("step", ["subscribe", "deliver", "control"])
def test_receive(step, way, router, lab, monkeypatch, was_logged):
    hub, got = Hub(lab, LISTS, router=router), []
    peer = hub.connect(WAY[way], ANN)
    # A leaf node may announce any pattern, so only a literal subject is checked.
    pattern = "a.b" if (way, step) == ("leaf", "subscribe") else "a.*"
    subject = {"subscribe": pattern.encode(), "deliver": b"a.b"}.get(step)
    break_for(monkeypatch, ENTRIES, subject)
    with suppress(ConnectionError):
        peer.subscribe(pattern)
    for _ in range(2):
        with suppress(ConnectionError):
            hub.connect(CLIENT, password("admin")).publish("a.b")
    with suppress(ConnectionError):
        got = peer.received()
    assert (got, was_logged()) == (([], True) if subject else (["a.b"] * 2, False))


@pytest.mark.parametrize("change", ["reload", "account"])
@pytest.mark.parametrize("place", [0, 20], ids=["at once", "in a later turn"])
def test_new_permissions_still_reach_the_others(change, place, site, monkeypatch, was_logged):
    site.context.accounts.replace_all([AccountOptions("A")])
    peers = [site.login(Identity(str(number), "A")) for number in range(24)]
    update = "pubsub.client.registration.RegisteredClient.update_permissions"
    break_for(monkeypatch, update, peers[place].protocol)
    site.context.reloading = change == "reload"
    site.context.accounts.replace_all([AccountOptions("A", default_permissions=Permissions("x"))])
    if change == "reload":
        reload(site)
    site.clock.pump([0.01] * 30)
    assert [peer for peer in peers if peer.closing] == [peers[place]]
    assert b"Permissions Violation" in peers[-1].send(pub(b"y"))
    assert was_logged()


@pytest.mark.parametrize("subject", [b"a.0", b"a.100", b"a.199", None])
def test_subscriptions_after_a_change(subject, site, monkeypatch, was_logged):
    peer = site.login(Identity("ann"))
    peer.send(b"".join(b"SUB a.%d s%d\r\n" % (n, n) for n in range(200)))
    break_for(monkeypatch, ENTRIES, subject)
    peer.protocol.reapply_identity(Identity("ann", permissions=Permissions(subscribe_allow=">")))
    site.clock.pump([0.01] * 30)
    assert peer.closing == was_logged() == bool(subject)


# grants


@pytest.mark.parametrize(
    ("check", "message"),
    [
        ("needs_label", pub(b"$JS.API.INFO", b"_INBOX.r")),
        ("label", pub(b"$JS.API.INFO", b"_INBOX.r")),
        ("own_headers", pub(b"$KV.b.a.1", b"_INBOX.r", b"Nats-Rollup: sub")),
    ],
)
def test_grants_at_the_server_of_the_client(check, message, site, monkeypatch):
    seen = site.watch(b">")
    site.login(user()).send(message)
    assert len(seen) == 1
    monkeypatch.setattr(f"pubsub.client.restriction.{check}", broken)
    # The reactor logs this, and closes the connection.
    with pytest.raises(Broken):
        site.login(user()).send(message)
    assert len(seen) == 1


GET = "STREAM.MSG.GET.S", {"seq": 1}
DIRECT = "DIRECT.GET.S", {"seq": 1}


@pytest.mark.parametrize(
    ("check", "api", "body"),
    [
        ("jetstream.api.labelled.read_label", *GET),
        ("jetstream.api.labelled.admit", *GET),
        ("jetstream.api.labelled.admit", *DIRECT),
        ("jetstream.api.restriction.RequestRestriction.check_fields", *GET),
        ("grants.rights.Grants.require_message", *GET),
        ("grants.rights.Grants.require_message", *DIRECT),
        ("grants.rights.Grants.narrow", "STREAM.INFO.S", {"subjects_filter": ">"}),
        ("grants.rights.Grants.require_removal", "STREAM.PURGE.KV_B", {"filter": "$KV.B.a.1"}),
        ("jetstream.api.restriction.confine", "CONSUMER.CREATE.S.new",
         {"stream_name": "S", "config": {"name": "new"}}),
        ("jetstream.api.restriction.check_use", "CONSUMER.MSG.NEXT.S.mine", b""),
        ("jetstream.api.restriction.check_use", "CONSUMER.DELETE.S.mine", b""),
        ("jetstream.api.restriction.check_use", "CONSUMER.NAMES.S", b""),
    ],
)  # fmt: skip
def test_grants_at_the_server_of_the_stream(check, api, body, monkeypatch, was_logged):
    (ann := User(shop())).create()

    def succeeds():
        answers = ann.send(f"$JS.API.{api}", body)
        return any(each.payload and b'"error"' not in each.payload for each in answers)

    def states():
        return [ann.request(f"STREAM.INFO.{name}")["state"] for name in ("S", "KV_B")]

    before = states()
    with monkeypatch.context() as patch:
        patch.setattr(f"pubsub.{check}", broken)
        assert not succeeds()
    assert was_logged()
    assert states() == before
    assert succeeds()
