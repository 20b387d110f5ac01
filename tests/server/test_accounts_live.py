"""``server.live``: a program changes users and accounts while clients are connected.

The effect on clients is that of a reload, byte for byte: see ``test_accounts_reload.py``.
"""

from __future__ import annotations

from dataclasses import replace
from typing import Any

import pytest
import pytest_twisted
from twisted.internet import reactor as installed
from twisted.internet.task import deferLater

from pubsub.errors import ConfigError, ImportCycle
from pubsub.interfaces import Permissions
from pubsub.values.accounts import (
    AccountLimits,
    AccountOptions,
    MappingEntry,
    ServiceExport,
    ServiceImport,
    StreamExport,
    StreamImport,
    UserOptions,
    WeightedDestination,
)
from tests.server.auth_visitor import connect_line, refused, welcomed
from tests.server.conftest import Serve, Served
from tests.support.credentials.nsc import Key
from tests.support.reactor_peer import Peer

reactor: Any = installed

VIOLATION = b"-ERR 'Authorization Violation'\r\n"
NO_RESPONDERS = b"NATS/1.0 503\r\nNats-Subject: ask\r\n\r\n\r\n"
ANN = UserOptions("ann", "passw0rd-of-ann", account="A")
BEN = UserOptions("ben", "passw0rd-of-ben", account="B")
A, B = AccountOptions("A"), AccountOptions("B")


def _login(user: UserOptions, **fields: Any) -> dict[str, Any]:
    return {"user": user.user, "pass": user.password, **fields}


async def _connect(served: Served, user: UserOptions, **fields: Any) -> Peer:
    return await welcomed(served, _login(user, **fields))


async def _is_refused(served: Served, fields: dict[str, Any]) -> bool:
    peer = await served.peer()
    await peer.info()
    return await refused(peer, fields) == VIOLATION


def _set(served: Served, *accounts: AccountOptions) -> None:
    for account in accounts:
        served.server.live.set_account(account)


def _add(served: Served, *users: UserOptions) -> None:
    for user in users:
        served.server.live.add_user(user)


# users


@pytest_twisted.ensureDeferred
async def test_first_user_turns_on_authentication(serve: Serve, router: str) -> None:
    """Existing clients stay only if their credentials are valid; without users the server is
    open again."""
    one = await serve(router=router)
    anonymous = await one.client()
    early = await _connect(one, replace(ANN, account="$G"))
    assert "auth_required" not in await (await one.peer()).info()
    _add(one, replace(ANN, account="$G"))
    assert await anonymous.closed() == VIOLATION
    assert await early.round_trip(b"SUB a 1\r\nPUB a 2\r\nhi\r\n") == b"MSG a 1 2\r\nhi\r\n"
    assert (await (await one.peer()).info())["auth_required"] is True
    assert await _is_refused(one, {})
    assert one.server.live.drop_user("ann")
    assert await early.closed() == b""
    assert "auth_required" not in await (await one.peer()).info()
    await one.client()


@pytest_twisted.ensureDeferred
async def test_user_of_a_new_account_can_connect_at_once(serve: Serve, router: str) -> None:
    """The new account is separate from all others."""
    one = await serve(router=router, users=(replace(ANN, account="$G"),))
    first = await _connect(one, ANN)
    assert await _is_refused(one, _login(BEN))
    _set(one, B)
    _add(one, BEN)
    second = await _connect(one, BEN)
    assert await first.round_trip(b"SUB a 1\r\n") == b""
    assert await second.round_trip(b"SUB a 1\r\nPUB a 2\r\nhi\r\n") == b"MSG a 1 2\r\nhi\r\n"
    assert await first.round_trip(b"") == b""
    assert one.server.live.connections("B") == 1


@pytest_twisted.ensureDeferred
async def test_changed_password_disconnects_its_user_only(serve: Serve, router: str) -> None:
    one = await serve(router=router, users=(ANN, BEN), accounts=(A, B))
    ann, ben = await _connect(one, ANN), await _connect(one, BEN)
    changed = replace(ANN, password="an0ther-passw0rd")
    _add(one, changed)
    assert await ann.closed() == VIOLATION
    assert await ben.round_trip(b"") == b""
    assert await _is_refused(one, _login(ANN))
    await _connect(one, changed)


@pytest_twisted.ensureDeferred
async def test_changed_permissions_remove_subscriptions(serve: Serve, router: str) -> None:
    """Each with an error."""
    one = await serve(router=router, users=(ANN,), accounts=(A,))
    ann, other = await _connect(one, ANN), await _connect(one, ANN)
    await ann.round_trip(b"SUB a.x 1\r\nSUB b.x 2\r\nSUB b.y q 3\r\n")
    assert await other.round_trip(b"PUB b.x 2\r\nhi\r\n") == b""
    assert await ann.until(b"hi\r\n") == b"MSG b.x 2 2\r\nhi\r\n"
    only_a = Permissions(publish_allow=("a.>",), subscribe_allow=("a.>",))
    _add(one, replace(ANN, permissions=only_a))
    assert await ann.round_trip(b"") == (
        b'-ERR \'Permissions Violation for Subscription to "b.x" (sid "2")\'\r\n'
        b'-ERR \'Permissions Violation for Subscription to "b.y" using queue "q" (sid "3")\'\r\n'
    )
    assert await ann.round_trip(b"PUB b.x 2\r\nhi\r\nSUB b.z 4\r\n") == (
        b"-ERR 'Permissions Violation for Publish to \"b.x\"'\r\n"
        b"-ERR 'Permissions Violation for Subscription to \"b.z\"'\r\n"
    )
    assert await other.round_trip(b"PUB a.x 2\r\nhi\r\n") == b""
    assert await ann.until(b"hi\r\n") == b"MSG a.x 1 2\r\nhi\r\n"
    _add(one, ANN)
    assert await ann.round_trip(b"SUB b.z 4\r\nPUB b.z 2\r\nhi\r\n") == b"MSG b.z 4 2\r\nhi\r\n"


@pytest_twisted.ensureDeferred
async def test_removed_user_is_disconnected_without_an_error(serve: Serve, router: str) -> None:
    """As in a reload."""
    one = await serve(router=router, users=(ANN, BEN), accounts=(A, B))
    ann, again, ben = await _connect(one, ANN), await _connect(one, ANN), await _connect(one, BEN)
    assert one.server.live.drop_user("ann")
    assert await ann.closed() == b""
    assert await again.closed() == b""
    assert await ben.round_trip(b"") == b""
    assert await _is_refused(one, _login(ANN))
    assert not one.server.live.drop_user("ann")


@pytest_twisted.ensureDeferred
async def test_user_moved_to_another_account_must_reconnect(serve: Serve, router: str) -> None:
    one = await serve(router=router, users=(ANN, BEN), accounts=(A, B))
    ann, ben = await _connect(one, ANN), await _connect(one, BEN)
    await ben.round_trip(b"SUB a 1\r\n")
    _add(one, replace(ANN, account="B"))
    assert await ann.closed() == b""
    ann = await _connect(one, ANN)
    assert await ann.round_trip(b"PUB a 2\r\nhi\r\n") == b""
    assert await ben.until(b"hi\r\n") == b"MSG a 1 2\r\nhi\r\n"


@pytest_twisted.ensureDeferred
async def test_first_user_with_an_nkey_adds_a_nonce_to_info(serve: Serve, router: str) -> None:
    one = await serve(router=router, users=(ANN,), accounts=(A,))
    assert "nonce" not in await (await one.peer()).info()
    key = Key("U")
    _add(one, UserOptions(nkey=key.public, account="A"))

    def sign(nonce: str) -> dict[str, str]:
        return {"nkey": key.public, "sig": key.sign_nonce(nonce)}

    client = await welcomed(one, sign)
    ann = await _connect(one, ANN)
    await ann.round_trip(b"SUB a 1\r\n")
    assert await client.round_trip(b"PUB a 2\r\nhi\r\n") == b""
    assert await ann.until(b"hi\r\n") == b"MSG a 1 2\r\nhi\r\n"
    assert one.server.live.drop_user(key.public)
    assert await client.closed() == b""
    assert await ann.round_trip(b"") == b""


@pytest_twisted.ensureDeferred
async def test_user_of_an_unknown_account_is_refused(serve: Serve) -> None:
    one = await serve(users=(ANN,), accounts=(A,))
    ann = await _connect(one, ANN)
    with pytest.raises(ConfigError, match='user "ben": account "B" does not exist'):
        _add(one, BEN)
    assert await ann.round_trip(b"") == b""
    assert await _is_refused(one, _login(BEN))


# accounts

EXPORTER = AccountOptions("A", exports=(StreamExport("news"), ServiceExport("ask")))
IMPORTER = AccountOptions(
    "B", imports=(StreamImport("A", "news", "a.news"), ServiceImport("A", "ask"))
)
RICH = {"headers": True, "no_responders": True}


@pytest_twisted.ensureDeferred
async def test_changed_imports_apply_to_existing_subscriptions(serve: Serve, router: str) -> None:
    one = await serve(router=router, users=(ANN, BEN), accounts=(A, B))
    ann, ben = await _connect(one, ANN), await _connect(one, BEN, **RICH)
    await ann.round_trip(b"SUB ask 1\r\n")
    await ben.round_trip(b"SUB a.> 1\r\nSUB reply 2\r\n")
    ask = b"PUB ask reply 2\r\nhi\r\n"
    anonymous = b"HMSG reply 2 35 35\r\n" + NO_RESPONDERS
    assert await ann.round_trip(b"PUB news 2\r\nno\r\n") == b""
    assert await ben.round_trip(ask) == anonymous
    _set(one, EXPORTER, IMPORTER)
    assert await ann.round_trip(b"PUB news 2\r\nhi\r\n") == b""
    assert await ben.round_trip(b"") == b"MSG a.news 1 2\r\nhi\r\n"
    assert await ben.round_trip(ask) == b""
    request = await ann.until(b"hi\r\n")
    reply = request.split(b" ")[3]
    assert await ann.round_trip(b"PUB %b 2\r\nho\r\n" % reply) == b""
    assert await ben.round_trip(b"") == b"MSG reply 2 2\r\nho\r\n"
    _set(one, B)
    assert await ann.round_trip(b"PUB news 2\r\nno\r\n") == b""
    assert await ben.round_trip(ask) == anonymous


@pytest_twisted.ensureDeferred
async def test_removed_export_ends_deliveries_until_it_returns(serve: Serve, router: str) -> None:
    one = await serve(router=router, users=(ANN, BEN), accounts=(EXPORTER, IMPORTER))
    ann, ben = await _connect(one, ANN), await _connect(one, BEN, **RICH)
    await ann.round_trip(b"SUB ask 1\r\n")
    await ben.round_trip(b"SUB a.> 1\r\nSUB reply 2\r\n")
    _set(one, A)
    assert await ann.round_trip(b"PUB news 2\r\nno\r\n") == b""
    assert (
        await ben.round_trip(b"PUB ask reply 2\r\nhi\r\n")
        == b"HMSG reply 2 35 35\r\n" + NO_RESPONDERS
    )
    _set(one, EXPORTER)
    assert await ann.round_trip(b"PUB news 2\r\nhi\r\n") == b""
    assert await ben.round_trip(b"PUB ask reply 2\r\nhi\r\n") == b"MSG a.news 1 2\r\nhi\r\n"
    assert (await ann.until(b"hi\r\n")).startswith(b"MSG ask 1 _R_.")


@pytest_twisted.ensureDeferred
async def test_lower_account_limits_close_the_last_clients(serve: Serve, router: str) -> None:
    """The others get the new limits."""
    one = await serve(router=router, users=(ANN,), accounts=(A,))
    first, last = await _connect(one, ANN), await _connect(one, ANN)
    await first.round_trip(b"SUB a 1\r\n")
    _set(one, replace(A, limits=AccountLimits(max_connections=1, max_payload=3)))
    assert await last.closed() == b"-ERR 'maximum account active connections exceeded'\r\n"
    peer = await one.peer()
    await peer.info()
    peer.send(connect_line(_login(ANN)))
    assert await peer.closed() == b"-ERR 'maximum account active connections exceeded'\r\n"
    assert await first.round_trip(b"PUB a 3\r\nyes\r\n") == b"MSG a 1 3\r\nyes\r\n"
    first.send(b"PUB a 4\r\n")
    assert await first.closed() == b"-ERR 'Maximum Payload Violation'\r\n"


@pytest_twisted.ensureDeferred
async def test_client_above_the_new_subscription_limit_is_closed(serve: Serve, router: str) -> None:
    one = await serve(router=router, users=(ANN,), accounts=(A,))
    many, few = await _connect(one, ANN), await _connect(one, ANN)
    await many.round_trip(b"SUB a 1\r\nSUB b 2\r\n")
    await few.round_trip(b"SUB a 1\r\n")
    _set(one, replace(A, limits=AccountLimits(max_subscriptions=1)))
    assert await many.closed() == b"-ERR 'maximum subscriptions exceeded'\r\n"
    assert await few.round_trip(b"SUB b 2\r\n") == b"-ERR 'maximum subscriptions exceeded'\r\n"


@pytest_twisted.ensureDeferred
async def test_default_permissions_apply_to_users_without_their_own(
    serve: Serve, router: str
) -> None:
    own = Permissions(subscribe_allow=("c",))
    cat = UserOptions("cat", "passw0rd-of-cat", account="A", permissions=own)
    one = await serve(router=router, users=(ANN, cat), accounts=(A,))
    ann, other = await _connect(one, ANN), await _connect(one, cat)
    await ann.round_trip(b"SUB a 1\r\nSUB b 2\r\n")
    await other.round_trip(b"SUB c 1\r\n")
    _set(one, replace(A, default_permissions=Permissions(subscribe_allow=("a",))))
    assert await ann.round_trip(b"") == (
        b'-ERR \'Permissions Violation for Subscription to "b" (sid "2")\'\r\n'
    )
    assert await other.round_trip(b"PUB c 2\r\nhi\r\n") == b"MSG c 1 2\r\nhi\r\n"
    late = await _connect(one, ANN)
    await late.round_trip(b"SUB a 1\r\n")
    _set(one, replace(A, default_permissions=Permissions(subscribe_allow=("b",))))
    for peer in (ann, late):
        assert await peer.round_trip(b"") == (
            b'-ERR \'Permissions Violation for Subscription to "a" (sid "1")\'\r\n'
        )
        assert await peer.round_trip(b"SUB b 2\r\n") == b""
    _set(one, A)
    for peer in (ann, late):
        assert await peer.round_trip(b"SUB a 1\r\n") == b""


@pytest_twisted.ensureDeferred
async def test_changed_mappings_apply_at_once(serve: Serve, router: str) -> None:
    one = await serve(router=router, users=(ANN,), accounts=(A,))
    ann = await _connect(one, ANN)
    await ann.round_trip(b"SUB * 1\r\n")
    _set(one, replace(A, mappings=(MappingEntry("old", (WeightedDestination("new"),)),)))
    assert await ann.round_trip(b"PUB old 2\r\nhi\r\n") == b"MSG new 1 2\r\nhi\r\n"
    _set(one, A)
    assert await ann.round_trip(b"PUB old 2\r\nhi\r\n") == b"MSG old 1 2\r\nhi\r\n"


@pytest_twisted.ensureDeferred
async def test_removed_account_disconnects_its_users(serve: Serve, router: str) -> None:
    """An importing account receives nothing until the account returns."""
    one = await serve(router=router, users=(ANN, BEN), accounts=(EXPORTER, IMPORTER))
    ann, ben = await _connect(one, ANN), await _connect(one, BEN, **RICH)
    await ben.round_trip(b"SUB a.> 1\r\nSUB reply 2\r\n")
    assert one.server.live.drop_account("A")
    assert await ann.closed() == b""
    assert (
        await ben.round_trip(b"PUB ask reply 2\r\nhi\r\n")
        == b"HMSG reply 2 35 35\r\n" + NO_RESPONDERS
    )
    assert await _is_refused(one, _login(ANN))
    assert not one.server.live.drop_account("A")
    _set(one, EXPORTER)
    _add(one, ANN)
    ann = await _connect(one, ANN)
    assert await ann.round_trip(b"PUB news 2\r\nhi\r\n") == b""
    assert await ben.until(b"hi\r\n") == b"MSG a.news 1 2\r\nhi\r\n"


@pytest_twisted.ensureDeferred
async def test_account_may_be_removed_while_its_clients_publish(serve: Serve, router: str) -> None:
    """Nothing of them remains."""
    one = await serve(router=router, users=(ANN, BEN), accounts=(EXPORTER, IMPORTER))
    readers = [await _connect(one, ANN) for _ in range(3)]
    importer = await _connect(one, BEN)
    await importer.round_trip(b"SUB a.> 1\r\n")
    for reader in readers:
        await reader.round_trip(b"SUB > 1\r\n")
    writer = await _connect(one, ANN)
    message = b"PUB news 1000\r\n" + bytes(1000) + b"\r\n"
    for _ in range(20):
        writer.send(message * 50)
        await deferLater(reactor, 0)
    assert one.server.live.drop_account("A")
    for peer in (*readers, writer):
        output = await peer.closed()
        assert b"-ERR" not in output
    await importer.round_trip(b"")
    assert list(one.server.router.subscriptions("A")) == []
    assert [client.identity.account for client in one.server.registry.open.values()] == ["B"]


@pytest.mark.parametrize(
    ("change", "problem"),
    [
        (replace(B, imports=(StreamImport("A", "other"),)), ConfigError),
        (replace(B, imports=(ServiceImport("NONE", "ask"),)), ConfigError),
        (replace(B, exports=(StreamExport("a..b"),)), ConfigError),
        (replace(EXPORTER, imports=(ServiceImport("B", "ask"),)), ImportCycle),
    ],
    ids=["no such export", "no such account", "no subject", "a cycle"],
)
@pytest_twisted.ensureDeferred
async def test_invalid_account_changes_nothing(
    serve: Serve, router: str, change: AccountOptions, problem: type[ConfigError]
) -> None:
    importer = replace(IMPORTER, exports=(ServiceExport("ask"),))
    one = await serve(router=router, users=(ANN, BEN), accounts=(EXPORTER, importer))
    ann, ben = await _connect(one, ANN), await _connect(one, BEN)
    await ben.round_trip(b"SUB a.> 1\r\n")
    with pytest.raises(problem):
        _set(one, change)
    assert await ann.round_trip(b"PUB news 2\r\nhi\r\n") == b""
    assert await ben.until(b"hi\r\n") == b"MSG a.news 1 2\r\nhi\r\n"


@pytest.mark.parametrize("name", ["$G", "$SYS"])
@pytest_twisted.ensureDeferred
async def test_default_accounts_cannot_be_removed(serve: Serve, name: str) -> None:
    one = await serve()
    client = await one.client()
    with pytest.raises(ConfigError, match="cannot be removed"):
        one.server.live.drop_account(name)
    assert await client.round_trip(b"") == b""


# reloads


@pytest_twisted.ensureDeferred
async def test_reload_keeps_changes_of_the_program(serve: Serve, router: str) -> None:
    """Added, changed and removed users."""
    cat = UserOptions("cat", "passw0rd-of-cat", account="A")
    one = await serve(router=router, users=(ANN, cat), accounts=(A,))
    _set(one, B)
    _add(one, BEN, replace(ANN, password="an0ther-passw0rd"))
    assert one.server.live.drop_user("cat")
    ben, ann = (
        await _connect(one, BEN),
        await _connect(one, replace(ANN, password="an0ther-passw0rd")),
    )
    one.reload(max_payload=1000)
    assert await ben.round_trip(b"") == b""
    assert await ann.round_trip(b"") == b""
    one.reload(users=(ANN, cat, UserOptions("dan", "passw0rd-of-dan", account="A")))
    assert await ben.round_trip(b"") == b""
    assert await ann.round_trip(b"") == b""
    assert await _is_refused(one, _login(ANN))
    assert await _is_refused(one, _login(cat))
    await _connect(one, UserOptions("dan", "passw0rd-of-dan", account="A"))


@pytest_twisted.ensureDeferred
async def test_removed_account_stays_removed_after_a_reload(serve: Serve, router: str) -> None:
    one = await serve(router=router, users=(ANN, BEN), accounts=(A, B))
    assert one.server.live.drop_account("A")
    ben = await _connect(one, BEN)
    one.reload(users=(ANN, replace(BEN, permissions=Permissions())), accounts=(A, B))
    assert await ben.round_trip(b"") == b""
    assert await _is_refused(one, _login(ANN))
    assert one.server.live.find_account("A") is None


@pytest_twisted.ensureDeferred
async def test_reload_that_conflicts_with_changes_of_the_program_is_refused(
    serve: Serve, router: str
) -> None:
    """The file imports from an account whose export the program has removed."""
    one = await serve(router=router, users=(ANN, BEN), accounts=(EXPORTER, B))
    _set(one, A)
    ben = await _connect(one, BEN)
    with pytest.raises(ConfigError):
        one.reload(accounts=(EXPORTER, IMPORTER), max_payload=10)
    assert await ben.round_trip(b"SUB a 1\r\nPUB a 11\r\nhello world\r\n") == (
        b"MSG a 1 11\r\nhello world\r\n"
    )
