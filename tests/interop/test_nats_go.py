"""nats.go, the reference client.

The program is in ``go/``. The tests need Go and the program's modules from Go's cache or proxy;
otherwise, they are skipped.
"""

from __future__ import annotations

import subprocess
from collections.abc import Callable

import pytest

from pubsub.testing.child import ChildServer
from tests.interop.conftest import Start
from tests.interop.programs import go_program
from tests.support.certs import Authority

__all__ = ["go_program"]

pytestmark = pytest.mark.interop

STEPS = [
    "publish and subscribe",
    "queue groups",
    "request and reply",
    "headers",
    "no responders",
    "automatic unsubscribe",
    "payloads",
    "drain",
]


def _run(*command: str) -> list[str]:
    done = subprocess.run(command, capture_output=True, text=True, timeout=120)
    return (done.stdout + done.stderr).splitlines()


def test_program_that_uses_all_calls_succeeds(go_program: str, server: ChildServer) -> None:
    assert _run(go_program, server.url) == [f"{step}: ok" for step in STEPS]


def test_program_succeeds_over_tls(
    go_program: str, start: Start, authority: Authority, tls_config: Callable[..., str]
) -> None:
    server = start(tls_config())
    assert _run(go_program, server.url, authority.cert_file) == [f"{step}: ok" for step in STEPS]
