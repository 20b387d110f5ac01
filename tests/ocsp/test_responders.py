"""The HTTP client for OCSP responders."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
import pytest_twisted
from twisted.internet import reactor
from twisted.internet.defer import CancelledError, Deferred, ensureDeferred, fail
from twisted.python.failure import Failure
from twisted.web.client import ResponseFailed

from pubsub.ocsp.responders import ResponderClient
from pubsub.ocsp.responses import MAX_RESPONSE, OcspError, create_request, read_response
from tests.support.certs import Authority, Issued
from tests.support.ocsp_responder import OcspResponder


@pytest.fixture
def responder(tmp_path: Path) -> Iterator[OcspResponder]:
    with OcspResponder(Authority(tmp_path)) as one:
        yield one


@pytest.fixture
def server(responder: OcspResponder) -> Issued:
    return responder.issue("server")


@pytest.fixture
def request_(responder: OcspResponder, server: Issued) -> bytes:
    return create_request(server.certificate, responder.authority.certificate)


@pytest.mark.parametrize("method", ["get", "post"])
@pytest_twisted.ensureDeferred
async def test_responder_answers(responder, server, request_, method) -> None:
    client = ResponderClient(reactor)
    der = await getattr(client, method)(f"{responder.url}/", request_, 5.0)
    found = read_response(der, server.certificate, responder.authority.certificate)
    assert found.status == "good"
    assert responder.requests == [(method.upper(), server.certificate.serial_number)]


@pytest_twisted.ensureDeferred
async def test_error_of_http_is_an_error(responder, request_) -> None:
    responder.methods = {"GET"}
    with pytest.raises(OcspError, match="status 405"):
        await ResponderClient(reactor).post(responder.url, request_, 5.0)


@pytest_twisted.ensureDeferred
async def test_slow_responder_is_an_error(responder, request_) -> None:
    responder.delay = 0.3
    with pytest.raises(OcspError, match=r"no answer within 0\.05 seconds"):
        await ResponderClient(reactor).get(responder.url, request_, 0.05)


@pytest_twisted.ensureDeferred
async def test_unreachable_responder_is_an_error(responder, request_) -> None:
    responder.stop()
    with pytest.raises(OcspError, match="refused"):
        await ResponderClient(reactor).get(responder.url, request_, 5.0)


@pytest_twisted.ensureDeferred
async def test_long_answer_is_an_error(responder, request_, monkeypatch) -> None:
    monkeypatch.setattr(responder, "answer", lambda method, der: bytes(MAX_RESPONSE + 1))
    with pytest.raises(OcspError, match="too long"):
        await ResponderClient(reactor).get(responder.url, request_, 5.0)


class Agent:
    """Answers each request with the same Deferred."""

    def __init__(self, answer: Deferred[Any]) -> None:
        self.answer = answer

    def request(self, *arguments: object) -> Deferred[Any]:
        return self.answer


@pytest_twisted.ensureDeferred
async def test_text_is_that_of_the_first_cause() -> None:
    failed = fail(ResponseFailed([Failure(ValueError("the cause"))]))
    with pytest.raises(OcspError, match=r"^the cause$"):
        await ResponderClient(reactor, Agent(failed)).get("http://a", b"", 5.0)


@pytest.mark.parametrize("wrapped", [False, True])
def test_request_can_be_cancelled(wrapped: bool) -> None:
    def cancelled(deferred: Deferred[Any]) -> None:
        if wrapped:
            deferred.errback(ResponseFailed([Failure(CancelledError())]))

    answer: Deferred[Any] = Deferred(cancelled)
    getting = ensureDeferred(ResponderClient(reactor, Agent(answer)).get("http://a", b"", 5.0))
    getting.cancel()
    errors: list[Failure] = []
    getting.addErrback(errors.append)
    assert [error.type.__name__ for error in errors] == ["CancelledError"]
