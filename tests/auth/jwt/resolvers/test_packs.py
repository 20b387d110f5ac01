from __future__ import annotations

import pytest

from pubsub.auth.jwt.resolvers import packs
from pubsub.auth.jwt.resolvers.directory import Deletion
from pubsub.credentials.nkeys import KeyPair
from pubsub.interfaces import Identity
from tests.auth.jwt.resolvers.setting import Setting
from tests.auth.jwt.world import NOW, FakeClient, result

PACK = "$SYS.REQ.CLAIMS.PACK"


@pytest.fixture
def s(tmp_path):
    return Setting(tmp_path / "one").start()


@pytest.fixture
def client(s):
    """A client in the system account."""
    return s.server.internal_client(s.server.system_account)


def fill(s, count):
    """Store this number of accounts; return their JWTs by name."""
    accounts = {}
    for _ in range(count):
        key = KeyPair.generate("A")
        accounts[key.public_key] = s.world.account_jwt(key)
        s.directory.save(key.public_key, accounts[key.public_key])
    return accounts


def inbox(s):
    return s.resolver._packs.inbox


def settle(s):
    for _ in range(20):
        s.server.clock.advance(0.01)


def send_request(client):
    """Subscribe to requests, and return the list of received ones."""
    received = []
    client.subscribe(b"answers", lambda message: received.append(message.payload))
    return received


# answers


def test_answer_is_all_jwts_and_an_empty_message(s, client):
    accounts = fill(s, 3)
    received = send_request(client)
    client.publish(PACK.encode(), bytes(32), b"answers")
    settle(s)
    assert received == [*(f"{n}|{t}".encode() for n, t in sorted(accounts.items())), b""]


def test_equal_hash_is_answered_with_an_empty_message(s, client):
    fill(s, 3)
    received = send_request(client)
    client.publish(PACK.encode(), s.directory.hash(), b"answers")
    client.publish(PACK.encode(), s.directory.hash())
    settle(s)
    assert received == [b""]


def test_answer_is_sent_in_batches(s, client, monkeypatch):
    """The reactor does other work between them."""
    monkeypatch.setattr(packs, "_BATCH", 2)
    fill(s, 5)
    received = send_request(client)
    client.publish(PACK.encode(), bytes(32), b"answers")
    lengths = []
    for _ in range(4):
        lengths.append(len(received))
        s.server.clock.advance(0.01)
    assert lengths == [2, 4, 5, 6]


def test_concurrent_requests_are_queued_up_to_a_limit(s, client, monkeypatch):
    monkeypatch.setattr(packs, "_MAX_REQUESTERS", 2)
    fill(s, 1)
    received = send_request(client)
    for _ in range(3):
        client.publish(PACK.encode(), bytes(32), b"answers")
    settle(s)
    assert len(received) == 4
    client.publish(PACK.encode(), bytes(32), b"answers")
    settle(s)
    assert len(received) == 6


def test_stopped_exchange_sends_nothing_more(s, client, monkeypatch):
    monkeypatch.setattr(packs, "_BATCH", 1)
    fill(s, 3)
    received = send_request(client)
    client.publish(PACK.encode(), bytes(32), b"answers")
    s.server.held = []
    client.publish(inbox(s), f"{s.name}|{s.world.account_jwt()}".encode())
    s.resolver.stop()
    s.server.go()
    settle(s)
    assert len(received) == 1
    assert s.server.clock.getDelayedCalls() == []


def test_failing_directory_does_not_stop_the_exchange(s, client, monkeypatch, logged_failures):
    fill(s, 1)
    received = send_request(client)
    with monkeypatch.context() as patched:
        patched.setattr(s.directory, "packs", lambda keys: 1 / 0)
        patched.setattr(s.directory, "save_if_newer", lambda *arguments: 1 / 0)
        client.publish(PACK.encode(), bytes(32), b"answers")
        client.publish(inbox(s), f"{s.name}|{s.world.account_jwt()}".encode())
        settle(s)
    assert len(logged_failures.flush(ZeroDivisionError)) == 2
    assert received == [b""]
    client.publish(PACK.encode(), bytes(32), b"answers")
    client.publish(inbox(s), f"{s.name}|{s.world.account_jwt()}".encode())
    settle(s)
    assert len(received) == 3
    assert s.directory.load(s.name)


# requests


def test_hash_is_sent_at_intervals(s, client):
    fill(s, 2)
    received = []
    client.subscribe(PACK.encode(), received.append)
    s.server.clock.pump([59.9, 0.1, 60.0])
    assert [(message.reply, message.payload) for message in received] == [
        (inbox(s), s.directory.hash())
    ] * 2


def test_every_other_request_is_sent_to_another_cluster(s, client):
    received = []
    client.subscribe(PACK.encode(), received.append)
    s.server.distant = []
    s.server.clock.pump([60.0] * 4)
    assert len(received) == 2
    system = s.server.system_account
    message = (system, PACK.encode(), b"responder", inbox(s), s.directory.hash())
    assert s.server.distant == [message] * 2


@pytest.mark.parametrize("layout", ["one line", "one message", "with empty lines"])
def test_unknown_accounts_are_saved(s, client, layout):
    keys = [KeyPair.generate("A") for _ in range(3)]
    tokens = {key.public_key: s.world.account_jwt(key) for key in keys}
    lines = [f"{name}|{token}".encode() for name, token in tokens.items()]
    joined = {"one message": [b"\n".join(lines)], "with empty lines": [b"\n\n".join(lines) + b"\n"]}
    for payload in joined.get(layout, lines):
        client.publish(inbox(s), payload)
    client.publish(inbox(s), b"")
    settle(s)
    assert {name: s.directory.load(name) for name in s.directory.names()} == tokens


def test_jwt_with_the_later_issue_time_is_kept(s, client):
    old, new = (s.world.account_jwt(issued=NOW - age, name=str(age)) for age in (900, 100))
    for token, kept in ((old, old), (new, new), (old, new)):
        client.publish(inbox(s), f"{s.name}|{token}".encode())
        settle(s)
        assert s.directory.load(s.name) == kept


def test_saved_jwt_updates_the_connected_clients(s, client):
    s.directory.save(s.name, s.world.account_jwt())
    result(s.book.find(s.name))
    connected = FakeClient(Identity("u", s.name))
    s.server.accounts.register(connected, connected.identity)
    newer = s.world.account_jwt(issued=NOW, name="newer")
    client.publish(inbox(s), f"{s.name}|{newer}".encode())
    settle(s)
    assert connected.changes == 1
    assert s.server.accounts.find(s.name).name_tag == "newer"


HOSTILE = {
    "garbage": lambda s: b"garbage",
    "no entries": lambda s: b"|",
    "no key": lambda s: b"A|B",
    "a path": lambda s: f"../../{s.name}|{s.world.account_jwt()}".encode(),
    "no JWT": lambda s: f"{s.name}|x".encode(),
    "no text": lambda s: b"\xff|\xff",
    "three entries": lambda s: f"{s.name}|{s.world.account_jwt()}|x".encode(),
    "another's": lambda s: f"{s.world.system.public_key}|{s.world.account_jwt()}".encode(),
    "wrong signature": lambda s: f"{s.name}|{s.world.account_jwt()[:-4]}AAAA".encode(),
    "unknown issuer": lambda s: (
        f"{s.name}|{s.world.account_jwt(signer=KeyPair.generate('O'))}".encode()
    ),
    "signed by itself": lambda s: (
        f"{s.name}|{s.world.account_jwt(signer=s.world.account)}".encode()
    ),
    "not valid": lambda s: f"{s.name}|{s.world.account_jwt(signing_keys=['x'])}".encode(),
    "oversized": lambda s: f"{s.name}|".encode() + b"a" * (1024 * 1024 + 100),
    "a user's": lambda s: f"{s.world.user.public_key}|{s.world.user_jwt()}".encode(),
}


@pytest.mark.parametrize("kind", HOSTILE)
@pytest.mark.parametrize("known", [False, True])
def test_invalid_messages_change_nothing(s, client, log, kind, known):
    before = s.world.account_jwt(issued=NOW - 1000)
    if known:
        s.directory.save(s.name, before)
    client.publish(inbox(s), HOSTILE[kind](s))
    settle(s)
    assert any("Merging resulted in error" in line for line in log)
    assert s.directory.names() == ([s.name] if known else [])
    assert s.directory.load(s.name) == (before if known else "")
    # valid JWTs are stored nevertheless, also from the same message
    good = KeyPair.generate("A")
    line = f"{good.public_key}|{s.world.account_jwt(good)}".encode()
    client.publish(inbox(s), HOSTILE[kind](s) + b"\n" + line)
    settle(s)
    assert good.public_key in s.directory.names()


def test_many_invalid_jwts_are_one_log_line(s, client, log):
    client.publish(inbox(s), b"garbage\n" * 50)
    settle(s)
    assert len([line for line in log if "50 of 50" in line]) == 1


def test_full_directory_takes_no_more_accounts(s, client, log):
    s.directory._limit = 1
    keys = [KeyPair.generate("A") for _ in range(2)]
    for key in keys:
        client.publish(inbox(s), f"{key.public_key}|{s.world.account_jwt(key)}".encode())
        settle(s)
    assert s.directory.names() == [keys[0].public_key]
    assert any("jwt store is full" in line for line in log)


def test_excess_jwts_are_stored_at_the_next_exchange(s, client, log, monkeypatch):
    """Memory is bounded; accounts already saved are not read again, so the exchange completes."""
    keys = [KeyPair.generate("A") for _ in range(6)]
    lines = [f"{key.public_key}|{s.world.account_jwt(key)}".encode() for key in keys]
    monkeypatch.setattr(packs, "_MAX_WAITING", 3 * (len(lines[0]) + packs._OVERHEAD))
    monkeypatch.setattr(packs, "_BATCH", 1)
    counts = []
    for _ in range(3):
        s.server.held = []
        for line in lines:
            client.publish(inbox(s), line)
        for _ in range(10):
            s.server.go()
            s.server.clock.advance(0)
        counts.append(len(s.directory))
    assert counts[0] < counts[1]
    assert counts[-1] == 6
    assert any("are left for the next" in line for line in log)
    assert s.resolver._packs._waiting == 0


def test_no_exchange_starts_while_an_answer_is_processed(s, client):
    received = []
    client.subscribe(PACK.encode(), received.append)
    s.server.held = []
    client.publish(inbox(s), f"{s.name}|{s.world.account_jwt()}".encode())
    s.server.clock.advance(60)
    s.server.go()
    assert received == []
    settle(s)
    s.server.held = None
    s.server.clock.advance(60)
    assert len(received) == 1


# deleted accounts


def test_deletion_is_sent_to_servers_that_missed_it(s, client):
    """A server that was down meanwhile would otherwise bring the account back."""
    accounts = fill(s, 1)
    gone = s.world.deletion(s.name)
    s.directory.delete(s.name, gone)
    # an older server has left the JWT of the deleted account
    (s.directory.path / f"{s.world.system.public_key}.jwt.deleted").write_text("x")
    received = send_request(client)
    client.publish(PACK.encode(), bytes(32), b"answers")
    settle(s)
    ((name, token),) = accounts.items()
    assert received == [f"{name}|{token}".encode(), f"-{s.name}|{gone}".encode(), b""]


def test_received_deletion_disables_the_account(s, client):
    s.directory.save(s.name, s.world.account_jwt())
    result(s.book.find(s.name))
    client.publish(inbox(s), f"-{s.name}|{s.world.deletion(s.name)}".encode())
    settle(s)
    assert s.directory.names() == []
    assert not s.book.is_known(s.name)
    client.publish(inbox(s), f"{s.name}|{s.world.account_jwt()}".encode())
    settle(s)
    assert s.directory.names() == []


def test_received_deletion_does_not_apply_to_a_later_jwt(s, client, log):
    s.directory.save(s.name, s.world.account_jwt(issued=NOW + 1))
    client.publish(inbox(s), f"-{s.name}|{s.world.deletion(s.name)}".encode())
    settle(s)
    assert s.directory.names() == [s.name]
    assert not any("Merging" in line for line in log)


def test_received_deletion_is_ignored_if_the_configuration_allows_none(s, client):
    s.directory.deletion = Deletion.REFUSED
    s.directory.save(s.name, s.world.account_jwt())
    client.publish(inbox(s), f"-{s.name}|{s.world.deletion(s.name)}".encode())
    settle(s)
    assert s.directory.names() == [s.name]


@pytest.mark.parametrize("kind", ["another signer", "another account", "no request"])
def test_invalid_deletion_is_refused(s, client, log, kind):
    s.directory.save(s.name, s.world.account_jwt())
    request = {
        "another signer": s.world.deletion(s.name, signer=KeyPair.generate("O")),
        "another account": s.world.deletion(KeyPair.generate("A").public_key),
        "no request": s.world.account_jwt(),
    }[kind]
    client.publish(inbox(s), f"-{s.name}|{request}".encode())
    settle(s)
    assert s.directory.names() == [s.name]
    assert any("Merging resulted in error" in line for line in log)
