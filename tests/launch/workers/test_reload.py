"""A reload of all workers."""

from __future__ import annotations

import os
import signal
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from pubsub.config.options import Options
from pubsub.errors import InvalidOption
from pubsub.launch.workers.channel import Channel, channel_pair
from pubsub.launch.workers.reload import SharedReload
from pubsub.testing.child import ServerFailed
from tests.launch.workers.asking import ask
from tests.launch.workers.server import running

NEW = Options(max_payload=5, config_digest="sha256:new")


class Workers:
    """Two workers whose answers come from the test."""

    def __init__(self, options: Options | InvalidOption = NEW) -> None:
        self._options = options
        self.reload = SharedReload(self._read)
        pairs = [channel_pair() for _ in range(2)]
        self.ends: list[Channel] = [own for own, _ in pairs]
        self._others = [other for _, other in pairs]
        self.reload.begin(self.ends)
        assert self.received() == [{"do": "prepare"}] * 2

    def _read(self) -> Options:
        if isinstance(self._options, InvalidOption):
            raise self._options
        return self._options

    def received(self) -> list[Any]:
        """Return the next message of each worker."""
        return [(other.receive() or ({}, ()))[0] for other in self._others]


def test_all_workers_apply_what_none_refuses() -> None:
    workers = Workers()
    one, other = workers.ends
    assert workers.reload.answered(one, "", NEW.config_digest) is None
    assert workers.reload.answered(other, "", NEW.config_digest) == NEW
    assert workers.received() == [{"do": "apply", "refusal": ""}] * 2


@pytest.mark.parametrize(
    ("refusal", "digest", "reason"),
    [
        ("max_payload: too big", NEW.config_digest, "max_payload: too big"),
        # the file was changed in between
        ("", "sha256:other", "has changed during the reload"),
    ],
)
def test_no_worker_applies_what_one_refuses(refusal: str, digest: str, reason: str) -> None:
    workers = Workers()
    one, other = workers.ends
    workers.reload.answered(one, refusal, digest)
    assert workers.reload.answered(other, "", NEW.config_digest) is None
    answers = workers.received()
    assert {answer["do"] for answer in answers} == {"discard"}
    assert all(reason in answer["refusal"] for answer in answers)


def test_configuration_that_the_supervisor_cannot_read_is_refused() -> None:
    workers = Workers(InvalidOption("no such option"))
    for end in workers.ends:
        workers.reload.answered(end, "", "sha256:older")
    assert workers.received() == [{"do": "discard", "refusal": "no such option"}] * 2


def test_reload_does_not_wait_for_a_worker_that_has_ended() -> None:
    workers = Workers()
    one, other = workers.ends
    workers.reload.answered(one, "", NEW.config_digest)
    assert workers.reload.answered(other, "", "") == NEW
    # a late answer has no effect
    assert workers.reload.answered(other, "refused", "") is None


def test_second_request_begins_after_the_first_reload() -> None:
    workers = Workers()
    workers.reload.wanted = True
    workers.reload.begin(workers.ends)
    assert workers.reload.wanted
    assert replace(NEW, max_payload=6) != NEW


def test_workers_use_the_new_configuration(tmp_path: Path) -> None:
    """So does one that is started again."""
    with running(tmp_path, "max_payload: 1000") as server:
        server.child.reload("workers: 2\nmax_payload: 2000")
        assert [server.client(worker).info["max_payload"] for worker in (0, 1)] == [2000, 2000]
        server.kill_worker(1)
        assert server.client(1).info["max_payload"] == 2000
        assert server.child.log.count("Reloaded: max_payload = 2000") == 1


@pytest.mark.parametrize(
    ("config", "reason"),
    [
        ("workers: 3", "config reload not supported for Workers"),
        ("workers: 2, max_payload: much", "max_payload must be"),
        ("workers: 2, cluster { listen: '127.0.0.1:-1' }", "not supported for cluster host"),
    ],
)
def test_refused_configuration_changes_nothing(tmp_path: Path, config: str, reason: str) -> None:
    with running(tmp_path, "max_payload: 1000") as server:
        with pytest.raises(ServerFailed, match=reason):
            server.child.reload(config)
        assert [server.client(worker).info["max_payload"] for worker in (0, 1)] == [1000, 1000]


def test_reload_by_request_answers_with_the_result(tmp_path: Path) -> None:
    users = "accounts { SYS { users: [{user: s, password: s}] } }, system_account: SYS"
    with running(tmp_path, users) as server:
        server_id = server.client(0, user="s", **{"pass": "s"}).info["server_id"]
        subject = f"$SYS.REQ.SERVER.{server_id}.RELOAD"
        (answer,) = ask(server, 1, subject)
        assert "error" not in answer
        (tmp_path / "server.conf").write_text("workers: 4")
        (answer,) = ask(server, 1, subject)
        assert "Workers" in answer["error"]["description"]


def test_lame_duck_mode_ends_when_no_worker_has_clients(tmp_path: Path) -> None:
    with running(tmp_path, 'lame_duck_duration: "30s", lame_duck_grace_period: "1ms"') as server:
        clients = [server.client(worker, protocol=1) for worker in (0, 1)]
        os.kill(server.child.pid, signal.SIGUSR2)
        for client in clients:
            client.wait_for_close()
        assert server.child._process is not None
        assert server.child._process.wait(60) == 0
        server.child.kill()
        assert server.child.log.count("Entering lame duck mode") == 1
