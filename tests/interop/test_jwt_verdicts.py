"""nats-server gives the verdicts of ``tests/auth/jwt/cases.py``.

The program is searched for in the environment variable NATS_SERVER and on PATH. Some verdicts
depend on the version, so versions before 2.12 are not tested.
"""

from __future__ import annotations

import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import NamedTuple

import pytest

from pubsub.testing.child import ChildServer
from tests.auth.jwt.cases import CASES, Case, Scene
from tests.auth.jwt.world import World
from tests.support.client import Client, connect_line
from tests.support.needs.programs import program, version_of

pytestmark = pytest.mark.interop

#: the first version with all features in the table
_SINCE = (2, 12, 0)


class Trial(NamedTuple):
    """nats-server with the accounts of all scenes."""

    server: ChildServer
    scenes: dict[str, Scene]


@pytest.fixture(scope="module")
def trial(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Trial]:
    command = program("NATS_SERVER", "nats-server")
    if version_of(command) < _SINCE:
        pytest.skip(
            f"{command} is too old: set NATS_SERVER to {'.'.join(map(str, _SINCE))} or newer"
        )
    base = World(now=time.time())
    scenes = {case.name: case.make(World(of=base)) for case in CASES}
    accounts = {base.system.public_key: base.account_jwt(base.system)}
    for scene in scenes.values():
        accounts.update(scene.accounts)
    # with a URL resolver, since invalid preloaded accounts would prevent the start
    with (
        _web_server(accounts) as url,
        ChildServer(
            tmp_path_factory.mktemp("trial"), _config(base, url), command=[command]
        ) as server,
    ):
        yield Trial(server, scenes)


@contextmanager
def _web_server(accounts: dict[str, str]) -> Iterator[str]:
    """A web server that answers ``/<public key>`` with the account, and ``/`` with any text."""

    class Handler(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            token = accounts.get(self.path[1:], "")
            self.send_response(200 if token or self.path == "/" else 404)
            self.end_headers()
            self.wfile.write(token.encode())

        def log_message(self, *arguments: object) -> None:
            """Do not log requests."""

    server = ThreadingHTTPServer(("127.0.0.1", 0), Handler)
    thread = threading.Thread(target=server.serve_forever)
    thread.start()
    try:
        yield f"http://127.0.0.1:{server.server_port}/"
    finally:
        server.shutdown()
        thread.join()
        server.server_close()


def _config(base: World, url: str) -> str:
    return (
        f"operator: {base.operator_jwt()}\n"
        f"system_account: {base.system.public_key}\n"
        "max_control_line: 64KB\n"
        f"resolver: URL({url})\n"
    )


@pytest.mark.parametrize("case", CASES, ids=[case.name for case in CASES])
def test_verdict_of_nats_server_is_the_recorded_one(trial: Trial, case: Case) -> None:
    assert _accepted(trial.server, trial.scenes[case.name]) == case.accepted


def _accepted(server: ChildServer, scene: Scene) -> bool:
    with Client(server.port) as client:
        client.send(connect_line(**scene.connect(client.info["nonce"].encode())), "PING")
        return client.line() == b"PONG\r\n"
