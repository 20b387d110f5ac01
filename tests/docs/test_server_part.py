"""The health page of ``examples/`` in a real server."""

from __future__ import annotations

import shutil
from pathlib import Path
from typing import Any
from urllib.error import HTTPError
from urllib.request import urlopen

import pytest
import pytest_twisted
from twisted.internet import reactor
from twisted.internet.threads import deferToThread

import twisted.plugins
from pubsub.config.build import configure
from pubsub.errors import ConfigError, ListenError
from pubsub.launch.configured import make_server

EXAMPLE = Path(__file__).parents[2] / "examples" / "health_page"


@pytest.fixture
def config(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> str:
    """The configuration of the example, with free ports."""
    # a copy, since Twisted writes its plugin cache to the folder
    shutil.copytree(EXAMPLE, tmp_path, dirs_exist_ok=True)
    monkeypatch.syspath_prepend(str(tmp_path))
    # needed because the folder was not on the path when this process imported twisted.plugins
    folders = [*twisted.plugins.__path__, str(tmp_path / "twisted" / "plugins")]
    monkeypatch.setattr(twisted.plugins, "__path__", folders)
    text = (EXAMPLE / "server.conf").read_text()
    return text.replace("port: 4222", 'listen: "127.0.0.1:-1"').replace("8080", "0")


def server_of(text: str) -> Any:
    return make_server(configure(text=text, path="server.conf").options, reactor)


def page(port: int) -> tuple[int, bytes]:
    try:
        with urlopen(f"http://127.0.0.1:{port}/") as answer:
            return answer.status, answer.read()
    except HTTPError as error:
        return error.code, error.read()


@pytest_twisted.ensureDeferred
async def test_page_says_whether_clients_can_connect(config: str) -> None:
    server = server_of(config)
    await server.open()
    part = server.part("health page")
    assert await deferToThread(page, part.port) == (200, b"ready")
    part.enter_lame_duck()
    assert await deferToThread(page, part.port) == (503, b"leaving")
    await server.close()
    assert part.port == 0


@pytest_twisted.ensureDeferred
async def test_port_in_use_prevents_the_start(config: str) -> None:
    first = server_of(config)
    await first.open()
    taken = str(first.part("health page").port)
    with pytest.raises(ListenError, match=taken):
        await server_of(config.replace("port: 0", f"port: {taken}")).open()
    await first.close()


def test_missing_port_is_an_error_with_its_place(config: str) -> None:
    with pytest.raises(ConfigError, match=r"server\.conf:3:.* write the port"):
        server_of(config.replace("port: 0", ""))
