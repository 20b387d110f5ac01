"""Finds the streams that reject messages at a limit, since retained copies have to wait for those.

The session store names only the subjects of streams. So a server asks for the configuration of a
stream when the first retained message for it arrives, and again after each change.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from pubsub.jetstream.responses import ApiCallFailed, read_response
from pubsub.jetstream.streams.config import NEW
from pubsub.jetstream.streams.quota_rule import MAX_KEYS
from pubsub.mqtt.clients.streams import api_of
from pubsub.router.mqtt_interfaces import IQuotaTickets, ITickets

if TYPE_CHECKING:
    from pubsub.client.context import ClientContext
    from pubsub.interfaces import InternalMessage
    from pubsub.mqtt.publisher import Publisher

__all__ = ["LimitedStreams"]

_UPDATED = b"$JS.EVENT.ADVISORY.STREAM.UPDATED.*"
#: Seconds until a request that has failed is repeated: it must not add to an overload.
_RETRY = 5.0


class LimitedStreams:
    """The streams of one account. Until it is known, a stream counts as one with a limit."""

    def __init__(self, context: ClientContext, tickets: ITickets, publisher: Publisher) -> None:
        self._context, self._publisher = context, publisher
        self._tickets = tickets if IQuotaTickets.providedBy(tickets) else None
        #: by stream, the answer, or a mark of the request that will bring it
        self._known: dict[str, object] = {}
        self._is_subscribed = False
        self._renew()

    def forget(self, name: str | None = None) -> None:
        """A stream has changed; without a name, any of them may have."""
        if name is None:
            self._known.clear()
        else:
            self._known.pop(name, None)
        self._renew()

    def _renew(self) -> None:
        if self._tickets is not None and not self._publisher.link.closed:
            self._tickets.set_limited(self._is_limited)

    def _is_limited(self, subject: bytes) -> bool:
        for name in self._publisher.streams.names(subject):
            if name not in self._known:
                self._known[name] = mark = object()
                # The router is the caller, and is in the middle of a message.
                self._context.deadlines.add(0.0, self._ask, (name, mark))
            if self._known[name]:
                return True
        return False

    def _ask(self, entry: tuple[str, object]) -> None:
        publisher, options = self._publisher, self._context.options
        if publisher.link.closed:
            return
        if not self._is_subscribed:
            self._is_subscribed = True
            publisher.subscribe(_UPDATED, self._updated)
        subject = f"{api_of(publisher, options)}.STREAM.INFO.{entry[0]}".encode()
        answer = publisher.call(subject, b"", options.mqtt.js_api_timeout)
        answer.addCallback(self._answered, *entry)

    def _answered(self, answer: bytes, name: str, mark: object) -> None:
        if self._known.get(name) is not mark or self._publisher.link.closed:
            return
        try:
            config = read_response(answer, "config")["config"]
            rejects = config["discard"] == NEW or MAX_KEYS in config.get("metadata", ())
        except (ApiCallFailed, ValueError, LookupError, TypeError):
            self._context.deadlines.add(_RETRY, self.forget, name)
            return
        self._known[name] = rejects
        self._renew()

    def _updated(self, advisory: InternalMessage) -> None:
        name = advisory.subject.rpartition(b".")[2].decode(errors="replace")
        if name in self._known:
            self.forget(name)
