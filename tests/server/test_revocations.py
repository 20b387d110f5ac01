"""A reload closes exactly the connections that the new options would refuse.

The tables contain clients, and each kind of link between servers in both directions, with each
option that can refuse them. Further tests of accounts and operators are in
``test_accounts_reload.py``, those of ``https_port`` in ``tests/monitor/test_https.py``.
"""

from __future__ import annotations

import ssl
from pathlib import Path
from typing import Any, NamedTuple
from unittest.mock import Mock

import pytest
import pytest_twisted
from twisted.internet.task import deferLater
from twisted.internet.threads import deferToThread
from twisted.logger import capturedLogs

from pubsub.auth import discovery
from pubsub.cluster import probes
from pubsub.config.options import Options
from pubsub.errors import AuthenticationFailed, ReloadRefused
from pubsub.interfaces import ConnectionAttempt, Identity
from pubsub.monitor.healthz import HealthzOptions, healthz
from tests.server.auth_visitor import accepted, join
from tests.server.revocations import KINDS, Changing, Kind, reactor
from tests.support.certs import Authority, Issued
from tests.support.client import Client, dial
from tests.support.credentials.nsc import Key, Operator, creds_file, user_token
from tests.support.finished import finished
from tests.support.frames import Frames
from tests.support.patience import until
from tests.support.reactor_peer import Peer

#: The options of the reloaded server before and after, and whether the link stays open. OWN is its
#: own certificate, CA its authority, PIN the certificate of the other server.
TLS = {
    "nothing changes": ("OWN, CA", 'OWN, CA, min_version: "1.2"', True),
    "the certificate is pinned": ("OWN, CA", "OWN, CA, pinned_certs: [ PIN ]", True),
    "others are pinned": ("OWN, CA", "OWN, CA, pinned_certs: [ NOPIN ]", False),
    "others are pinned in its place": (
        "OWN, CA, pinned_certs: [ PIN ]",
        "OWN, CA, pinned_certs: [ NOPIN ]",
        False,
    ),
    "another authority": ("OWN, CA", "OWN, NOCA", False),
    "both authorities": ("OWN, CA", "OWN, BOTH", True),
}
#: The same for a server that has opened the link.
INSECURE = {
    "switched off": ("OWN, insecure: true", "OWN, CA", False),
    "kept": ("OWN, insecure: true", "OWN, NOCA, insecure: true", True),
    "switched on": ("OWN, CA", "OWN, NOCA, insecure: true", True),
}
#: The same for listeners of clients, which have used TLS 1.2.
LISTENERS = {
    **{
        change: (f"{before}, verify: true", f"{after}, verify: true", stays)
        for change, (before, after, stays) in TLS.items()
    },
    "verify is switched on": ("OWN, CA", "OWN, CA, verify: true", False),
    "verify is switched off": ("OWN, CA, verify: true", "OWN, NOCA", True),
    "a newer version": ("OWN, CA", 'OWN, CA, min_version: "1.3"', False),
}
#: The options of listeners that require a user.
USER = "authorization { user: u, password: p }"
USERS = {
    ("route", "the same user"): (USER, f"{USER}, ping_interval: 7", True),
    ("route", "another password"): (USER, USER.replace("p }", "q }"), False),
    ("route", "another user"): (USER, USER.replace("u,", "v,"), False),
    ("route", "a user for the first time"): ("", USER.replace("u,", "v,"), False),
    ("leaf node", "the same user"): (USER, f"{USER}, write_deadline: 7s", True),
    ("leaf node", "another password"): (USER, USER.replace("p }", "q }"), False),
    ("leaf node", "another user"): (USER, USER.replace("u,", "v,"), False),
    ("leaf node", "a user for the first time"): ("", USER.replace("u,", "v,"), False),
}


#: Changes for clients, and whether user u with password p stays connected.
CLIENTS = {
    "another option": ("", "max_payload: 1000", True),
    "this type of connection": (", allowed_connection_types: [ STANDARD, MQTT ]", "", True),
    "another type of connection": (", allowed_connection_types: [ WEBSOCKET ]", "", False),
    "only through a proxy": (", proxy_required: true", "", False),
}
#: The same for plugins of the class :class:`Guests`, before and after.
PLUGIN = "authorization { plugin: u }"
PLUGINS = {
    "another plugin": (PLUGIN, "authorization { plugin: v }", False),
    "other options": (PLUGIN, "authorization { plugin: u, options { user: v } }", False),
    "the same decision": (PLUGIN, "authorization { plugin: v, options { user: u } }", True),
    "one more before it": (PLUGIN, "authorization { plugins: [ v, u ] }", False),
    "a plugin for the first time": ("", "authorization { plugin: v }", False),
}


class Certificates(NamedTuple):
    """The authority, and the certificate of the other end."""

    authority: Authority
    theirs: Issued


@pytest.fixture(scope="module")
def certificates(tmp_path_factory: pytest.TempPathFactory) -> Certificates:
    ca = Authority(tmp_path_factory.mktemp("certificates"))
    return Certificates(ca, ca.issue("theirs", both=True))


@pytest.fixture(scope="module")
def words(certificates: Certificates) -> dict[str, str]:
    """Return the texts for the placeholders in the table."""
    ca, theirs = certificates
    folder = ca.directory
    other, own = Authority(folder, "other"), ca.issue("own", both=True)
    both = folder / "both.pem"
    both.write_bytes(Path(ca.cert_file).read_bytes() + Path(other.cert_file).read_bytes())
    return {
        "OWN": f'cert_file: "{own.cert_file}", key_file: "{own.key_file}"',
        "THEIRS": f'cert_file: "{theirs.cert_file}", key_file: "{theirs.key_file}"',
        "NOPIN": f'"{"0" * 64}"',
        "PIN": f'"{theirs.spki_sha256}"',
        "NOCA": f'ca_file: "{other.cert_file}"',
        "BOTH": f'ca_file: "{both}"',
        "CA": f'ca_file: "{ca.cert_file}"',
    }


def filled_in(text: str, words: dict[str, str]) -> str:
    for word, meaning in words.items():
        text = text.replace(word, meaning)
    return text


async def check(kind: Kind, dialled: bool, near: tuple[str, str], far: str, stays: bool) -> None:
    """Link two servers, reload one, and check whether the link still exists.

    :param dialled: whether the reloaded server opened the link.
    :param near: its additions to the block before and after; ``far``: those of the other server.
    """
    listener = kind.listener.replace("MORE", far if dialled else near[0])
    first = Changing(listener)
    await first.server.open()
    port = str(kind.port(first.server))
    dialler = kind.dialler.replace("PORT", port)
    second = Changing(dialler.replace("MORE", near[0] if dialled else far))
    await second.server.open()
    await until(lambda: kind.links(first.server) and kind.links(second.server), "the link")
    reloaded = second if dialled else first
    after = (dialler if dialled else kind.listener).replace("MORE", near[1])
    await check_links(reloaded, kind.links(reloaded.server), after, stays)
    await second.server.close()
    await first.server.close()


async def check_links(one: Changing, before: list[Any], after: str, stays: bool) -> None:
    """Reload, and check whether these connections still exist."""
    assert before
    assert not any(link.closed_state for link in before)
    one.reload(after)
    if stays:
        for _ in range(5):
            await deferLater(reactor, 0)
    else:
        await until(lambda: all(link.closed_state for link in before), "the end of the link")
    assert [link.closed_state is None for link in before] == [stays] * len(before)


async def check_leaf(before: str, after: str, remote: str, stays: bool) -> None:
    """Link a leaf node, reload its hub, and check whether the link still exists.

    :param remote: the options of the remote; ``PORT`` is that for WebSocket if the hub has one.
    """
    listener = 'leafnodes { listen: "127.0.0.1:-1", allow_anonymous: true }\n'
    hub = Changing(listener + before)
    await hub.server.open()
    port = hub.server.websockets.port or hub.server.leafs.port
    leaf = Changing(f"leafnodes {{ remotes: [ {{ {remote.replace('PORT', str(port))} }} ] }}")
    await leaf.server.open()
    await until(lambda: hub.server.leafs.linked() and leaf.server.leafs.linked(), "the link")
    await check_links(hub, [*hub.server.leafs.linked()], listener + after, stays)
    await leaf.server.close()
    await hub.server.close()


@pytest.mark.parametrize("change", TLS)
@pytest.mark.parametrize("dialled", [False, True], ids=["accepted", "dialled"])
@pytest.mark.parametrize("kind", KINDS)
@pytest_twisted.ensureDeferred
async def test_changed_tls_options_close_unverified_links(
    kind: str, dialled: bool, change: str, words: dict[str, str]
) -> None:
    before, after, stays = TLS[change]
    stays |= change == "another authority" and kind != "leaf node"
    verify = "" if dialled else ", verify: true"
    near = tuple(filled_in(f"tls {{ {text}{verify} }}", words) for text in (before, after))
    far = filled_in("tls { THEIRS, CA }", words)
    await check(KINDS[kind], dialled, near, far, stays)  # type: ignore[arg-type]


@pytest.mark.parametrize(
    "end", ["CA", "NOCA, pinned_certs: [ NOPIN ]", "restart", "exception", "time"]
)
@pytest.mark.parametrize("name", ["route", "gateway"])
@pytest_twisted.ensureDeferred
async def test_link_of_a_removed_authority_is_named_until_it_ends(name, end, words, monkeypatch):
    def trusting(authority):
        return kind.listener.replace("MORE", filled_in(f"tls {{ OWN, {authority} }}", words))

    def warnings():
        return finished(healthz(near.server, HealthzOptions())).page.get("warnings", [])

    kind = KINDS[name]
    if end == "time":
        monkeypatch.setattr(probes, "GRACE", 2.0)
    await (near := Changing(trusting("CA"))).server.open()
    dialler = kind.dialler.replace("PORT", str(kind.port(near.server)))
    dialler = dialler.replace("MORE", filled_in("tls { THEIRS, CA }", words))
    await (far := Changing(f"server_name: far\n{dialler}")).server.open()
    await until(lambda: len(kind.links(near.server)) == 1 + (name == "gateway"), "the link")
    await until(lambda: all(each.peer_name() for each in kind.links(near.server)), "its name")
    links = kind.links(near.server)
    with capturedLogs() as events:
        await check_links(near, links, trusting("NOCA"), stays=True)
    [warning] = warnings()
    assert warning["condition"] == "link_untrusted"
    assert f'{name} to "far"' in warning["warning"]
    assert any(warning["warning"] in each.get("text", "") for each in events)
    if end == "restart":
        await far.server.close()
    elif end == "time":
        await until(lambda: all(link.closed_state for link in links), "the end of the link")
    elif end == "exception":
        monkeypatch.setattr("pubsub.transport.verification.Authorities.refusal", None)
        await check_links(near, links, trusting("NOCA"), stays=False)
    else:
        await check_links(near, links, trusting(end), stays=end == "CA")
    await until(lambda: not warnings(), "the end of the warning")
    await far.server.close()
    await near.server.close()


@pytest.mark.parametrize("answers", ["the same server", "another server"])
@pytest.mark.parametrize("name", ["route", "gateway"])
@pytest_twisted.ensureDeferred
async def test_rotation_of_the_authority_keeps_each_link(name, answers, tmp_path, monkeypatch):
    """At both ends. A handshake with another server at the address is the negative control."""
    old, new = Authority(tmp_path, "old"), Authority(tmp_path, "new")
    both = tmp_path / "both.pem"
    both.write_bytes(Path(old.cert_file).read_bytes() + Path(new.cert_file).read_bytes())
    first, second = (ca.issue(f"by-{n}", both=True) for n, ca in enumerate((old, new)))

    def text(block, own, ca_file):
        files = f'cert_file: "{own.cert_file}", key_file: "{own.key_file}", ca_file: "{ca_file}"'
        return block.replace("MORE", f"tls {{ {files} }}")

    kind = KINDS[name]
    await (near := Changing(text(kind.listener, first, both.as_posix()))).server.open()
    dialler = kind.dialler.replace("PORT", str(kind.port(near.server)))
    await (far := Changing(text(dialler, first, both.as_posix()))).server.open()
    blocks = {near: kind.listener, far: dialler}

    def linked():
        return [link for each in blocks for link in kind.links(each.server) if link.peer_name()]

    await until(lambda: len(linked()) == (4 if name == "gateway" else 2), "the links")
    links = linked()
    if answers == "another server":
        monkeypatch.setattr(probes, "GRACE", 2.0)
        monkeypatch.setattr(probes, "RouteInfo", Mock(**{"parse.return_value.server_id": "NX"}))
    for ca_file in both.as_posix(), new.cert_file:
        for each, block in blocks.items():
            each.reload(text(block, second, ca_file))
    assert all(link.distrust for link in links)
    await until(lambda: not any(link.distrust for link in links), "the end of the probes")
    assert {link.closed_state is None for link in links} == {answers == "the same server"}
    await far.server.close()
    await near.server.close()


@pytest.mark.parametrize("change", INSECURE)
@pytest.mark.parametrize("kind", KINDS)
@pytest_twisted.ensureDeferred
async def test_links_that_were_never_verified_close_when_insecure_ends(
    kind: str, change: str, words: dict[str, str]
) -> None:
    before, after, stays = INSECURE[change]
    old, new = (filled_in(f"tls {{ {text} }}", words) for text in (before, after))
    await check(KINDS[kind], True, (old, new), filled_in("tls { THEIRS, CA }", words), stays)


@pytest.mark.parametrize(("user", "stays"), [("CN=theirs", True), ("u", False)])
@pytest.mark.parametrize("kind", KINDS)
@pytest_twisted.ensureDeferred
async def test_verify_and_map_closes_links_whose_certificate_names_no_user(
    kind: str, user: str, stays: bool, words: dict[str, str]
) -> None:
    users = f'user: "{user}", password: p'
    if kind == "leaf node":
        users = f"users: [ {{ {users} }} ]"
    old, new = (
        filled_in(f"authorization {{ {users} }}, tls {{ OWN, CA, {option}: true }}", words)
        for option in ("verify", "verify_and_map")
    )
    dialler = KINDS[kind].dialler.replace("u:p@", "").replace("nats://", f"nats://{user}:p@")
    far = filled_in("tls { THEIRS, CA }", words)
    await check(KINDS[kind]._replace(dialler=dialler), False, (old, new), far, stays)


@pytest_twisted.ensureDeferred
async def test_verify_closes_leaf_nodes_without_a_certificate(words: dict[str, str]) -> None:
    """Routes and gateways always need one."""
    old, new = (filled_in(f"tls {{ OWN, CA{more} }}", words) for more in ("", ", verify: true"))
    await check(KINDS["leaf node"], False, (old, new), filled_in("tls { CA }", words), stays=False)


def websocket(tls: str, words: dict[str, str]) -> str:
    return filled_in(f'websocket {{ listen: "127.0.0.1:-1", tls {{ {tls} }} }}', words)


@pytest.mark.parametrize("change", [change for change in LISTENERS if "version" not in change])
@pytest_twisted.ensureDeferred
async def test_changed_tls_options_close_unverified_leaf_nodes_over_websocket(
    change: str, words: dict[str, str]
) -> None:
    before, after, stays = LISTENERS[change]
    remote = filled_in('url: "wss://127.0.0.1:PORT", tls { THEIRS, CA }', words)
    await check_leaf(websocket(before, words), websocket(after, words), remote, stays)


@pytest.mark.parametrize("dialled", [False, True], ids=["accepted", "dialled"])
@pytest.mark.parametrize("kind", ["route", "leaf node"])
@pytest_twisted.ensureDeferred
async def test_added_tls_closes_links_without_it(
    kind: str, dialled: bool, words: dict[str, str]
) -> None:
    """At either end. Gateways need a restart for this."""
    near = "", filled_in("tls { OWN, CA }", words)
    await check(KINDS[kind], dialled, near, "", stays=False)


@pytest_twisted.ensureDeferred
async def test_members_may_change_to_tls_one_after_the_other(words: dict[str, str]) -> None:
    kind, tls = KINDS["route"], filled_in("tls { OWN, CA }", words)
    first = Changing(kind.listener.replace("MORE", ""))
    await first.server.open()
    dialler = kind.dialler.replace("PORT", str(kind.port(first.server)))
    second = Changing(dialler.replace("MORE", ""))
    await second.server.open()
    await until(lambda: kind.links(first.server), "the route")
    first.reload(kind.listener.replace("MORE", tls))
    second.reload(dialler.replace("MORE", tls))
    await until(lambda: any(each.tls.version for each in kind.links(first.server)), "TLS")
    await second.server.close()
    await first.server.close()


@pytest.mark.parametrize(("kind", "change"), USERS)
@pytest_twisted.ensureDeferred
async def test_changed_users_close_links_with_invalid_credentials(kind: str, change: str) -> None:
    before, after, stays = USERS[kind, change]
    await check(KINDS[kind], False, (before, after), "", stays)


async def check_client(one: Changing, client: Peer, after: str, stays: bool) -> None:
    """Reload, and check whether the client is still connected."""
    (before,) = one.server.registry.open.values()
    one.reload(after)
    if stays:
        for _ in range(5):
            await deferLater(reactor, 0)
        assert await client.round_trip(b"") == b""
        assert before.closed_state is None
    else:
        await client.closed()
        assert before.closed_state is not None
    await one.server.close()


@pytest.mark.filterwarnings("ignore:Passing pyOpenSSL:DeprecationWarning")
@pytest.mark.parametrize("change", TLS)
@pytest_twisted.ensureDeferred
async def test_changed_tls_options_close_unverified_clients(
    change: str, words: dict[str, str], certificates: Certificates
) -> None:
    before, after, stays = TLS[change]
    one = Changing(filled_in(f"tls {{ {before}, verify: true }}", words))
    await one.server.open()
    client, _ = await join(one, *certificates)  # type: ignore[arg-type]
    await accepted(client, {"verbose": False})
    await check_client(one, client, filled_in(f"tls {{ {after}, verify: true }}", words), stays)


def visit(port: int, certificate: Issued, over_websocket: bool) -> Client:
    """Connect a client with TLS 1.2, and wait for its PONG. This blocks."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname = False
    context.verify_mode = ssl.CERT_NONE
    context.maximum_version = ssl.TLSVersion.TLSv1_2
    context.load_cert_chain(certificate.cert_file, certificate.key_file)
    if over_websocket:
        return Client(Frames(context.wrap_socket(dial(port)))).connect()
    client = Client(port)
    client.secure(context)
    return client.connect()


@pytest.mark.parametrize("change", LISTENERS)
@pytest.mark.parametrize("over_websocket", [False, True], ids=["tcp", "websocket"])
@pytest_twisted.ensureDeferred
async def test_changed_tls_options_apply_to_clients_of_both_listeners(
    over_websocket: bool, change: str, words: dict[str, str], certificates: Certificates
) -> None:
    before, after, stays = LISTENERS[change]
    old, new = (
        websocket(text, words) if over_websocket else filled_in(f"tls {{ {text} }}", words)
        for text in (before, after)
    )
    one = Changing(old)
    await one.server.open()
    port = one.server.websockets.port if over_websocket else one.server.port
    with await deferToThread(visit, port, certificates.theirs, over_websocket):
        await check_links(one, list(one.server.registry.open.values()), new, stays)
    await one.server.close()


@pytest.mark.parametrize("stays", [False, True], ids=["its user", "another user"])
@pytest_twisted.ensureDeferred
async def test_revocation_in_an_account_closes_the_leaf_node(stays: bool, tmp_path: Path) -> None:
    operator, account, user = Operator(), Key("A"), Key("U")
    creds = tmp_path / "leaf.creds"
    creds.write_text(creds_file(user_token(user, account, iat=1000), user.seed))
    revocations = {(Key("U") if stays else user).public: 2000}
    before = operator.config(operator.account(account))
    after = operator.config(operator.account(account, revocations=revocations))
    await check_leaf(before, after, f'url: "nats://127.0.0.1:PORT", credentials: "{creds}"', stays)


class Guests:
    """An authenticator plugin that accepts the user in its options, or else its own name."""

    required = True

    def __init__(self, name: str) -> None:
        self.name = name

    def create(self, options: Options) -> Guests:
        return Guests(str(options.authorization.options.get("user", self.name)))

    def authenticate(self, attempt: ConnectionAttempt) -> Identity:
        if attempt.connect.get("user") != self.name:
            raise AuthenticationFailed("not a guest")
        return Identity(self.name)


@pytest.mark.parametrize("change", PLUGINS)
@pytest.mark.parametrize("kind", ["client", "leaf node"])
@pytest_twisted.ensureDeferred
async def test_changed_plugins_close_the_connections_that_they_refuse(
    kind: str, change: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(discovery, "_find", lambda name, *where: Guests(name))
    before, after, stays = PLUGINS[change]
    if kind == "leaf node":
        await check_leaf(before, after, 'url: "nats://u:p@127.0.0.1:PORT"', stays)
        return
    one = Changing(before)
    await one.server.open()
    client, _ = await join(one)  # type: ignore[arg-type]
    await accepted(client, {"user": "u", "pass": "p", "verbose": False})
    await check_client(one, client, after, stays)


@pytest.mark.parametrize("change", CLIENTS)
@pytest_twisted.ensureDeferred
async def test_changed_users_close_clients_with_invalid_credentials(change: str) -> None:
    of_user, of_server, stays = CLIENTS[change]
    accounts = (
        "accounts {{ A {{ users: [ {{ user: u, password: p{} }} ] }}"
        ", B {{ users: [ {{ user: v, password: q }} ] }} }}\n{}"
    )
    one = Changing(accounts.format("", ""))
    await one.server.open()
    client, _ = await join(one)  # type: ignore[arg-type]
    await accepted(client, {"user": "u", "pass": "p", "verbose": False})
    await check_client(one, client, accounts.format(of_user, of_server), stays)


@pytest.mark.parametrize(
    "option",
    [
        "authorization { proxy_required: true }",
        "authorization { auth_callout { issuer: ISSUER, account: B, auth_users: [ v ] } }",
        "no_auth_user: v",
        "allow_non_tls: true",
        "tls { OWN, CA, verify_and_map: true }",
    ],
)
@pytest_twisted.ensureDeferred
async def test_security_change_that_needs_a_restart_is_refused(
    option: str, words: dict[str, str]
) -> None:
    """So no client stays connected that the new options would refuse."""
    words = {"ISSUER": f"A{'A' * 55}", **words}
    text = filled_in("tls { OWN, CA }\n", words)
    accounts = "accounts { B { users: [ { user: v, password: q } ] } }\n"
    one = Changing(text + accounts)
    with pytest.raises(ReloadRefused):
        one.reload(accounts + ("" if "OWN" in option else text) + filled_in(option, words))
    await one.server.close()
