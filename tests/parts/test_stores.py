"""The directory and the plugin of the ``jetstream`` block."""

from __future__ import annotations

import json
import os
import shutil
from collections.abc import Callable, Iterable
from functools import partial
from pathlib import Path
from threading import Event
from typing import Any

import pytest
import pytest_twisted

from pubsub.errors import ConfigError, ReloadRefused
from pubsub.jetstream.store.files.directories import StreamDirectories
from pubsub.jetstream.store.files.ownership import STORE_MARK
from pubsub.jetstream.store.files.references import make_reference
from tests.jetstream.store.scripted_s3 import DENIED, RIGHT, STORED, service  # noqa: F401
from tests.parts.jetstream_servers import Reloaded, api_request, server
from tests.support.patience import until
from tests.support.s3 import KEYS, names, s3_server


@pytest_twisted.inlineCallbacks
def test_server_does_not_start_without_its_directory(tmp_path: Path) -> Any:
    (tmp_path / "file").write_text("")
    one = server(f'jetstream {{ store_dir: "{tmp_path}/file" }}')
    with pytest.raises(ConfigError, match="cannot be used"):
        yield one.open()


def test_unknown_store_is_refused_with_the_installed_ones(tmp_path: Path) -> None:
    with pytest.raises(ConfigError, match=r"no store 'cloud'; installed: .*files?"):
        server(f'jetstream {{ store_dir: "{tmp_path}", backend: cloud }}')


@pytest_twisted.inlineCallbacks
def test_frozen_disk_leaves_threads_for_logins(tmp_path: Path, monkeypatch: Any) -> Any:
    one = server(f'jetstream {{ store_dir: "{tmp_path}" }}')
    yield one.open()
    thawed, hanging, access = Event(), [], one.security.access
    monkeypatch.setattr(StreamDirectories, "remove", lambda *_: (hanging.append(1), thawed.wait()))
    streams = [f"S{number}" for number in range(10)]
    for name in streams:
        yield api_request(one, f"STREAM.CREATE.{name}", {"name": name})
    deletions = [api_request(one, f"STREAM.DELETE.{name}", {}) for name in streams]
    try:
        yield until(lambda: len(hanging) == len(streams))
        checked = access.defer_to_thread(bool)
        yield until(lambda: checked.called)
    finally:
        thawed.set()
    for each in deletions:
        assert (yield each)["success"]
    yield one.close()


def files_with(text: bytes, directory: Path) -> list[str]:
    """The names of all files below a directory that contain a text."""
    paths = (path for path in directory.rglob("*") if path.is_file())
    return [path.name for path in paths if text in path.read_bytes()]


@pytest_twisted.inlineCallbacks
def store_message(directory: Path, text: str) -> Any:
    """Let a server with these options of JetStream store a message."""
    one = server(f'jetstream {{ store_dir: "{directory}", {text} }}')
    yield one.open()
    yield api_request(one, "STREAM.CREATE.S", {"name": "S", "subjects": ["orders.*"]})
    client = one.security.access.internal_client("$G")
    yield client.request(b"orders.5", b"the payload", 5)
    client.close()
    yield one.close()


@pytest_twisted.inlineCallbacks
def test_encryption_key_hides_everything_but_names(tmp_path: Path) -> Any:
    yield store_message(tmp_path / "plain", "")
    yield store_message(tmp_path / "encrypted", "key: one, cipher: aes")
    for text in (b"the payload", b"orders.5", b"orders.*"):
        # the manifest repeats the configuration
        expected = ["00000001.log", "manifest"] if text == b"orders.*" else ["00000001.log"]
        assert sorted(files_with(text, tmp_path / "plain")) == expected
        assert files_with(text, tmp_path / "encrypted") == []


@pytest_twisted.inlineCallbacks
def test_wrong_encryption_key_stops_the_start(tmp_path: Path) -> Any:
    yield store_message(tmp_path, "key: one")
    for key in ("", "key: two"):
        one = server(f'jetstream {{ store_dir: "{tmp_path}", {key} }}')
        with pytest.raises(ConfigError, match="encryption_key"):
            yield one.open()
    for keys in ("key: two, prev_key: one", "key: two"):
        one = server(f'jetstream {{ store_dir: "{tmp_path}", {keys} }}')
        yield one.open()
        found = yield api_request(one, "STREAM.MSG.GET.S", {"seq": 1})
        assert found["message"]["subject"] == "orders.5"
        yield one.close()


@pytest_twisted.inlineCallbacks
@pytest.mark.parametrize(("backend", "code"), [("file", 0), ("sqlite", 10052)])
def test_compression_is_refused_where_it_would_have_no_effect(
    tmp_path: Path, backend: str, code: int
) -> Any:
    one = server(f'jetstream {{ store_dir: "{tmp_path}", backend: {backend} }}')
    yield one.open()
    config = {"name": "S", "subjects": ["a"], "compression": "s2"}
    created = yield api_request(one, "STREAM.CREATE.S", config)
    assert created.get("error", {}).get("err_code", 0) == code
    # as in nats-server, the option has no effect in memory
    config = {"name": "M", "subjects": ["m"], "compression": "s2", "storage": "memory"}
    created = yield api_request(one, "STREAM.CREATE.M", config)
    assert created["config"]["compression"] == "s2"
    updated = yield api_request(one, "STREAM.CREATE.T", {"name": "T", "subjects": ["b"]})
    assert updated["config"]["compression"] == "none"
    changed = {"name": "T", "subjects": ["b"], "compression": "s2"}
    updated = yield api_request(one, "STREAM.UPDATE.T", changed)
    assert updated.get("error", {}).get("err_code", 0) == code
    yield one.close()


@pytest_twisted.inlineCallbacks
@pytest.mark.parametrize("option", ["key: one", "archive { options { path: / } }"])
def test_store_without_encryption_and_archive_is_refused(tmp_path: Path, option: str) -> Any:
    one = server(f'jetstream {{ store_dir: "{tmp_path}", backend: sqlite, {option} }}')
    with pytest.raises(ConfigError, match="'sqlite' supports no encryption and no archive"):
        yield one.open()


@pytest_twisted.inlineCallbacks
def test_archive_must_be_installed_and_writable(tmp_path: Path) -> Any:
    for text, error in (
        ("plugin: cloud", "no archive 'cloud'; installed: .*directory"),
        ('options { path: "/does/not/exist" }', "not a writable directory"),
    ):
        one = server(f'jetstream {{ store_dir: "{tmp_path}", archive {{ {text} }} }}')
        with pytest.raises(ConfigError, match=error):
            yield one.open()


@pytest_twisted.inlineCallbacks
def test_key_can_come_from_a_file(tmp_path: Path) -> Any:
    (tmp_path / "key").write_text("one\n")
    source = f'key_source {{ options {{ path: "{tmp_path}/key" }} }}'
    yield store_message(tmp_path / "streams", source)
    assert files_with(b"the payload", tmp_path / "streams") == []
    again = server(f'jetstream {{ store_dir: "{tmp_path}/streams", key: one }}')
    yield again.open()
    yield again.close()


def segments(names: Iterable[str]) -> list[str]:
    return [name for name in names if not name.startswith(STORE_MARK)]


@pytest_twisted.inlineCallbacks
def check_archive(directory: Path, options: str, count: Callable[[], int]) -> Any:
    """Let a server move messages to an archive, and read them after a restart.

    :param options: those of the archive.
    :param count: returns the number of parts in the archive.
    """
    text = f'jetstream {{ store_dir: "{directory}", key: one, archive {{ {options} }} }}'
    one = server(text)
    yield one.open()
    yield api_request(one, "STREAM.CREATE.S", {"name": "S", "subjects": ["orders.*"]})
    client = one.security.access.internal_client("$G")
    for _ in range(12):
        yield client.request(b"orders.5", bytes(100_000), 60)
    # wait until a small file has taken the place of a segment
    files = partial((directory / "pubsub").rglob, "*.log")
    yield until(lambda: any(each.stat().st_size < 1000 for each in files()), "an archived part")
    assert count() > 0
    client.close()
    yield one.close()
    again = server(text)
    yield again.open()
    info = yield api_request(again, "STREAM.INFO.S", {})
    assert info["state"]["first_ts"] > "2020"
    found = yield api_request(again, "STREAM.MSG.GET.S", {"seq": 1})
    assert found["message"]["subject"] == "orders.5"
    config = {"durable_name": "C", "ack_policy": "none", "deliver_policy": "all"}
    yield api_request(again, "CONSUMER.DURABLE.CREATE.S.C", {"stream_name": "S", "config": config})
    reader, payloads = again.security.access.internal_client("$G"), []
    reader.subscribe(b"inbox", lambda message: payloads.append(message.payload))
    reader.publish(b"$JS.API.CONSUMER.MSG.NEXT.S.C", b'{"batch": 12}', b"inbox")
    yield until(lambda: len(payloads) == 12, "the delivery")
    assert payloads == [bytes(100_000)] * 12
    reader.close()
    yield api_request(again, "STREAM.DELETE.S", {})
    yield until(lambda: not count(), "the removal from the archive")
    yield again.close()


@pytest_twisted.inlineCallbacks
def test_older_messages_are_read_from_a_directory(tmp_path: Path) -> Any:
    (tmp_path / "cold").mkdir()
    options = f'options {{ path: "{tmp_path}/cold" }}'
    yield check_archive(tmp_path, options, lambda: len(segments(os.listdir(tmp_path / "cold"))))


@pytest_twisted.inlineCallbacks
def test_older_messages_are_read_from_s3(tmp_path: Path) -> Any:
    with s3_server() as address:
        given = {"bucket": "streams", "endpoint": address, **KEYS}
        options = f"plugin: s3, options {json.dumps(given)}"
        yield check_archive(tmp_path, options, lambda: len(segments(names(address))))


def with_s3(directory: Path, options: dict[str, str]) -> str:
    archive = f"archive {{ plugin: s3, options {json.dumps(options)} }}"
    return f'jetstream {{ store_dir: "{directory}", {archive} }}'


@pytest_twisted.ensureDeferred
async def test_refusal_stops_only_a_store_that_has_not_run_with_the_bucket(
    tmp_path: Path,
    service: Any,  # noqa: F811
) -> None:
    async def run(**changes: str) -> None:
        one = server(with_s3(tmp_path, service.options | changes))
        await one.open()
        await one.close()

    service.answers = [DENIED]
    with pytest.raises(ConfigError, match="AccessDenied"):
        await run()
    service.answers = [STORED, (206, {"Content-Range": "bytes 4-8/68"}, b"folde"), DENIED]
    await run()
    await run(access_key="another")
    with pytest.raises(ConfigError, match="AccessDenied"):
        await run(bucket="another")
    # an earlier release has recorded no bucket
    shutil.rmtree(tmp_path / "pubsub/archiving")
    with pytest.raises(ConfigError, match="AccessDenied"):
        await run()
    (lost := tmp_path / f"pubsub/lost+found/S.{'a' * 16}").mkdir()
    parts = make_reference(f"{'a' * 16}-00000001-0badf00d", 1, b"", (b"", b""), b"", None)
    (lost / "00000001.log").write_bytes(next(parts))
    await run()


@pytest_twisted.ensureDeferred
async def test_reload_changes_the_keys_of_the_archive_and_nothing_else(
    tmp_path: Path,
    service: Any,  # noqa: F811
) -> None:
    service.answers = [RIGHT]
    world = Reloaded(with_s3(tmp_path, service.options))
    await world.server.open()
    for changes in ({"prefix": "another"}, {"secret_key": ""}):
        with pytest.raises(ReloadRefused, match="archive"):
            world.reload(with_s3(tmp_path, service.options | changes))
    for key in (KEYS["access_key"], "rotated"):
        world.reload(with_s3(tmp_path, service.options | {"access_key": key}))
        assert world.server.jetstream.stores["file"].archive.read("name", 4, 2) == b"2345"
        assert f"Credential={key}/" in service.requests[-1][2]["Authorization"]
    await world.server.close()
