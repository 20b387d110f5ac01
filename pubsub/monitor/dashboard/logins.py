"""Turns a WebSocket from the page into an ordinary client of the server.

The page speaks the client protocol itself. So there is no session or cookie that another site could
use, a seed never leaves the browser, and no code here reads or changes a stream.
"""

from __future__ import annotations

import json
from functools import partial
from typing import TYPE_CHECKING, Any

from twisted.internet.protocol import connectionDone
from twisted.logger import Logger

from pubsub.client.protocol import ClientProtocol
from pubsub.connection.handshake_settings import TlsDetails
from pubsub.connection.rate_limited_log import RateLimitedLog
from pubsub.errors import AuthorizationViolation
from pubsub.monitor.dashboard.admission import Visitor, login_refusal
from pubsub.monitor.dashboard.replays import PageReplay
from pubsub.monitor.dashboard.sockets import BrowserSocket, request_head
from pubsub.monitor.pages import Answer
from pubsub.monitor.query import Query
from pubsub.values.origins import PROXY_HEADERS
from pubsub.wire.upgrade import Request, UpgradeRefused, UpgradeRules, check_request

if TYPE_CHECKING:
    from twisted.python.failure import Failure

    from pubsub.client.context import ClientContext
    from pubsub.errors import ClientFault
    from pubsub.interfaces import Identity
    from pubsub.monitor.pages import Caller

__all__ = ["Logins"]

#: The replays and counts of a page, a named user, and all. Each can hold tens of megabytes.
_MAX_PAGE_REPLAYS, _MAX_USER_REPLAYS, _MAX_REPLAYS = 4, 8, 16


class Logins:
    """The browsers that are clients of one server."""

    _log = Logger()

    def __init__(self, context: ClientContext) -> None:
        self._context = context
        self._clients: set[_BrowserClient] = set()
        self._refusals = RateLimitedLog(context.clock.seconds, "refused dashboard logins")

    def answer(self, request: Any, caller: Caller) -> Answer:
        """Answer the request for a WebSocket. A POST only learns whether that would be accepted,
        since browsers hide the reason of a failed handshake from the page."""
        head = request_head(request)
        visitor = self._visitor(request, head, caller)
        if refusal := login_refusal(visitor, self._context):
            self._log_refusal(visitor, refusal)
            return _plain(403, refusal)
        if head.method == "POST":
            needs = {"auth_required": self._context.required}
            return Answer(200, [json.dumps(needs).encode()], "application/json")
        try:
            upgrade = check_request(head, UpgradeRules(), self._context.wall())
        except UpgradeRefused as refused:
            return _plain(400, refused.reason)
        allow = self._context.allow_handshake
        if visitor.tls.version and allow is not None and not allow():
            return _plain(429, "connection_rate_limit is reached")
        query = Query(request.uri.partition(b"?")[2])
        page = query.text("page")
        if query.text("replay"):
            return self._replay(page, upgrade.answer)
        return Answer(101, (), "", write=partial(self._connect, visitor, page, upgrade.answer))

    def _replay(self, page: str, acceptance: bytes) -> Answer:
        """Accept a further socket of a page. It gives no access, but takes time and memory."""
        login = next((each for each in self._clients if page and each.page == page), None)
        if login is None or (self._context.required and not login.has_logged_in):
            return _plain(403, "Log in first")
        users = [
            (it.identity.account, it.identity.user) for it in self._clients for _ in it.replays
        ]
        account, user = login.identity.account, login.identity.user
        if (
            len(login.replays) >= _MAX_PAGE_REPLAYS
            or (user and users.count((account, user)) >= _MAX_USER_REPLAYS)
            or len(users) >= _MAX_REPLAYS
        ):
            return _plain(429, "There are too many replays")
        socket = BrowserSocket(PageReplay(login), acceptance, self._context.clock, login.replays)
        return Answer(101, (), "", write=socket.take_over)

    def _visitor(self, request: Any, head: Request, caller: Caller) -> Visitor:
        context, transport = self._context, request.channel.transport
        return Visitor(
            peer=transport.getPeer().host,
            reached=transport.getHost().host,
            origin=head.first("origin"),
            host=head.first("host"),
            forwarded=any(name in head.headers for name in PROXY_HEADERS),
            operator=caller.operator,
            tls=context.tls_details(transport) if context.options.https_port else TlsDetails(),
        )

    def _connect(self, visitor: Visitor, page: str, acceptance: bytes, request: Any) -> None:
        client = _BrowserClient(self._context, visitor, page)
        BrowserSocket(client, acceptance, self._context.clock, self._clients).take_over(request)

    def _log_refusal(self, visitor: Visitor, refusal: str) -> None:
        if self._refusals.admits(visitor.peer):
            self._log.warn(
                "dashboard: no login for {host}: {refusal}", host=visitor.peer, refusal=refusal
            )

    def check(self) -> None:
        """Close the clients that the options would refuse after a reload."""
        for client in list(self._clients):
            if refusal := login_refusal(client.visitor, self._context):
                self._log_refusal(client.visitor, refusal)
                client.fault(AuthorizationViolation())

    def disconnect(self) -> None:
        """Close all clients, since ``http_users`` has changed."""
        for client in list(self._clients):
            client.fault(AuthorizationViolation())


class _BrowserClient(ClientProtocol):
    """The client of one page.

    Its type is STANDARD, because it has passed the checks of the client port. A user that is
    restricted to WEBSOCKET may rely on the TLS and the origins of the ``websocket`` block.
    """

    __slots__ = ("has_logged_in", "page", "replays", "visitor")

    def __init__(self, context: ClientContext, visitor: Visitor, page: str) -> None:
        super().__init__(context)
        self.visitor = visitor
        self.tls = visitor.tls
        #: a random token with which the page opens its further sockets
        self.page = page
        self.has_logged_in = False
        self.replays: set[PageReplay] = set()

    def connectionLost(self, reason: Failure = connectionDone) -> None:
        """End the replays of the page, too."""
        super().connectionLost(reason)
        for replay in [*self.replays]:
            replay.transport.abortConnection()

    def preamble_settings(self) -> None:
        """Return ``None``: TLS is complete."""

    def apply_identity(self, identity: Identity) -> ClientFault | None:
        """Register the client, if the browser may have this identity."""
        if not self._may_be(identity):
            return AuthorizationViolation()
        fault = super().apply_identity(identity)
        self.has_logged_in = fault is None
        return fault

    def reapply_identity(self, identity: Identity) -> None:
        """The same after a reload."""
        if self._may_be(identity):
            super().reapply_identity(identity)
        else:
            self.fault(AuthorizationViolation())

    def _may_be(self, identity: Identity) -> bool:
        """Only the network guards an identity that needs no secret. To have sent a secret proves
        nothing, since authenticators ignore those that they do not need."""
        if self.visitor.trusted:
            return True
        options, sent = self.context.options, self.connect.fields()
        listed = self.context.users.find(identity.user)
        return not (
            not self.context.required
            or not any(sent.get(name) for name in ("pass", "auth_token", "jwt", "sig"))
            or (listed is not None and not (listed.password or listed.nkey))
            or (options.no_auth_user and identity.user == options.no_auth_user)
            or (options.default_sentinel and identity.jwt == options.default_sentinel)
        )


def _plain(code: int, text: str) -> Answer:
    return Answer(code, [f"{text}\n".encode()], "text/plain; charset=utf-8")
