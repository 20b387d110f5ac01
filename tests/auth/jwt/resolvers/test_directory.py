from __future__ import annotations

import os
import threading

import pytest

from pubsub.auth.jwt.resolvers.directory import AccountDirectory, Deletion
from pubsub.credentials.jwt import MAX_TOKEN_SIZE, decode_account
from pubsub.credentials.nkeys import KeyPair
from pubsub.errors import CredentialsError, OutdatedJwt
from tests.auth.jwt.world import NOW, World
from tests.support.patience import PATIENCE


class Clock:
    now = NOW

    def __call__(self) -> float:
        return self.now


@pytest.fixture
def clock() -> Clock:
    return Clock()


@pytest.fixture
def w() -> World:
    return World()


@pytest.fixture
def path(tmp_path):
    return tmp_path / "a" / "jwt"


def names(path):
    return sorted(file.name for file in path.iterdir())


def new(w):
    """Another account and its JWT."""
    key = KeyPair.generate("A")
    return key.public_key, w.account_jwt(key)


def test_new_directory_is_readable_only_by_its_owner(path):
    AccountDirectory(str(path))
    assert path.stat().st_mode & 0o777 == 0o700


def test_saved_jwt_is_loaded(path, w):
    store = AccountDirectory(str(path))
    name, token = new(w)
    assert store.load(name) == ""
    assert store.save(name, token)
    assert not store.save(name, token)
    assert store.load(name) == token
    assert len(store) == 1
    assert names(path) == [f"{name}.jwt"]
    assert (path / f"{name}.jwt").stat().st_mode & 0o777 == 0o600
    assert AccountDirectory(str(path)).load(name) == token


@pytest.mark.parametrize("key", ["", "..", "../../etc/passwd", "A/B", "B" * 56, "x\0y"])
def test_only_account_keys_are_accepted_as_names(path, w, key):
    store = AccountDirectory(str(path), deletion=Deletion.REMOVED)
    actions = (
        store.load,
        lambda k: store.delete(k, w.deletion()),
        lambda k: store.save(k, w.account_jwt()),
    )
    for act in actions:
        with pytest.raises(CredentialsError, match="invalid public key"):
            act(key)


def test_empty_jwt_is_refused(path, w):
    with pytest.raises(CredentialsError, match="invalid JWT"):
        AccountDirectory(str(path)).save(w.account.public_key, "")


def test_failed_write_keeps_the_old_file(path, w, monkeypatch):
    store = AccountDirectory(str(path))
    name, token = new(w)
    store.save(name, token)

    def full(*arguments):
        raise OSError(28, "No space left on device")

    monkeypatch.setattr(os, "replace", full)
    with pytest.raises(OSError, match="No space"):
        store.save(name, w.account_jwt(name="newer"))
    monkeypatch.undo()
    assert names(path) == [f"{name}.jwt"]
    assert store.load(name) == token


def test_corrupt_files_are_logged_and_skipped(path, w, log):
    path.mkdir(parents=True)
    good, token = new(w)
    (path / f"{good}.jwt").write_text(token)
    broken = {
        KeyPair.generate("A").public_key: b"garbage",
        KeyPair.generate("A").public_key: b"",
        KeyPair.generate("A").public_key: b"\xff\xfe\x00",
        KeyPair.generate("A").public_key: token.encode(),
        KeyPair.generate("A").public_key: token.encode()[:-10],
        KeyPair.generate("A").public_key: b"x" * (MAX_TOKEN_SIZE + 10),
        "notakey": token.encode(),
    }
    for name, content in broken.items():
        (path / f"{name}.jwt").write_bytes(content)
    (path / f"{KeyPair.generate('A').public_key}.jwt").mkdir()
    (path / "README").write_text("not ours")
    store = AccountDirectory(str(path))
    assert len(store) == 1
    assert [name for name, _ in store.packs()] == [good]
    for name in broken:
        assert sum(f"{name}.jwt" in line for line in log) == 1
    assert len(log) == len(broken) + 1
    # and none of them prevents storing a valid one
    name = next(iter(broken))
    assert store.save(name, token)


def test_save_if_newer_keeps_the_newer_jwt(path, w):
    store = AccountDirectory(str(path))
    name = w.account.public_key
    first = w.account_jwt(issued=NOW - 100)
    assert store.save_if_newer(name, first)
    assert not store.save_if_newer(name, first)
    assert not store.save_if_newer(name, w.account_jwt(issued=NOW - 200))
    assert store.load(name) == first
    second = w.account_jwt(issued=NOW)
    assert store.save_if_newer(name, second)
    assert store.load(name) == second


def test_save_if_newer_replaces_a_corrupt_file(path, w):
    store = AccountDirectory(str(path))
    name = w.account.public_key
    (path / f"{name}.jwt").write_text("garbage")
    assert store.save_if_newer(name, w.account_jwt())


def test_jwt_of_another_account_is_refused(path, w):
    store = AccountDirectory(str(path))
    with pytest.raises(CredentialsError, match="do not match"):
        store.save_if_newer(w.system.public_key, w.account_jwt())
    with pytest.raises(CredentialsError):
        store.save_if_newer(w.account.public_key, "garbage")


def test_hash_depends_on_the_stored_jwts(tmp_path, w):
    one, other = (AccountDirectory(str(tmp_path / name)) for name in "ab")
    assert one.hash() == bytes(32)
    accounts = [new(w) for _ in range(3)]
    for name, token in accounts:
        one.save(name, token)
    assert one.hash() != other.hash()
    for name, token in reversed(accounts):
        other.save(name, token)
    assert one.hash() == other.hash() == AccountDirectory(str(tmp_path / "a")).hash()


@pytest.mark.parametrize(
    ("deletion", "left"), [(Deletion.RENAMED, ".jwt.deleted"), (Deletion.REMOVED, "")]
)
def test_delete_removes_or_renames_the_file(path, w, deletion, left):
    store = AccountDirectory(str(path), deletion=deletion)
    name, token = new(w)
    store.save(name, token)
    request = w.deletion(name)
    assert store.delete(name, request)
    assert not store.delete(name, request)
    assert names(path) == ([f"{name}{left}"] if left else [])
    assert store.deletions() == ([name] if left else [])
    assert store.deletion_request(name) == (request if left else "")
    assert store.load(name) == ""
    assert store.hash() == bytes(32)
    # other servers may still have the account
    assert store.save_if_newer(name, token) is not bool(left)


def test_deleted_account_returns_only_with_a_later_jwt(path, w):
    store = AccountDirectory(str(path), deletion=Deletion.RENAMED)
    name = w.account.public_key
    old, new = (w.account_jwt(issued=NOW + delay) for delay in (0, 1))
    store.delete(name, w.deletion(name))
    # an older request does not replace the latest one
    store.delete(name, w.deletion(name, issued=NOW - 100))
    assert not store.save_if_newer(name, old)
    with pytest.raises(CredentialsError, match="jwt was deleted, it must be re-issued"):
        store.update(name, old, decode_account(old))
    assert store.save_if_newer(name, new)
    with pytest.raises(OutdatedJwt, match="re-issued after the delete"):
        store.delete(name, w.deletion(name))
    assert store.load(name) == new


def test_jwt_of_a_deleted_account_from_an_older_server_is_understood(path, w):
    """Older servers renamed the file."""
    store = AccountDirectory(str(path), deletion=Deletion.RENAMED)
    name, token = w.account.public_key, w.account_jwt()
    (path / f"{name}.jwt.deleted").write_text(token)
    assert not store.save_if_newer(name, token)
    assert store.save_if_newer(name, w.account_jwt(issued=NOW))
    (path / f"{w.system.public_key}.jwt.deleted").write_text("nonsense")
    assert store.save_if_newer(w.system.public_key, w.account_jwt(w.system))


def test_update_with_an_older_jwt_is_refused(path, w):
    store = AccountDirectory(str(path), trusts=lambda issuer: issuer == w.operator.public_key)
    name = w.account.public_key
    old, new = (w.account_jwt(issued=NOW - age) for age in (20, 10))
    assert store.update(name, new, decode_account(new))
    assert not store.update(name, new, decode_account(new))
    with pytest.raises(OutdatedJwt, match="jwt is older than the stored jwt"):
        store.update(name, old, decode_account(old))
    # but it replaces one that is not valid any more
    store.save(name, w.account_jwt(signer=KeyPair.generate("O")))
    assert store.update(name, old, decode_account(old))


def test_of_two_jwts_from_the_same_second_all_servers_keep_the_same(tmp_path, w):
    name = w.account.public_key
    tokens = [w.account_jwt(name=str(number)) for number in range(2)]
    kept = set()
    for order in (tokens, tokens[::-1]):
        store = AccountDirectory(str(tmp_path / order[0][-8:]))
        for token in order:
            store.save_if_newer(name, token)
        kept.add(store.load(name))
    assert len(kept) == 1


def test_delete_must_be_allowed(path, w):
    with pytest.raises(CredentialsError, match="not set up"):
        AccountDirectory(str(path)).delete(w.account.public_key, w.deletion())


def test_full_directory_refuses_new_accounts(path, w):
    store = AccountDirectory(str(path), limit=2)
    accounts = [new(w) for _ in range(3)]
    for name, token in accounts[:2]:
        store.save(name, token)
    with pytest.raises(CredentialsError, match="jwt store is full"):
        store.save(*accounts[2])
    assert store.save(accounts[0][0], w.account_jwt(name="newer"))


def test_full_cache_evicts_the_least_recently_used(path, w):
    store = AccountDirectory(str(path), limit=2, evict=True)
    (one, token), (two, other), (three, last) = (new(w) for _ in range(3))
    store.save(one, token)
    store.save(two, other)
    store.load(one)
    (path / f"{two}.jwt").unlink()  # another process has removed the file
    store.save(three, last)
    assert names(path) == sorted([f"{one}.jwt", f"{three}.jwt"])
    assert len(store) == 2


def test_expired_jwt_is_removed(path, w, clock):
    store = AccountDirectory(str(path), wall=clock)
    mortal = w.account_jwt(claims={"exp": int(NOW) + 60})
    store.save(w.account.public_key, mortal)
    store.save(*new(w))
    assert store.expire() == []
    clock.now += 60
    assert store.expire() == [w.account.public_key]
    assert store.load(w.account.public_key) == ""
    assert len(store) == 1


def test_unused_jwt_is_removed_after_the_ttl(path, w, clock):
    store = AccountDirectory(str(path), ttl=60.0, wall=clock)
    (used, token), (idle, other) = new(w), new(w)
    store.save(used, token)
    store.save(idle, other)
    clock.now += 40
    store.load(used)
    clock.now += 40
    assert store.expire() == [idle]
    assert names(path) == [f"{used}.jwt"]


def test_packs_leave_out_expired_and_deleted_jwts(path, w, clock):
    store = AccountDirectory(str(path), wall=clock)
    good, token = new(w)
    gone, other = new(w)
    store.save(good, token)
    store.save(gone, other)
    store.save(w.account.public_key, w.account_jwt(claims={"exp": int(NOW) + 1}))
    (path / f"{gone}.jwt").unlink()
    clock.now += 10
    assert list(store.packs()) == [(good, token)]


def test_concurrent_threads_read_complete_files(path, w):
    store = AccountDirectory(str(path))
    accounts = [new(w) for _ in range(20)]
    wrong = []

    def work(name, token):
        try:
            for _ in range(5):
                store.save(name, token)
                assert store.load(name) == token
                list(store.packs())
        except Exception as error:  # noqa: BLE001 - told to the test
            wrong.append(error)

    threads = [threading.Thread(target=work, args=account) for account in accounts]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()
    assert wrong == []
    assert len(store) == 20


def test_directory_with_the_name_of_a_file_is_an_error(tmp_path):
    (tmp_path / "file").write_text("")
    with pytest.raises(OSError, match="file"):
        AccountDirectory(str(tmp_path / "file"))


def test_existing_files_may_be_scanned_later(path, w, clock):
    AccountDirectory(str(path)).save(*new(w))
    name, token = new(w)
    store = AccountDirectory(str(path), limit=2, wall=clock, scan=False)
    assert len(store) == 0
    assert store.save(name, token)
    # enforcing the limit requires reading the directory
    assert len(store) == 2
    whole = store.hash()
    store.scan()
    assert store.hash() == whole == AccountDirectory(str(path)).hash()
    assert store.load(name) == token


def test_preloading_the_same_jwts_needs_no_scan(path, w):
    accounts = [new(w) for _ in range(3)]
    whole = AccountDirectory(str(path))
    for account in accounts:
        whole.save(*account)
    store = AccountDirectory(str(path), limit=3, scan=False)
    assert not store.save_if_newer(*accounts[0])
    newer = (w.account.public_key, w.account_jwt())
    assert len(store) == 0
    with pytest.raises(CredentialsError, match="full"):
        store.save(*newer)
    store.scan()
    assert store.names() == sorted(name for name, _ in accounts)
    assert store.hash() == whole.hash()


def test_holds_needs_no_file_access(path, w):
    store = AccountDirectory(str(path))
    name, token = new(w)
    store.save(name, token)
    assert store.holds(name, token.encode())
    assert not store.holds(name, b"another")
    assert not store.holds("nobody", token.encode())


def test_reads_do_not_wait_for_a_writing_thread(path, w):
    store = AccountDirectory(str(path))
    name, token = new(w)
    store.save(name, token)
    seen = []

    def load():
        seen.append((store.hash(), store.holds(name, token.encode()), len(store)))

    with store._lock:
        thread = threading.Thread(target=load, daemon=True)
        thread.start()
        thread.join(PATIENCE)
    assert seen == [(store.hash(), True, 1)]
