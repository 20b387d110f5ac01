from __future__ import annotations

import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from bench import timed
from bench.generator import Failure
from bench.servers import Server
from bench.systems import System
from tests.bench.fake_cluster import FakeCluster, FakeMember

SERVER = Server("fake", "fake 1", ("fake",), "1")

#: A server that closes its client at SIGTERM, and then runs ``{end}``.
CLOSING = """
import os, re, signal, socket, sys
port = int(re.search(r"port: (\\d+)", open(sys.argv[2]).read())[1])
signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGTERM])
listener = socket.create_server(("127.0.0.1", port))
with listener.accept()[0] as probe:
    probe.sendall(b"INFO")
with listener.accept()[0] as client:
    client.sendall(b"INFO {{}}\\r\\nPONG\\r\\n")
    signal.sigwait([signal.SIGTERM])
{end}
"""


@pytest.fixture
def use(monkeypatch: pytest.MonkeyPatch) -> Callable[..., None]:
    """Use a fake system with these faults."""

    def use(**faults: int) -> None:
        @contextmanager
        def together(server: Server, system: System, directory: Path) -> Iterator[list[FakeMember]]:
            with FakeCluster(system.members, **faults) as fake:
                yield fake.members

        monkeypatch.setattr(timed, "together", together)
        if faults:
            # the fault is permanent, so waiting is useless
            monkeypatch.setattr(timed, "PATIENCE", 1.0)

    monkeypatch.setattr(timed, "QUIET", 0.05)
    monkeypatch.setattr(timed, "SUBSCRIPTIONS", 10)
    return use


def test_mesh_is_complete_when_every_client_receives_messages_of_every_other(
    use: Callable[..., None], tmp_path: Path
) -> None:
    use()
    figures = timed.mesh(SERVER, tmp_path)
    assert set(figures) == {"took", "settled", "rss", "hwm"}
    assert figures["took"] > 0
    assert figures["hwm"] > 0


def test_mesh_with_a_silent_member_is_a_failure(use: Callable[..., None], tmp_path: Path) -> None:
    use(deaf=4)
    with pytest.raises(Failure, match="for 1 s"):
        timed.mesh(SERVER, tmp_path)


def test_death_is_measured_until_requests_are_answered_again(
    use: Callable[..., None], tmp_path: Path
) -> None:
    use()
    figures = timed.death(SERVER, tmp_path)
    assert set(figures) == {"took", "lost", "rss", "hwm"}
    assert figures["took"] > 0


def test_requests_to_the_dead_server_are_counted(
    use: Callable[..., None], tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    use(sent_to_the_dead=5)
    monkeypatch.setattr(timed, "PATIENCE", 20.0)
    assert timed.death(SERVER, tmp_path)["lost"] >= 5


def test_missing_info_about_the_death_is_a_failure(
    use: Callable[..., None], tmp_path: Path
) -> None:
    use(untold=True)
    with pytest.raises(Failure, match="for 1 s"):
        timed.death(SERVER, tmp_path)


def test_requests_without_answers_are_a_failure(use: Callable[..., None], tmp_path: Path) -> None:
    use(sent_to_the_dead=1_000_000)
    with pytest.raises(Failure, match="for 1 s"):
        timed.death(SERVER, tmp_path)


def test_worker_without_requests_is_a_failure(use: Callable[..., None], tmp_path: Path) -> None:
    use(deaf=2)
    with pytest.raises(Failure, match="for 1 s"):
        timed.death(SERVER, tmp_path)


def closing_server(end: str) -> Server:
    return Server("fake", "fake 1", (sys.executable, "-Sc", CLOSING.format(end=end)), "1")


def test_shutdown_is_measured_until_the_process_has_ended(tmp_path: Path) -> None:
    figures = timed.shutdown(closing_server("os._exit(0)"), tmp_path)
    assert set(figures) == {"took", "rss", "hwm"}
    assert figures["took"] > 0


def test_process_that_remains_after_the_close_is_a_failure(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(timed, "PATIENCE", 1.0)
    with pytest.raises(Failure, match="for 1 s"):
        timed.shutdown(closing_server("signal.sigwait([signal.SIGTERM])"), tmp_path)
