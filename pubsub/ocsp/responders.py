"""Requests to OCSP responders over HTTP (RFC 6960, appendix A)."""

from __future__ import annotations

import base64
from typing import Any
from urllib.parse import quote

from twisted.internet.defer import CancelledError, Deferred, succeed
from twisted.internet.interfaces import IConsumer
from twisted.web.client import RedirectAgent
from twisted.web.http_headers import Headers
from twisted.web.iweb import IAgent, IBodyProducer
from zope.interface import implementer

from pubsub.ocsp.responses import MAX_RESPONSE, OcspError
from pubsub.transport.http_agent import create_agent
from pubsub.transport.http_body import read_body

__all__ = ["ResponderClient"]

_POST_HEADERS = Headers(
    {"Content-Type": ["application/ocsp-request"], "Accept": ["application/ocsp-response"]}
)


class ResponderClient:
    """The HTTP client for responders.

    :param agent: replaces Twisted's.
    """

    def __init__(self, reactor: Any, agent: IAgent | None = None) -> None:
        self._clock = reactor
        self._agent = agent or RedirectAgent(create_agent(reactor))

    async def post(self, url: str, request: bytes, timeout: float) -> bytes:
        """Send a request as the body of a POST, and return the response.

        :param timeout: seconds until the whole response has arrived.
        :raises OcspError: there is no response, or its HTTP status is an error.
        """
        body = _RequestBody(request)
        return await self._request(b"POST", url.rstrip("/"), timeout, _POST_HEADERS, body)

    async def get(self, url: str, request: bytes, timeout: float) -> bytes:
        """Send a request in the path of a GET. Parameters and errors are those of :meth:`post`."""
        encoded = quote(base64.b64encode(request), safe="")
        return await self._request(b"GET", f"{url.rstrip('/')}/{encoded}", timeout)

    async def _request(
        self,
        method: bytes,
        url: str,
        timeout: float,
        headers: Headers | None = None,
        body: IBodyProducer | None = None,
    ) -> bytes:
        try:
            response = self._agent.request(method, url.encode("ascii"), headers, body)
            answer: Deferred[bytes] = response.addCallback(read_body, MAX_RESPONSE, OcspError)
            return await answer.addTimeout(timeout, self._clock, _too_late)
        except OcspError:
            raise
        except Exception as error:  # noqa: BLE001  each layer of the HTTP client has its own errors
            # some contain others
            reasons = getattr(error, "reasons", None)
            cause = reasons[0].value if reasons else error
            if isinstance(cause, CancelledError):
                raise cause from None
            raise OcspError(str(cause) or type(cause).__name__) from None


def _too_late(result: object, timeout: float) -> Any:
    raise OcspError(f"no answer within {timeout:g} seconds")


@implementer(IBodyProducer)
class _RequestBody:
    """A body that is small enough to send at once."""

    def __init__(self, data: bytes) -> None:
        self._data = data
        self.length = len(data)

    def startProducing(self, consumer: IConsumer) -> Deferred[None]:
        consumer.write(self._data)
        return succeed(None)

    def pauseProducing(self) -> None:
        """Do nothing: everything is sent."""

    def resumeProducing(self) -> None:
        """Do nothing: everything is sent."""

    def stopProducing(self) -> None:
        """Do nothing: everything is sent."""
