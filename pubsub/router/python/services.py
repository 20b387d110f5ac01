"""Requests to imported services, and their answers.

Theory of operation. A :class:`ImportedService` is a subscription in the importing account. Its
messages are published in the exporting account, with a reply subject of the server,
``_R_.<account>.<token>``, which the exporting account stores with the original one
(:class:`PendingRequest`). One :class:`AnswerInbox` in that account subscribes to all such subjects,
and publishes each answer on the original reply subject in the importing account.

===========  =================================================================
answers      a request is kept until
===========  =================================================================
SINGLETON    the first answer
STREAM,      the empty answer, or one without a subscriber; each answer restarts
CHUNKED      the time limit
===========  =================================================================

but not longer than the time limit of the import, and not longer than the original reply subject has
subscribers in the importing account. An answer with a reply subject is a request in the other
direction, which is kept in the importing account. (nats-server: ``processServiceImport``,
``addRespServiceImport``, ``processServiceImportResponse``.)
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from twisted.logger import Logger

from pubsub.interfaces import ResponseType, ServiceRoute
from pubsub.router.on_behalf import with_mark
from pubsub.router.python.account import PendingRequest
from pubsub.router.python.backlog import match_and_deliver
from pubsub.router.python.index import CONSENSUS
from pubsub.router.python.mapping import Mapping
from pubsub.router.python.message import Message
from pubsub.router.python.message_traces import continued_trace, untraced, without_trace
from pubsub.router.python.on_behalf import drops_renamed, is_from_restricted, is_on_behalf
from pubsub.router.python.pending_requests import abandon, add_pending, pop_pending
from pubsub.router.python.prefixes import imported_reply
from pubsub.router.python.reach import MAX_HOPS
from pubsub.router.python.subscription import Forwarder
from pubsub.router.requester_info import with_reply, with_requester_info
from pubsub.values.links import PARSED, SUPERCLUSTER

if TYPE_CHECKING:
    from pubsub.router.python.account import Account
    from pubsub.router.python.state import Link, Router

__all__ = ["MAX_HOPS", "AnswerInbox", "ImportedService"]

_log = Logger()

#: Lengths of the words in ``_R_.<account>.<token>``.
_ACCOUNT_DIGITS = 6
_TOKEN_DIGITS = 8

#: The prefix of acknowledgements, which need no reply subject of the server.
_ACK_PREFIX = b"$JS.ACK."


class ImportedService(Forwarder):
    """Forwards requests to the exporting account."""

    __slots__ = ("_exporter", "_mapping", "_route")

    #: An import is not a subscriber.
    uncounted = True

    def __init__(self, home: Account, exporter: Account, route: ServiceRoute, serial: int) -> None:
        super().__init__(home, route.subject, b"", serial)
        self._route = route
        self._exporter = exporter
        self._mapping = Mapping(route.mapper) if route.mapper is not None else None

    def forward(
        self, router: Router, publisher: Link | None, message: Message, payload: bytes
    ) -> int:
        """Publish a request there; 0 also if it has come through the same export before."""
        if not _may_import(self._route, message):
            return 0
        if publisher is not None and publisher.capabilities & SUPERCLUSTER:
            return 0
        subject = message.subject if self._mapping is None else self._mapping(message.subject)
        if self._exporter.mapping is not None:
            subject = self._exporter.mapping(subject)
        if drops_renamed(router, self.home, publisher, message, payload, subject):
            return 0
        trace = router.trace
        if trace is None:
            return self._request(router, publisher, message, payload, subject)
        trace.imported(self._exporter.name, message.subject, subject)
        if self._route.allow_trace:
            message, payload = continued_trace(trace, self._exporter, message, payload)
            return self._request(router, publisher, message, payload, subject)
        if trace.only:
            return 0
        message, payload = without_trace(message, payload)
        with untraced(router):
            return self._request(router, publisher, message, payload, subject)

    def _request(
        self,
        router: Router,
        publisher: Link | None,
        message: Message,
        payload: bytes,
        subject: bytes,
    ) -> int:
        """Publish a request on ``subject`` in the exporting account."""
        exporter, route = self._exporter, self._route
        if exporter.is_system and subject.startswith(CONSENSUS):
            return 0
        # no service gets the request if it is only traced, so there is no answer
        only = router.trace is not None and router.trace.only
        token = None if only else _measure_request(route, publisher, message, payload)
        reply = imported_reply(message.reply)
        if reply and not reply.startswith(_ACK_PREFIX):
            mark = router.tracker.mark if token is not None and router.tracker is not None else b""
            reply = _remember_request(
                router, PendingRequest(self.home, message.reply, route, token, exporter), mark
            )
        request = message.through_import(subject, reply, route.export)
        request.on_behalf = is_on_behalf(publisher, message, payload)
        # The new reply subject no longer shows that the user is restricted.
        is_restricted = is_from_restricted(publisher, message)
        request.on_behalf |= is_restricted
        if not message.via:
            # The first import is that of the requester: later ones must not disclose more.
            request.share = route.share
        if not request.share and (route.share or route.located):
            request.located = True
        if publisher is not None and publisher.capabilities & PARSED:
            service = self.home.name if message.via else ""
            own = _own_reply(self.home, message)
            marks = is_restricted and bool(reply) and subject.startswith(b"$JS.")
            request, payload = _add_requester_info(publisher, request, payload, service, own, marks)
        delivered = match_and_deliver(router, exporter, publisher, request, payload)
        if not delivered or only:
            abandon(exporter, reply, "no responders")
        return delivered


class AnswerInbox(Forwarder):
    """Forwards answers to the account of the requester."""

    __slots__ = ()

    def forward(
        self, router: Router, publisher: Link | None, message: Message, payload: bytes
    ) -> int:
        """Publish an answer there; 0 also if the request is not stored any more."""
        pending = self.home.waiting.get(message.subject)
        if pending is None or not _may_import(pending.route, message):
            return 0
        if pending.is_late(router.monotonic()):
            # Expired requests have not been removed yet.
            abandon(self.home, message.subject, "timeout")
            return 0
        if router.trace is not None:
            return self._forward_untraced(router, publisher, message, payload, pending)
        _measure_answer(pending, publisher, message.subject)
        importer, route = pending.importer, pending.route
        reply = imported_reply(message.reply)
        if reply and not reply.startswith(_ACK_PREFIX):
            reply = _remember_request(
                router, PendingRequest(self.home, message.reply, route, None, importer)
            )
        last = route.response == ResponseType.SINGLETON or not message.size
        if last:
            # before it is delivered, since the requester can send the next request at once
            pop_pending(self.home, message.subject)
        answer = message.through_import(pending.reply, reply, route.export)
        answer.answer = True
        delivered = match_and_deliver(router, importer, publisher, answer, payload)
        if not delivered:
            pop_pending(self.home, message.subject)
            abandon(importer, reply, "no responders")
        elif not last:
            pending.since = router.monotonic()
        return delivered

    def _forward_untraced(
        self,
        router: Router,
        publisher: Link | None,
        message: Message,
        payload: bytes,
        pending: PendingRequest,
    ) -> int:
        """Publish a traced answer. The trace ends here, since another account begins."""
        trace = router.trace
        assert trace is not None, "only traced answers get here"
        trace.imported(pending.importer.name, message.subject, pending.reply)
        if trace.only:
            return 0
        with untraced(router):
            return self.forward(router, publisher, *without_trace(message, payload))


def _may_import(route: ServiceRoute, message: Message) -> bool:
    """Whether a message did not come through that export before."""
    if len(message.via) >= MAX_HOPS:
        return False
    return route.export is None or not any(export is route.export for export in message.via)


def _own_reply(importer: Account, message: Message) -> bytes:
    """The reply subject that a message had before the imports that it came through."""
    reply = message.reply
    for _ in message.via:
        pending = importer.waiting.get(reply)
        if pending is None:
            break
        importer, reply = pending.importer, pending.reply
    return reply


def _needs_reply(message: Message, payload: bytes, own: bytes) -> bool:
    """Whether this is a part of a fast batch, or a pull request: see ``with_reply``."""
    return (
        own.endswith(b".$FI")
        or message.subject.startswith(b"$JS.API.CONSUMER.MSG.NEXT.")
        or (
            message.subject.startswith(_ACK_PREFIX)
            and payload.startswith(b"+NXT", message.header_size)
        )
    )


def _add_requester_info(
    publisher: Link, message: Message, payload: bytes, service: str, own: bytes, marks: bool
) -> tuple[Message, bytes]:
    """Add the header about the requester; ``service``: the account that forwards, or ``""``.

    :param own: the requester's reply subject.
    :param marks: whether to add the header of ``with_mark``, too.
    """
    info = publisher.request_info(message.share, message.located, service)
    if not info:
        return message, payload
    if own and _needs_reply(message, payload, own):
        info = with_reply(info, own)
    cut = message.header_size
    headers, body = with_requester_info(payload[:cut], info), payload[cut:]
    if marks:
        headers = with_mark(headers)
    changed = Message.of(message.subject, message.reply, headers, body)
    changed.copy_path_of(message)
    return changed, headers + body


def _remember_request(router: Router, pending: PendingRequest, mark: bytes = b"") -> bytes:
    """Store a request, and subscribe to answers if it is the first; return the reply subject.

    :param mark: the end of the subject, which shows the responder's server that the request is
        measured.
    """
    exporter = pending.exporter
    if not exporter.reply_prefix:
        exporter.reply_prefix = b"_R_.%b." % router.random.word(_ACCOUNT_DIGITS)
        subject = exporter.reply_prefix + b">"
        exporter.inbox = AnswerInbox(exporter, subject, b"", router.next_serial())
        exporter.insert(exporter.inbox)
    reply = exporter.reply_prefix + router.random.word(_TOKEN_DIGITS) + mark
    pending.since = router.monotonic()
    add_pending(pending, reply)
    return reply


# --- measurements -----------------------------------------------------------------------


def _measure_request(
    route: ServiceRoute, publisher: Link | None, message: Message, payload: bytes
) -> Any:
    if route.observer is None:
        return None
    try:
        return route.observer.requested(publisher, message.reply, payload[: message.header_size])
    except Exception:  # noqa: BLE001 (a measurement is not worth a request)
        _log.failure("Measuring the service on {subject!r} failed", subject=route.subject)
        return None


def _measure_answer(pending: PendingRequest, publisher: Link | None, service_reply: bytes) -> None:
    token, pending.token = pending.token, None
    if token is not None and pending.route.observer is not None:
        try:
            pending.route.observer.answered(token, publisher, service_reply)
        except Exception:  # noqa: BLE001 (the answer is worth more)
            _log.failure("Measuring the answer on {reply!r} failed", reply=pending.reply)
