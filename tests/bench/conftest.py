"""Sample results, and a fake server."""

from __future__ import annotations

import sys
from pathlib import Path

import pytest

from bench.results import Results
from tests.bench.made_up import made_up
from tests.support.ports import free_port

#: A fake server that only reports that it is ready; its configuration is `-c FILE`.
FAKE = """
import re, socket, sys
if "--version" in sys.argv:
    print("fake-server: v1.2.3")
    sys.exit()
port = int(re.search(r"port: (\\d+)", open(sys.argv[-1]).read())[1])
if "--broken" in sys.argv:
    sys.exit("no such option")
with socket.create_server(("127.0.0.1", port)) as server:
    while True:
        peer, _ = server.accept()
        peer.sendall(b"INFO {}\\r\\n")
        peer.close()
"""


@pytest.fixture(autouse=True)
def _ports_of_this_worker(monkeypatch: pytest.MonkeyPatch) -> None:
    """Another worker of xdist could take a random port before its server listens."""
    monkeypatch.setattr("bench.servers._candidates", lambda n: (free_port() for _ in range(n)))


@pytest.fixture
def fake(tmp_path: Path) -> str:
    """The command that starts the fake server."""
    path = tmp_path / "fake.py"
    path.write_text(FAKE)
    return f"{sys.executable} {path}"


@pytest.fixture
def results() -> Results:
    """Sample results: the native router has three times the rate of the peer, the Python router a
    tenth."""
    return made_up(native=[3e6, 6e6, 9e6], python=[2e5, 2e5, 2e5], peer=[1e6, 2e6, 3e6])
