"""The server as a Twisted service."""

from __future__ import annotations

import socket
import subprocess
import sys
from pathlib import Path
from typing import Any

import pytest
import pytest_twisted
from twisted.application.service import IService, MultiService
from twisted.internet import reactor as installed
from zope.interface.verify import verifyObject

from pubsub.config.options import Options
from pubsub.errors import ListenError
from pubsub.service import PubSubService
from tests.server.conftest import router, serve
from tests.support.patience import PATIENCE
from tests.support.reactor_peer import connect

__all__ = ["router", "serve"]

reactor: Any = installed


@pytest_twisted.ensureDeferred
async def test_service_opens_and_closes_with_its_parent() -> None:
    parent = MultiService()
    service = PubSubService(Options(host="127.0.0.1", port=-1))
    assert verifyObject(IService, service)
    service.setServiceParent(parent)
    parent.startService()
    peer = await connect("127.0.0.1", service.server.port)
    await peer.until(b"\r\n")
    await parent.stopService()
    await peer.closed()
    assert service.server.port == 0


def test_service_that_cannot_open_raises_the_reason() -> None:
    with socket.create_server(("127.0.0.1", 0)) as taken:
        service = PubSubService(Options(host="127.0.0.1", port=taken.getsockname()[1]))
        with pytest.raises(ListenError, match="Address already in use"):
            service.startService()
    assert not service.running


_APPLICATION = """
import atexit
from twisted.application.service import Application
from twisted.internet import reactor, task
from pubsub.config.options import Options
from pubsub.service import PubSubService

atexit.register(open, "exited", "w")
service = PubSubService(Options(host="127.0.0.1", port={port}))
opening = service.server.open
if {is_late}:
    service.server.open = lambda: task.deferLater(reactor, 0, opening).addCallback(
        lambda _: reactor.stop()
    )
application = Application("shop")
service.setServiceParent(application)
"""


@pytest.mark.slow
@pytest.mark.parametrize(("is_late", "status"), [(False, 1), (True, 1), (True, 0)])
def test_exit_status_of_twistd_shows_a_failed_start(
    tmp_path: Path, is_late: bool, status: int
) -> None:
    twistd = [sys.executable, "-c", "from twisted.scripts.twistd import run; run()"]
    with socket.create_server(("127.0.0.1", 0)) as taken:
        port = taken.getsockname()[1] if status else -1
        (tmp_path / "a.tac").write_text(_APPLICATION.format(port=port, is_late=is_late))
        result = subprocess.run(
            [*twistd, "-ny", "a.tac"], cwd=tmp_path, capture_output=True, timeout=PATIENCE
        )
    assert result.returncode == status
    assert (b"Address already in use" in result.stdout + result.stderr) is bool(status)
    assert (tmp_path / "exited").exists()
    assert not (tmp_path / "twistd.pid").exists()
