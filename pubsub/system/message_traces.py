"""Reports about single messages: who received them, on which way, and who did not.

A publisher requests a report with the header ``Nats-Trace-Dest``, which names a subject for it.
Each server that gets the message publishes one report there, in the account of the publisher.
``nats trace`` shows them. Without this header, the sampled flag of ``traceparent`` requests reports
to the subject in ``msg_trace`` of the account. (nats-server: ``msgtrace.go``.)
"""

from __future__ import annotations

import random
from collections.abc import Callable
from typing import TYPE_CHECKING, Any

from twisted.logger import Logger
from zope.interface import implementer

from pubsub.errors import MaximumPayloadViolation
from pubsub.interfaces import ILink, IMessageTrace, IMessageTracer, PeerKind
from pubsub.router.subjects import is_publishable
from pubsub.router.trace_refusals import is_reserved_destination
from pubsub.steps import complete, gzipped
from pubsub.system.report_forwarding import ReportForwarder
from pubsub.system.requests import accepted_encoding
from pubsub.wire.gojson import go_json
from pubsub.wire.gotime import rfc3339
from pubsub.wire.headers import build_headers
from pubsub.wire.traces import (
    DEST,
    HOP,
    ORIGIN_ACCOUNT,
    UNSUPPORTED,
    UNSUPPORTED_ONLY,
    disable_trace,
    is_trace_only,
    requested_trace,
    set_header,
    with_hop,
)

if TYPE_CHECKING:
    from pubsub.errors import ClientFault
    from pubsub.system.bus import SystemBus
    from pubsub.values.accounts import AccountOptions

__all__ = ["MessageTrace", "MessageTracer"]

#: nats-server's numbers of the kinds of connections
_KINDS = {PeerKind.CLIENT: 0, PeerKind.ROUTE: 1, PeerKind.GATEWAY: 2, PeerKind.LEAF: 4}
#: The maximum number of deliveries in a report: a message can have a million.
MOST_DELIVERIES = 1000


@implementer(IMessageTracer)
class MessageTracer:
    """Creates traces.

    :param bus: publishes the reports; ``None`` without a system account, as there are no reports.
    :param find: returns an account by its name.
    :param chance: returns a random number from 0 to 1.
    """

    def __init__(
        self,
        bus: SystemBus | None,
        find: Callable[[str], AccountOptions | None] = lambda name: None,
        chance: Callable[[], float] = random.random,
    ) -> None:
        self._bus = bus
        self._forwarder = ReportForwarder(bus) if bus is not None else None
        self._find = find
        self._chance = chance

    def begin(
        self, link: ILink, name: str, account: str, subject: bytes, headers: bytes, size: int
    ) -> MessageTrace | bytes | None:
        """Return the trace of a message; see :meth:`IMessageTracer.begin
        <pubsub.interfaces.IMessageTracer.begin>`."""
        fields = requested_trace(headers)
        if fields is None:
            return None
        only = DEST in fields and is_trace_only(fields)
        if ORIGIN_ACCOUNT in fields and not only:
            return disable_trace(headers)
        if DEST in fields:
            destination = fields[DEST][0].encode()
        else:
            options = self._find(account)
            if options is None or options.trace is None:
                return None
            first = link.kind == PeerKind.CLIENT
            if first and self._chance() * 100 >= options.trace.sampling:
                return disable_trace(headers)
            destination = options.trace.destination.encode("utf-8", "surrogateescape")
        if not is_publishable(destination) or ORIGIN_ACCOUNT in fields:
            # A message that should only be traced must not be delivered.
            return MessageTrace(self._bus, account, b"", True, {}, "") if only else None
        hop = "" if link.kind == PeerKind.CLIENT else fields.get(HOP, [""])[0]
        event = {"request": {"header": dict(sorted(fields.items())), "msgsize": size}}
        if is_reserved_destination(destination):
            # Our routers refuse the message; with that of a plugin, there is no report.
            trace = MessageTrace(None, account, destination, only, event, hop)
        else:
            trace = MessageTrace(
                self._bus, account, destination, only, event, hop, forwarder=self._forwarder
            )
        trace.encode_as(accepted_encoding(headers))
        trace.add(
            "in",
            kind=_KINDS[link.kind],
            cid=link.cid,
            **({"name": name} if name else {}),
            acc=account,
            subj=_text(subject),
        )
        return trace


@implementer(IMessageTrace)
class MessageTrace:
    """The report about one message.

    :param account: of the publisher.
    :param request: the beginning of the report.
    :param hop: the place of this server in the path of the message, ``""`` for the first server.
    :param forwarder: receives the reports of other servers in the accounts of imported services.
    """

    _log = Logger()

    def __init__(
        self,
        bus: SystemBus | None,
        account: str,
        destination: bytes,
        only: bool,
        request: dict[str, Any],
        hop: str,
        *,
        forwarder: ReportForwarder | None = None,
    ) -> None:
        self.destination = destination
        self.only = only
        self._bus = bus
        self._account = account
        self._request = request
        self._hop = hop
        self._forwarder = forwarder
        self._hops = 0
        #: the hop that is being sent
        self._next = ""
        self._events: list[dict[str, Any]] = []
        self._deliveries = 0
        self._held = 1
        self._encoding = b""

    def encode_as(self, encoding: bytes) -> None:
        """Use the encoding that the publisher accepts, ``b""`` for none."""
        self._encoding = encoding

    def add(self, event: str, /, **fields: object) -> None:
        """Add an event, such as ``eg`` for a delivery."""
        now = self._bus.now() if self._bus is not None else 0.0
        self._events.append({"type": event, "ts": rfc3339(now), **fields})

    def refused(self, fault: ClientFault) -> None:
        """The message was not published."""
        is_large = isinstance(fault, MaximumPayloadViolation)
        self._events[0].setdefault("error", "maximum payload exceeded" if is_large else fault.wire)

    def mapped(self, subject: bytes) -> None:
        """The account has mapped the message to another subject."""
        self.add("sm", to=_text(subject))

    def exported(self, account: str, subject: bytes) -> None:
        """An account that imports the stream gets the message."""
        self.add("se", acc=account, to=_text(subject))

    def imported(self, account: str, subject: bytes, new: bytes) -> None:
        """The message is a request to a service of another account."""
        self.add("si", acc=account, **{"from": _text(subject)}, to=_text(new))

    def continue_in(self, account: str, headers: bytes) -> bytes:
        """Let other servers send their reports to this one, since they publish them in ``account``
        and not in that of the publisher."""
        if self._forwarder is None:
            return headers
        subject = self._forwarder.subject(account, self._account, self.destination)
        return set_header(headers, DEST, subject.decode("ascii"))

    def delivered(
        self, link: ILink, name: str, subscription: bytes, queue: bytes, reason: str
    ) -> None:
        """The message was delivered, or not, for a reason."""
        hop, self._next = self._next, ""
        kind = _KINDS.get(link.kind)
        self._deliveries += 1
        # the server itself is no subscriber
        if kind is None or self._deliveries > MOST_DELIVERIES:
            return
        if hop and not reason and not link.peer.tracing:
            reason = UNSUPPORTED
        shared = link.kind in (PeerKind.ROUTE, PeerKind.GATEWAY)
        account = "" if shared or link.account == self._account else link.account
        fields = {
            "name": name,
            "hop": hop,
            "acc": account,
            "sub": _text(subscription),
            "queue": _text(queue),
            "error": reason,
        }
        given = {key: value for key, value in fields.items() if value}
        self.add("eg", kind=kind, cid=link.cid, **given)

    def stored(self, stream: str, subject: bytes, interest: bool, reason: str) -> None:
        """A stream has processed the message."""
        self.add(
            "js",
            stream=stream,
            **({"subject": _text(subject)} if subject else {}),
            **({} if interest else {"nointerest": True}),
            **({"error": reason} if reason else {}),
        )

    def next_hop(self, link: ILink, name: str, headers: bytes) -> bytes | None:
        """Return the headers for another server; ``None`` if it would deliver the message."""
        self._hops += 1
        self._next = f"{self._hop}.{self._hops}" if self._hop else str(self._hops)
        if self.only and not link.peer.tracing:
            self.delivered(link, name, b"", b"", UNSUPPORTED_ONLY)
            return None
        return with_hop(headers, self._next)

    def hold(self) -> None:
        """Wait for one more :meth:`finish`."""
        self._held += 1

    def finish(self) -> None:
        """Send the report, if nothing else is to come."""
        self._held -= 1
        if self._held or self._bus is None or not self.destination:
            return
        hops = {"hops": self._hops} if self._hops else {}
        report = {**self._request, **hops, "events": self._events}
        headers = b""
        try:
            text = go_json({"server": self._bus.stamp(), **report})
            if self._encoding:
                headers = build_headers([(b"Content-Encoding", self._encoding)])
            if self._encoding == b"gzip":
                text = b"".join(complete(gzipped([text])))
            self._bus.publish_text(self.destination, text, self._account, headers)
        except Exception:  # noqa: BLE001  the message was delivered already
            self._log.failure("Publishing a message trace failed")


def _text(subject: bytes) -> str:
    return subject.decode("utf-8", "replace")
