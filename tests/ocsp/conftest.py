"""An authority, a responder without HTTP, and the log."""

from __future__ import annotations

import time

import pytest
from twisted.internet.defer import Deferred
from twisted.internet.task import Clock

from pubsub.ocsp.responses import OcspError
from tests.accounts.conftest import log
from tests.support.certs import Authority

__all__ = ["log"]


@pytest.fixture(scope="session")
def ca(tmp_path_factory: pytest.TempPathFactory) -> Authority:
    return Authority(tmp_path_factory.mktemp("ca"))


class WallClock(Clock):
    """A clock whose time is the epoch's, to compare with the times in responses."""

    def __init__(self) -> None:
        super().__init__()
        self.rightNow = time.time()


@pytest.fixture
def clock() -> WallClock:
    return WallClock()


class Answers:
    """The client for responders, with prepared answers by URL.

    :ivar requests: method and URL of each request.
    """

    def __init__(self, **answers: bytes | Deferred[bytes] | None) -> None:
        self.answers = answers
        self.requests: list[tuple[str, str]] = []

    async def post(self, url: str, request: bytes, timeout: float) -> bytes:
        return await self._answer("POST", url)

    async def get(self, url: str, request: bytes, timeout: float) -> bytes:
        return await self._answer("GET", url)

    async def _answer(self, method: str, url: str) -> bytes:
        self.requests.append((method, url))
        answer = self.answers.get(url.removeprefix("http://"))
        if answer is None:
            raise OcspError("unreachable")
        return answer if isinstance(answer, bytes) else await answer
