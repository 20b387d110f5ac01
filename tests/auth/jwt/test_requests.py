from __future__ import annotations

import json

import pytest

from pubsub.auth.jwt.lookup import AccountBook
from pubsub.auth.jwt.operators import TrustedOperators
from pubsub.auth.jwt.requests import (
    CACHE,
    FULL,
    DirectoryRequests,
    SystemResponder,
    UpdateRequests,
)
from pubsub.auth.jwt.resolvers.directory import AccountDirectory, Deletion
from pubsub.auth.jwt.resolvers.memory import MemoryResolver
from pubsub.credentials.nkeys import KeyPair
from pubsub.errors import AccountAuthenticationExpired
from pubsub.interfaces import Identity
from tests.auth.jwt.world import NOW, FakeClient, FakeServer, World
from tests.support.credentials.tokens import encode


class Setting:
    def __init__(self, path, strict=False, dialect=FULL, deletion=Deletion.RENAMED, limit=0):
        self.world = World(strict)
        self.server = FakeServer(self.world.system.public_key)
        self.name = self.world.account.public_key
        self.book = AccountBook(
            self.server.accounts,
            TrustedOperators([self.world.operator_jwt()]),
            MemoryResolver({}),
            self.server.clock,
            self.server.clock.seconds,
        )
        self.directory = AccountDirectory(str(path), deletion=deletion, limit=limit)
        self.requests = DirectoryRequests(self.server, self.book, self.directory, dialect)

    def request(self, subject, payload=b""):
        """Return the answer without the description of the server."""
        if isinstance(payload, str):
            payload = payload.encode()
        (answer,) = self.server.request(subject.format(self.name), payload)
        body = json.loads(answer)
        assert body.pop("server")["id"] == self.server.server_id
        return body

    def signed(self, key, claims=None, **data):
        return encode({"sub": key.public_key, **(claims or {}), "nats": data}, key, NOW)


@pytest.fixture
def s(tmp_path):
    return Setting(tmp_path)


ANY = "$SYS.REQ.CLAIMS.UPDATE"
ONE = "$SYS.REQ.ACCOUNT.{}.CLAIMS.UPDATE"
OLD = "$SYS.ACCOUNT.{}.CLAIMS.UPDATE"
LIST = "$SYS.REQ.CLAIMS.LIST"
DELETE = "$SYS.REQ.CLAIMS.DELETE"


def ok(account, message):
    return {"data": {"account": account, "code": 200, "message": message}}


def failed(account, description):
    body = {"account": account} if account else {}
    return {"error": {**body, "code": 500, "description": description}}


# the same answers as from nats-server


@pytest.mark.parametrize("subject", [ANY, ONE, OLD])
def test_update_saves_the_account(s, subject):
    token = s.world.account_jwt()
    assert s.request(subject, token) == ok(s.name, "jwt updated")
    assert s.directory.load(s.name) == token
    # the account is not in use, and will be fetched when a client needs it
    assert s.server.accounts.find(s.name) is None


def test_answer_contains_the_server_and_has_the_order_of_nats_server(s):
    (answer,) = s.server.request(ANY, s.world.account_jwt().encode())
    assert list(json.loads(answer)) == ["server", "data"]
    server = json.loads(answer)["server"]
    assert server["name"] == "test"
    assert server["seq"] == 1
    assert server["time"].endswith("Z")
    (answer,) = s.server.request(LIST)
    assert list(json.loads(answer)) == ["data", "server"]
    assert json.loads(answer)["server"]["seq"] == 2


@pytest.mark.parametrize("subject", [ANY, ONE, OLD])
@pytest.mark.parametrize("payload", [b"", b"garbage", b"\xff\xff", b"a.b.c"])
def test_malformed_jwt_is_refused(s, subject, payload):
    error = s.request(subject, payload)["error"]
    assert error["account"] == "n/a"
    assert error["code"] == 500
    assert error["description"].startswith("jwt update resulted in error - ")


@pytest.mark.parametrize("subject", [ANY, ONE])
def test_invalid_claims_are_refused(s, subject):
    error = s.request(subject, s.world.account_jwt(signing_keys=["x"]))
    assert error == failed(
        s.name,
        "jwt validation failed - validation errors: ['x' is not a valid account signing key]",
    )
    assert s.directory.load(s.name) == ""


@pytest.mark.parametrize(
    "destinations",
    [
        [{"subject": "b.$2"}],
        [{"subject": "b.{{unknown(1)}}"}],
        [{"subject": "b.{{account-hash-import()}}"}],
        [{"subject": "b", "weight": 50}] * 2,
    ],
)
def test_mapping_that_cannot_be_applied_is_refused(s, destinations):
    """nats-server: TestClaimValidateRejectsBadMappings."""
    error = s.request(ANY, s.world.account_jwt(mappings={"a.*": destinations}))["error"]
    assert error["description"].startswith("jwt validation failed - validation errors: [mapping")
    assert s.directory.load(s.name) == ""


def test_jwt_of_another_account_is_refused(s):
    error = s.request(ONE, s.world.account_jwt(KeyPair.generate("A")))
    assert error == failed(
        s.name, "jwt update resulted in error - subject does not match jwt content"
    )


@pytest.mark.parametrize("subject", [ANY, ONE])
def test_with_strict_signing_a_jwt_signed_by_the_operator_key_is_refused(tmp_path, subject):
    s = Setting(tmp_path, strict=True)
    error = s.request(subject, s.world.account_jwt(signer=s.world.operator))
    assert error == failed(
        s.name, "jwt update resulted in error - account JWT issuer is not trusted"
    )
    assert s.request(subject, s.world.account_jwt()) == ok(s.name, "jwt updated")


def test_full_directory_refuses_an_update(tmp_path):
    s = Setting(tmp_path, limit=1)
    s.request(ANY, s.world.account_jwt(s.world.system))
    assert s.request(ANY, s.world.account_jwt()) == failed(
        s.name, "jwt update resulted in error - jwt store is full"
    )


def test_write_error_is_reported(s, monkeypatch):
    def full(*arguments):
        raise OSError(28, "No space left on device")

    monkeypatch.setattr(s.directory, "update", full)
    assert "No space left" in s.request(ANY, s.world.account_jwt())["error"]["description"]


def test_request_without_a_reply_subject_is_applied_but_not_answered(s):
    client = s.server.internal_client(s.server.system_account)
    for subject in (ANY, LIST, DELETE, ONE.format(s.name)):
        client.publish(subject.encode(), s.world.account_jwt().encode())
    assert len(s.directory) == 1


# updates that apply at once


def busy(s):
    s.request(ANY, s.world.account_jwt())
    s.book.apply(s.name, s.directory.load(s.name))
    client = FakeClient(Identity("u", s.name))
    s.server.accounts.register(client, client.identity)
    return client


def test_update_reaches_connected_clients(s):
    client = busy(s)
    assert s.request(ANY, s.world.account_jwt(name="new")) == ok(s.name, "jwt updated")
    assert client.changes == 1
    assert s.server.accounts.find(s.name).name_tag == "new"


def test_unchanged_jwt_changes_nothing(s):
    client = busy(s)
    assert s.request(ANY, s.world.account_jwt()) == ok(s.name, "jwt updated")
    assert client.changes == 0


@pytest.mark.parametrize("subject", [ANY, ONE, OLD])
def test_account_signed_by_an_untrusted_key_is_refused(s, subject):
    client = busy(s)
    before = s.directory.load(s.name)
    for signer in (KeyPair.generate("O"), s.world.account):
        assert s.request(subject, s.world.account_jwt(signer=signer)) == failed(
            s.name, "jwt update resulted in error - account JWT issuer is not trusted"
        )
    assert client.changes == 0
    assert s.directory.load(s.name) == before


def test_jwt_that_is_older_than_the_stored_one_is_refused(s):
    """It would bring back signing keys that were removed, and revoked users."""
    client = busy(s)
    before = s.directory.load(s.name)
    for subject in (ANY, ONE, OLD):
        assert s.request(subject, s.world.account_jwt(issued=NOW - 501)) == failed(
            s.name,
            "jwt update resulted in error - jwt is older than the stored jwt, it must be re-issued",
        )
    assert client.changes == 0
    assert s.directory.load(s.name) == before


def test_updates_are_applied_in_order(s):
    client = busy(s)
    s.server.held = []
    requester = s.server.internal_client(s.server.system_account)
    for number in range(3):
        requester.publish(ANY.encode(), s.world.account_jwt(name=f"n{number}").encode())
    # requests are processed one at a time, regardless of the number of threads
    assert len(s.server.held) == 1
    s.server.go()
    assert s.server.accounts.find(s.name).name_tag == "n2"
    assert client.changes == 3


def test_excess_requests_are_refused(s):
    s.server.held = []
    requester = s.server.internal_client(s.server.system_account)
    answers = []
    requester.subscribe(b"_INBOX.x", lambda message: answers.append(json.loads(message.payload)))
    for _ in range(1100):
        requester.publish(LIST.encode(), b"", b"_INBOX.x")
    for subject in (ANY, DELETE):
        requester.publish(subject.encode(), s.world.account_jwt().encode(), b"_INBOX.x")
    refused = [answer["error"]["description"] for answer in answers]
    assert set(refused) == {"request refused - too many requests are waiting"}
    # one is being answered, 1024 wait
    assert len(refused) == 1100 + 2 - 1025
    s.server.go()
    assert len(answers) == 1102
    assert len(s.directory) == 0


# deletion


def test_delete_removes_the_account_and_disconnects_its_clients(s):
    client = busy(s)
    token = s.signed(s.world.operator, accounts=[s.name])
    assert s.request(DELETE, token) == {"data": {"code": 200, "message": "deleted 1 accounts"}}
    assert [type(fault) for fault in client.faults] == [AccountAuthenticationExpired]
    assert s.directory.load(s.name) == ""
    assert not s.book.is_known(s.name)
    # an account that does not exist counts as deleted
    assert s.request(DELETE, token)["data"]["message"] == "deleted 1 accounts"


def test_delete_removes_an_expired_account_whose_file_is_gone(s, tmp_path, monkeypatch):
    monkeypatch.setattr("time.time", s.server.clock.seconds)
    s.request(ANY, s.world.account_jwt(claims={"exp": int(NOW) + 30}))
    s.book.apply(s.name, s.directory.load(s.name))
    s.server.clock.advance(60)
    next(tmp_path.rglob(f"{s.name}.jwt")).unlink()
    assert (s.directory.load(s.name), s.book.is_known(s.name)) == ("", True)
    s.request(DELETE, s.signed(s.world.operator, accounts=[s.name]))
    assert s.server.accounts.find(s.name) is None


def test_requests_apply_although_another_worker_has_changed_the_directory(s, monkeypatch):
    busy(s)
    token = s.world.account_jwt(name="renamed", claims={"iat": int(NOW) + 1})
    s.directory.save(s.name, token)
    s.request(ANY, token)
    assert s.server.accounts.find(s.name).name_tag == "renamed"
    s.server.clock.advance(2)
    s.world.now += 2
    request = s.signed(s.world.operator, accounts=[s.name])
    read = s.directory._read

    def read_before_it_is_deleted(path):
        text = read(path)
        path.unlink()
        return text

    monkeypatch.setattr(s.directory, "_read", read_before_it_is_deleted)
    s.request(DELETE, request)
    assert s.server.accounts.find(s.name) is None


def test_deleted_account_needs_a_new_jwt(s):
    busy(s)
    s.request(DELETE, s.signed(s.world.operator, accounts=[s.name]))
    assert s.request(ANY, s.world.account_jwt()) == failed(
        s.name, "jwt update resulted in error - jwt was deleted, it must be re-issued"
    )
    assert s.request(ANY, s.world.account_jwt(issued=NOW + 1)) == ok(s.name, "jwt updated")
    # a request from before that deletes nothing any more
    answer = s.request(DELETE, s.signed(s.world.operator, accounts=[s.name]))
    assert answer["error"]["description"] == (
        "deleted 0 accounts, failed for 1 - jwt was re-issued after the delete"
    )
    assert s.directory.load(s.name)


def test_any_operator_may_push_and_delete_accounts(tmp_path):
    s = Setting(tmp_path)
    other = World()
    s.book.trust = TrustedOperators([other.operator_jwt(), s.world.operator_jwt()])
    assert s.request(ANY, s.world.account_jwt()) == ok(s.name, "jwt updated")
    token = s.signed(s.world.operator, accounts=[s.name])
    assert s.request(DELETE, token)["data"]["message"] == "deleted 1 accounts"


def test_delete_may_be_signed_by_a_signing_key(s):
    busy(s)
    token = s.signed(s.world.operator_key, accounts=[s.name])
    assert s.request(DELETE, token)["data"]["message"] == "deleted 1 accounts"


@pytest.mark.parametrize(
    ("make", "reason"),
    [
        (lambda s: "garbage", "expected 3 chunks"),
        (lambda s: s.signed(KeyPair.generate("O"), accounts=[s.name]), "not trusted"),
        (lambda s: s.signed(s.world.account, accounts=[s.name]), "not trusted"),
        (lambda s: s.world.account_jwt(), "not self signed"),
        (lambda s: s.signed(s.world.operator, {"nbf": 1 << 40}, accounts=[s.name]), "yet valid"),
        (lambda s: s.signed(s.world.operator), "malformed request"),
        (lambda s: s.signed(s.world.operator, accounts=s.name), "malformed request"),
        (lambda s: s.signed(s.world.operator, accounts=[5]), "malformed request"),
        (lambda s: s.signed(s.world.operator, accounts=["../x"]), "malformed request"),
        (
            lambda s: s.signed(s.world.operator, accounts=[s.server.system_account]),
            "not allowed to delete system account",
        ),
        (lambda s: s.signed(s.world.operator, {"exp": 5}, accounts=[s.name]), "expired"),
    ],
)
def test_invalid_delete_requests_are_refused(s, make, reason):
    busy(s)
    token = make(s)
    error = s.request(DELETE, token)["error"]
    assert error["code"] == 500
    assert error["description"].startswith("delete accounts request by ")
    assert error["description"].endswith(reason)
    assert s.book.is_known(s.name)
    assert s.directory.load(s.name)


def test_delete_must_be_allowed(tmp_path):
    s = Setting(tmp_path, deletion=Deletion.REFUSED)
    busy(s)
    error = s.request(DELETE, s.signed(s.world.operator, accounts=[s.name]))["error"]
    assert error["description"].endswith("delete must be enabled in server config")


def test_failed_delete_is_reported(s, monkeypatch):
    busy(s)

    def broken(key, request):
        raise OSError(5, "Input/output error")

    monkeypatch.setattr(s.directory, "delete", broken)
    error = s.request(DELETE, s.signed(s.world.operator, accounts=[s.name]))["error"]
    assert error["description"].startswith("deleted 0 accounts, failed for 1 - [Errno 5]")
    assert s.book.is_known(s.name)


def test_list_returns_all_accounts(s):
    assert s.request(LIST) == {"data": []}
    s.request(ANY, s.world.account_jwt())
    s.request(ANY, s.world.account_jwt(s.world.system))
    assert s.request(LIST) == {"data": sorted([s.name, s.world.system.public_key])}


def test_unexpected_exceptions_are_logged(s, monkeypatch, logged_failures):
    for name in ("packs", "delete", "update"):
        monkeypatch.setattr(s.directory, name, lambda *arguments: 1 / 0)
    s.server.request(LIST)
    s.server.request(DELETE, s.signed(s.world.operator, accounts=[s.name]).encode())
    s.server.request(ANY, s.world.account_jwt().encode())
    assert len(logged_failures.flush(ZeroDivisionError)) == 3


# the different answers of a cache resolver


@pytest.mark.parametrize("subject", [ANY, ONE])
def test_cache_updates_only_accounts_in_use(tmp_path, subject):
    s = Setting(tmp_path, dialect=CACHE)
    assert s.request(subject, s.world.account_jwt()) == ok(s.name, "jwt update cache skipped")
    assert s.directory.load(s.name) == ""
    s.book.apply(s.name, s.world.account_jwt())
    assert s.request(subject, s.world.account_jwt(name="new")) == ok(s.name, "jwt updated cache")
    assert s.server.accounts.find(s.name).name_tag == "new"


def test_cache_reports_invalid_jwts(tmp_path):
    s = Setting(tmp_path, dialect=CACHE)
    s.book.apply(s.name, s.world.account_jwt())
    wrong = s.world.account_jwt(signing_keys=["x"])
    for subject in (ANY, ONE):
        description = s.request(subject, wrong)["error"]["description"]
        assert description.startswith("jwt update cache validation failed - ")
    assert s.request(ONE, "x") == failed(
        s.name, "jwt update cache resulted in error - expected 3 chunks"
    )
    assert s.request(ANY, "x")["error"]["account"] == "n/a"
    other = s.world.account_jwt(s.world.system)
    assert s.request(ONE, other) == failed(
        s.name, "jwt update cache resulted in error - subject does not match jwt content"
    )


# resolvers that store nothing


@pytest.fixture
def plain(s):
    s.requests.close()
    UpdateRequests(s.server, s.book)
    return s


@pytest.mark.parametrize("subject", [ONE, OLD])
def test_memory_resolver_updates_accounts_in_use(plain, subject):
    assert plain.request(subject, plain.world.account_jwt()) == ok(plain.name, "jwt update skipped")
    plain.book.apply(plain.name, plain.world.account_jwt())
    answer = plain.request(subject, plain.world.account_jwt(name="new"))
    assert answer == ok(plain.name, "jwt updated")
    assert plain.server.accounts.find(plain.name).name_tag == "new"


@pytest.mark.parametrize(
    ("make", "description"),
    [
        (lambda w: b"", "jwt update error - request body is empty"),
        (lambda w: b"x", "jwt update resulted in error - expected 3 chunks"),
        (lambda w: b"\xff", "jwt update resulted in error - 'ascii' codec"),
        (
            lambda w: w.account_jwt(w.system).encode(),
            "jwt update resulted in error - subject does not match jwt content",
        ),
        (
            lambda w: w.account_jwt(signer=KeyPair.generate("O")).encode(),
            "jwt update resulted in error - account JWT not signed by trusted operator",
        ),
    ],
)
def test_memory_resolver_reports_invalid_jwts(plain, make, description):
    plain.book.apply(plain.name, plain.world.account_jwt())
    error = plain.request(ONE, make(plain.world))["error"]
    assert error["account"] == plain.name
    assert error["description"].startswith(description)


def test_without_a_system_account_requests_are_ignored(tmp_path):
    server = FakeServer()
    responder = SystemResponder(server)
    responder.subscribe(b"a", lambda message: None)
    responder.publish(b"a", b"")
    responder.answer(b"", "A", "m")
    assert responder.client is None
    responder.close()
