"""The examples for deployment, and the status of their probes."""

from __future__ import annotations

from pubsub.testing.child import ChildServer
from tests.docs.pages import EXAMPLES
from tests.support.pages import response

DEPLOY = EXAMPLES / "deploy"


def status(server: ChildServer, path: str) -> int:
    return response(server, path)[0]
