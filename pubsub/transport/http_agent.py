"""Twisted's HTTP client, on any reactor.

For HTTPS, ``Agent(reactor)`` sends its output from a timer of the global reactor, whichever reactor
it was given. That one does not run in an application that embeds the server in a thread.
"""

from __future__ import annotations

from typing import Any

from twisted.internet.endpoints import HostnameEndpoint, wrapClientTLS
from twisted.internet.interfaces import IStreamClientEndpoint
from twisted.web.client import URI, Agent, BrowserLikePolicyForHTTPS, HTTPConnectionPool
from twisted.web.error import SchemeNotSupported
from twisted.web.iweb import IAgent, IAgentEndpointFactory, IPolicyForHTTPS
from zope.interface import implementer

__all__ = ["create_agent"]


def create_agent(
    reactor: Any,
    *,
    connect_timeout: float = 30.0,
    policy: IPolicyForHTTPS | None = None,
    pool: HTTPConnectionPool | None = None,
) -> IAgent:
    """Return an ``Agent`` that uses no other reactor.

    :param policy: by default, the authorities of the system are trusted.
    """
    endpoints = _Endpoints(reactor, connect_timeout, policy or BrowserLikePolicyForHTTPS())
    agent: IAgent = Agent.usingEndpointFactory(reactor, endpoints, pool)
    return agent


@implementer(IAgentEndpointFactory)
class _Endpoints:
    def __init__(self, reactor: Any, timeout: float, policy: IPolicyForHTTPS) -> None:
        self._reactor = reactor
        self._timeout = timeout
        self._policy = policy

    def endpointForURI(self, uri: URI) -> IStreamClientEndpoint:
        if uri.scheme not in (b"http", b"https"):
            raise SchemeNotSupported(f"Unsupported scheme: {uri.scheme!r}")
        plain = HostnameEndpoint(self._reactor, uri.host.decode("ascii"), uri.port, self._timeout)
        if uri.scheme == b"http":
            return plain
        creator = self._policy.creatorForNetloc(uri.host, uri.port)
        return wrapClientTLS(creator, plain, self._reactor)
