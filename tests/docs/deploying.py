"""The examples for deployment, and the status of their probes."""

from __future__ import annotations

from urllib.error import HTTPError
from urllib.request import urlopen

from pubsub.testing.child import ChildServer
from tests.docs.pages import EXAMPLES
from tests.support.patience import PATIENCE

DEPLOY = EXAMPLES / "deploy"


def status(server: ChildServer, path: str) -> int:
    try:
        with urlopen(f"{server.http_url}{path}", timeout=PATIENCE) as answer:
            return int(answer.status)
    except HTTPError as error:
        with error:
            return error.code
