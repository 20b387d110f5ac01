"""A child server is controlled without signals, as on Windows. Elsewhere, that is imitated."""

import socket
import sys

import pytest

from pubsub.testing.child import OWN_COMMAND, ChildServer, ServerFailed
from pubsub.testing.cluster import ChildCluster
from pubsub.testing.processes import PipedServer
from tests.support.patience import PATIENCE


@pytest.fixture(autouse=True)
def _without_signals(monkeypatch):
    monkeypatch.setattr("pubsub.testing.processes.HAS_SIGNALS", False)
    monkeypatch.setattr("pubsub.testing.forkserver.start_server", lambda *_, **__: None)


def test_reload_pause_stop_and_lame_duck(tmp_path):
    with ChildServer(tmp_path, "max_payload: 4096") as server:
        assert isinstance(server._process, PipedServer)
        server.reload("max_payload: 8192")
        server.pause()
        server.pause()
        with socket.create_connection((server.host, server.port), 0.2) as waiting:
            with pytest.raises(TimeoutError):
                waiting.recv(1)
            server.resume()
            waiting.settimeout(PATIENCE)
            assert b'"max_payload":8192' in waiting.makefile("rb").readline()
        server.restart()
        assert server.log.count("Server Exiting") == 1
        server.lame_duck()
        server.wait()
        assert "lame duck" in server.log


def test_guard_ends_a_paused_server_when_the_tests_have_ended(tmp_path):
    server = ChildServer(tmp_path).start()
    try:
        server.pause()
        # The system closes this pipe at the end of the process.
        server._guard.communicate()
        server.wait(PATIENCE)
        assert not server.running
    finally:
        server.kill()


def test_another_program_cannot_be_reloaded(tmp_path):
    # In a virtual environment on Windows, sys.executable is only a launcher.
    python = sys._base_executable if sys.platform == "win32" else sys.executable
    server = ChildServer(tmp_path, "", command=[python, "-B", *OWN_COMMAND[1:]]).start()
    try:
        with pytest.raises(ServerFailed, match=r"^on Windows, .* SIGHUP; use WSL$"):
            server.reload("debug: true")
    finally:
        server.kill()


def test_cluster_is_refused(tmp_path, monkeypatch):
    with monkeypatch.context() as patch:
        patch.setattr(sys, "platform", "win32")
        with pytest.raises(ServerFailed, match="in WSL"):
            ChildCluster(tmp_path)
