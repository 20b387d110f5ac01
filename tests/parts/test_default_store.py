"""The place of a store without ``store_dir``, and its move out of the temporary directory."""

from __future__ import annotations

import errno
import json
import os
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path
from urllib.request import urlopen

import pytest
from twisted.internet.defer import execute
from twisted.internet.task import Clock
from twisted.logger import LogLevel, capturedLogs, formatEvent

from pubsub.admin.main import main
from pubsub.config.options import JetStreamOptions
from pubsub.errors import ConfigError
from pubsub.parts import default_store as module
from pubsub.parts.default_store import check_default_store, default_store, move_default_store
from pubsub.parts.stores import open_store
from pubsub.testing.child import ChildServer
from tests.support.patience import wait_for

pytestmark = pytest.mark.skipif(sys.platform == "win32", reason="needs links and owners")

OLD, NEW = "tmp/nats/jetstream/pubsub", "state/pubsub/pubsub"
FILES = {"pubsub-store": b"", "streams/A/S/1.log": b"acknowledged"}


@pytest.fixture(autouse=True)
def root(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """A machine with ``tmp`` and the state directory ``state``."""
    for name in ("tmp", "chosen", "home", "first", "second"):
        (tmp_path / name).mkdir()
    (tmp_path / "file").touch()
    for name in ("TMPDIR", "TEMP", "STATE_DIRECTORY"):
        monkeypatch.delenv(name, raising=False)
    for name, value in ("TMP", "tmp"), ("HOME", "home"), ("XDG_STATE_HOME", "state"):
        monkeypatch.setenv(name, str(tmp_path / value))
    monkeypatch.setattr(tempfile, "tempdir", str(tmp_path / "tmp"))
    return tmp_path


def fill(store: Path, files: dict[str, bytes] = FILES) -> Path:
    for name, data in files.items():
        (store / name).parent.mkdir(parents=True, exist_ok=True)
        (store / name).write_bytes(data)
    store.chmod(0o700)
    return store


def contents(store: Path) -> dict[str, bytes]:
    found = (each for each in store.rglob("*") if each.is_file())
    return {str(each.relative_to(store)): each.read_bytes() for each in found}


def start(backend: str = "file") -> str:
    """Do what a start does; return its warnings."""
    with capturedLogs() as events:
        move_default_store(backend)
        check_default_store()
    return "\n".join(formatEvent(each) for each in events if each["log_level"] is LogLevel.warn)


def give_away(path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    owner = module._owner
    monkeypatch.setattr(module, "_owner", lambda it: 54321 if it == path else owner(it))


@pytest.mark.parametrize(
    ("environment", "expected"),
    [
        ({}, NEW),
        ({"STATE_DIRECTORY": "@/unit:@/other"}, "unit/pubsub"),
        ({"STATE_DIRECTORY": "@/file/unit"}, NEW),
        ({"STATE_DIRECTORY": "relative"}, NEW),
        ({"TMPDIR": "@/chosen", "STATE_DIRECTORY": "@/unit"}, "chosen/nats/jetstream/pubsub"),
        ({"TMPDIR": "@/missing"}, NEW),
        ({"TMPDIR": ""}, NEW),
        ({"XDG_STATE_HOME": "@/file/state"}, OLD),
    ],
)
def test_place(root: Path, monkeypatch, environment: dict[str, str], expected: str) -> None:
    for name, value in environment.items():
        monkeypatch.setenv(name, value.replace("@", str(root)))
    before = [*root.rglob("*")]
    assert ("lost on system reboot" in start()) == ("nats" in expected)
    assert default_store() == root / expected
    assert [*root.rglob("*")] == before


@pytest.mark.parametrize(
    ("name", "is_chosen"),
    [
        ("/var/folders/zz/a1_b2/T/", False),
        ("/private/var/folders/zz/a1_b2/T", False),
        ("/var/folders/zz/a1_b2/T/mine", True),
    ],
)
def test_tmpdir_of_macos_is_no_choice(root: Path, monkeypatch, name: str, is_chosen: bool) -> None:
    monkeypatch.setenv("TMPDIR", name)
    monkeypatch.setattr(module, "_is_writable", lambda directory: True)
    assert default_store() == (Path(name, "nats/jetstream/pubsub") if is_chosen else root / NEW)


def test_store_that_is_no_longer_writable_is_not_replaced(root: Path, monkeypatch) -> None:
    monkeypatch.setattr(module, "_is_writable", lambda directory: False)
    assert default_store() == root / OLD
    fill(root / NEW)
    assert default_store() == root / NEW


def test_store_moves_once_and_leaves_a_link(root: Path) -> None:
    old, new = fill(root / OLD), root / NEW
    assert default_store() == old
    for _ in range(2):
        assert start() == ""
        assert default_store() == old.readlink() == new
        assert contents(new) == FILES
    assert new.stat().st_mode & 0o777 == 0o700
    assert os.listdir(old.parent) == os.listdir(new.parent) == ["pubsub"]


class Killed(BaseException):
    """The files are as they were at this call."""


STEPS = [
    (Path, "symlink_to", 1),
    (shutil, "copyfile", 2),
    (module, "sync_file_system", 1),
    *((Path, "rename", count) for count in (1, 2, 3)),
]


@pytest.mark.parametrize("is_killed", [False, True])
@pytest.mark.parametrize(("owner", "name", "count"), STEPS)
def test_move_that_ends_early_loses_nothing(root, monkeypatch, owner, name, count, is_killed):
    old, original, calls = fill(root / OLD), getattr(owner, name), []
    image = root / "image"

    def fail(*arguments, **keywords):
        calls.append(name)
        if len(calls) != count:
            return original(*arguments, **keywords)
        if not is_killed:
            raise OSError(errno.ENOSPC, "No space left on device")
        (root / "state").mkdir(exist_ok=True)
        image.mkdir()
        subprocess.run(["cp", "-PRp", root / "tmp", root / "state", image], check=True)
        raise Killed

    monkeypatch.setattr(owner, name, fail)
    if is_killed:
        with pytest.raises(Killed):
            start()
        for each in ("tmp", "state"):
            shutil.rmtree(root / each)
            os.rename(image / each, root / each)
    else:
        assert "No space left" in start()
        assert default_store() == old
        assert contents(root / "state") == {}
        assert os.listdir(old.parent) == ["pubsub"]
    assert contents(default_store()) == FILES
    start()
    assert (default_store(), contents(root / NEW)) == (root / NEW, FILES)
    assert os.listdir(root / "state/pubsub") == ["pubsub"]


@pytest.mark.parametrize("backend", ["file", "sqlite"])
def test_store_in_use_stays(root: Path, backend: str) -> None:
    options = JetStreamOptions(backend=backend)
    store = open_store(options, Clock(), execute, root / OLD)
    assert "it is in use" in start(backend)
    with pytest.raises(ConfigError, match="in use by another server"):
        open_store(options, Clock(), execute)
    store.close()
    assert (start(backend), default_store()) == ("", root / NEW)


def test_store_stays_without_room_or_a_known_lock(root: Path, monkeypatch) -> None:
    fill(root / OLD)
    assert "lost on system reboot" in start("plugin")
    monkeypatch.setattr(module, "free_bytes", lambda path: 1)
    assert "No space left" in start()
    assert default_store() == root / OLD


def test_two_stores_are_not_merged(root: Path) -> None:
    old, new = fill(root / OLD), fill(root / NEW, {"pubsub-store": b"other"})
    assert f"{old} has a second store" in start()
    assert default_store() == new
    assert (contents(old), contents(new)) == (FILES, {"pubsub-store": b"other"})


@pytest.mark.parametrize("is_second", [True, False])
def test_second_store_is_a_warning_of_healthz(root: Path, monkeypatch, is_second: bool) -> None:
    monkeypatch.setattr(ChildServer, "_avoid_common_store", lambda server: None)
    with ChildServer(root / "first", None, ["-js", "-sd", str((root / OLD).parent)]):
        pass
    if is_second:
        shutil.copytree(root / OLD, root / NEW)
    with (
        ChildServer(root / "second", None, ["-js", "-m", "-1"]) as server,
        urlopen(f"{server.http_url}/healthz") as page,
    ):
        health = json.load(page)
    assert health["status"] == "ok"
    assert [it["condition"] for it in health.get("warnings", ())] == ["second_store"] * is_second


def test_streams_of_nats_server_are_named(root: Path) -> None:
    fill(root / "tmp/nats/jetstream", {"A/streams/S/meta.inf": b""})
    assert "has streams of nats-server" in start()


def test_directories_of_other_users_are_not_taken(root: Path, monkeypatch) -> None:
    old = fill(root / OLD)
    give_away(old, monkeypatch)
    assert "belongs to another user" in start()
    assert (default_store(), old.is_symlink()) == (root / NEW, False)
    give_away(fill(root / NEW), monkeypatch)
    with pytest.raises(ConfigError, match="another user's directory"):
        start()
    shutil.rmtree(old)
    assert "lost on system reboot" in start()
    give_away(old.parent, monkeypatch)
    with pytest.raises(ConfigError, match="another user's directory"):
        start()


def test_server_moves_its_streams_and_admin_finds_them(root: Path, monkeypatch, capsys) -> None:
    monkeypatch.setattr(ChildServer, "_avoid_common_store", lambda server: None)
    declared = "jetstream {}, streams { ORDERS { subjects: [a] } }"
    with ChildServer(root / "first", declared, ["-sd", str((root / OLD).parent)]) as server:
        wait_for(lambda: [*(root / OLD).glob("streams/*/ORDERS*")], "the stream")
    assert main(["list"]) == 0
    with ChildServer(root / "second", None, ["-js"]) as server:
        assert f"1 streams in {root / NEW}," in server.log
    shutil.rmtree(root / "tmp/nats")
    assert main(["list"]) == 0
    assert capsys.readouterr().out.count("ORDERS") == 2


def test_fixture_leaves_the_store_of_the_user_alone_at_a_reload(root: Path) -> None:
    fill(root / OLD)
    with ChildServer(root / "first", "debug: false") as server:
        server.reload("jetstream: true")
        assert f"0 streams in {root / 'first'}" in server.log
    assert (contents(root / OLD), (root / "state").exists()) == (FILES, False)
