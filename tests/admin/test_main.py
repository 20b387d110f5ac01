"""The command line of ``pubsub-admin``."""

from __future__ import annotations

import json
import shutil
from pathlib import Path

import pytest

from pubsub.admin.main import main
from tests.admin.stores import damage, fill, write_stream
from tests.jetstream.store.sqlite.damaged import Damaged


def test_damage_is_found_and_repaired(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    place = str(tmp_path)
    path = fill(tmp_path)
    assert main(["verify", place]) == 0
    assert capsys.readouterr().out == "1 stream with 10 readable messages: no damage found\n"
    damage(path, b"payload 4")
    damage(path, b"payload 5")
    damage(path, b"payload 9")
    assert main(["verify", place]) == 3
    output = capsys.readouterr().out
    assert f"{path} is damaged at " in output
    assert "A > S has lost 3 messages: 4-5, 9\nthese sequences can include" in output
    assert "pubsub-admin repair" in output
    assert main(["repair", place]) == 0
    output = capsys.readouterr().out
    assert "A > S is repaired: 7 messages, without 3 messages: 4-5, 9\n" in output
    assert f"the original is in {tmp_path}/pubsub/lost+found/S." in output
    assert main(["repair", place]) == 0
    assert capsys.readouterr().out.endswith("there is nothing to repair\n")


def test_an_unreadable_stream_cannot_be_repaired(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    fill(tmp_path).write_bytes(b"?" * 1000)
    for command in ("verify", "repair"):
        assert main([command, str(tmp_path)]) == 3
        assert "unreadable streams: 1. Restore them from a backup" in capsys.readouterr().out


@pytest.mark.parametrize("configured", [True, False])
def test_damage_in_sqlite_is_found_and_repaired(
    tmp_path: Path, capsys: pytest.CaptureFixture[str], configured: bool
) -> None:
    store = Damaged()
    store.close()
    shutil.copytree(store.directory.name, tmp_path / "pubsub")
    config = tmp_path / "server.conf"
    config.write_text(f'jetstream {{ store_dir: "{tmp_path}", backend: sqlite }}')
    place = ["-c", str(config)] if configured else [str(tmp_path)]
    assert main(["verify", *place]) == 0
    damage(tmp_path / "pubsub/streams.sqlite", b"ONE payload 30;")
    assert main(["verify", *place]) == 3
    assert "A > ONE has lost 1 message: 30\n" in capsys.readouterr().out
    assert main(["repair", *place]) == 0
    assert main(["verify", *place]) == 0
    assert capsys.readouterr().out.endswith("with 119 readable messages: no damage found\n")


def test_an_encrypted_store_needs_the_configuration(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    write_stream(tmp_path, "S")
    config = tmp_path / "server.conf"
    config.write_text(f'jetstream {{ store_dir: "{tmp_path}", key: sesame }}')
    assert main(["import", "-c", str(config)]) == 0
    assert main(["verify", "-c", str(config)]) == 0
    assert main(["verify", str(tmp_path)]) == 1
    assert "add -c with the server's configuration file" in capsys.readouterr().err


def test_streams_are_listed(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    fill(tmp_path)
    assert main(["list", str(tmp_path)]) == 0
    head, row = capsys.readouterr().out.splitlines()
    assert head.split() == [
        "account", "stream", "messages", "bytes", "first", "last", "consumers",
    ]  # fmt: skip
    assert row.split()[:3] == ["A", "S", "10"]
    assert main(["list", "--json", str(tmp_path)]) == 0
    found = json.loads(capsys.readouterr().out)
    assert found["streams"][0]["last_seq"] == 10
    assert found["faults"] == []


def test_the_configuration_is_enough_for_an_import(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    write_stream(tmp_path, "S")
    config = tmp_path / "server.conf"
    config.write_text(f'jetstream {{ store_dir: "{tmp_path}" }}')
    assert main(["import", "-c", str(config)]) == 0
    assert capsys.readouterr().out == "A > S: 5 messages, 0 consumers\n"
    assert main(["import", "-c", str(config)]) == 1
    assert "A > S is left out: a stream with this name already exists" in capsys.readouterr().err


@pytest.mark.parametrize(
    ("arguments", "code", "reason"),
    [
        (["verify"], 1, "/nats/jetstream/pubsub"),
        (["import", "/nowhere"], 2, "specify this server's directory too"),
        (["list", "/nowhere"], 1, "there are no streams of pubsub in /nowhere/pubsub"),
        (["list", "-c", "/nowhere/server.conf"], 1, "/nowhere/server.conf"),
    ],
)
def test_errors_have_their_exit_codes(
    arguments: list[str], code: int, reason: str, capsys, tmp_path: Path, monkeypatch
) -> None:
    monkeypatch.setenv("TMPDIR", str(tmp_path))
    assert main(arguments) == code
    error = capsys.readouterr().err
    assert error.startswith("pubsub-admin: ")
    assert reason in error


@pytest.mark.parametrize("name", ["a\x1b]0;title\x07", "a\x9b2J", "a\u202eb"])
def test_names_are_printed_as_text(tmp_path, capsys, name):
    store, target = str(tmp_path / "store"), str(tmp_path / "target")
    path = fill(tmp_path / "store", name)
    commands = [["list"], ["list", "--json"], ["export", target], ["export", target], ["verify"]]
    for command in (*commands, ["repair"]):
        if command == ["verify"]:
            damage(path, b"payload 4")
        main([*command, store])
        output = "".join(capsys.readouterr())
        assert "a?" in output or "--json" in command
        assert output.replace("\n", "").isprintable(), output
