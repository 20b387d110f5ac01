"""The MQTT clients of one account in this process."""

from __future__ import annotations

import os
import re
from itertools import chain
from typing import TYPE_CHECKING

from pubsub.mqtt import names
from pubsub.mqtt.clients.copies import PendingCopies
from pubsub.mqtt.clients.replacements import Replacements
from pubsub.mqtt.clients.retained import RetainedProbe
from pubsub.mqtt.clients.statistics import Statistics
from pubsub.mqtt.clients.store_channel import StoreChannel
from pubsub.mqtt.clients.takeovers import Takeovers
from pubsub.mqtt.publisher import Publisher, StreamSubjects
from pubsub.mqtt.takeover_rights import may_take_over
from pubsub.transport.admission import is_overtaken
from pubsub.wire.mqtt.headers import correlation_line, parse_reply, with_lines
from pubsub.wire.mqtt.reasons import MqttFault, Reason
from pubsub.wire.mqtt.topics import to_subject

if TYPE_CHECKING:
    from pubsub.client.context import ClientContext
    from pubsub.interfaces import InternalMessage
    from pubsub.mqtt.channel import Operation
    from pubsub.mqtt.clients.protocol import MqttProtocol
    from pubsub.mqtt.clients.session import ClientSession
    from pubsub.router.mqtt_interfaces import ITickets

__all__ = ["MqttAccount"]

#: The acknowledgement or refusal of a stream that records a request. It may be in another account
#: or domain, or on a nats-server, so only the form tells it from the answer of a service.
_FROM_STREAM = re.compile(
    rb'\{(?:"error":\{"code":.{1,1024}\},)?"stream":"[^"]+",(?:"domain":"[^"]+",)? ?"seq":\d+'
    rb'(?:,"(?:domain|duplicate|val|batch|count)":[^,]+){0,5}\}'
)


class MqttAccount:
    """Connects the clients of an account with its session store.

    :ivar idle: the seconds since it had a client.
    """

    def __init__(self, context: ClientContext, name: str, started: float) -> None:
        self._context = context
        self._name = name
        self.idle = 0
        self.sessions: dict[int, ClientSession] = {}
        self.statistics = Statistics(context, self.sessions, started)
        self.probe = RetainedProbe(context.clock)
        self._by_client_id: dict[bytes, ClientSession] = {}
        self.takeovers = Takeovers(context.deadlines, self._by_client_id)
        self._by_inbox: dict[bytes, ClientSession] = {}
        self._inboxes = b""
        self._is_in_use = False
        #: the streams that a new channel names before its ``welcome``
        self._named = StreamSubjects()
        router = context.router
        self.publisher = Publisher(
            router,
            context.accounts,
            name,
            context.clock,
            context.faults,
            lambda: context.options.max_payload,
        )
        self.replacements = Replacements(router, name, context.clock)
        self.tickets: ITickets = router.mqtt_tickets(name, self.publisher.prefix + b".t")
        self.tickets.sessions, self.tickets.retained = names.MESSAGES, names.RETAINED
        # until the streams are known, any message may be for one
        self.tickets.set_streams(lambda subject: True)
        self.channel = StoreChannel(context, self.publisher, self._received, self._lost)
        self._copies = PendingCopies(context, self.tickets, self.publisher, self.channel)
        #: whether the log says that the store makes no reservations
        self.lacks_reservations = False
        #: whether it says that the store ignores ``max_sessions_per_user``
        self.lacks_bounds = False
        self.channel.open()

    def has_successor(self, client: MqttProtocol) -> bool:
        """Whether a later connection with the id of a client has overtaken it at the port."""
        other = self._by_client_id.get(client.session_id)
        return other is not None and is_overtaken(client.transport, other.client.transport)

    def may_replace(self, session: ClientSession) -> bool:
        """Whether a client may close the one that has its id in this process, if there is one."""
        other = self._by_client_id.get(session.client_id)
        return other is None or may_take_over(
            session.rights, other.client.identity.user, chain(other.filters, other.withheld)
        )

    def add(self, session: ClientSession) -> None:
        """Add a client, and close the one that has had its id."""
        if (earlier := self._by_client_id.get(session.client_id)) is not None:
            earlier.expel(Reason.SESSION_TAKEN_OVER)
        self.sessions[session.cid] = self._by_client_id[session.client_id] = session
        self.idle = 0

    def remove(self, session: ClientSession) -> None:
        """Remove a client that was closed."""
        del self.sessions[session.cid], self._by_client_id[session.client_id]
        self._by_inbox.pop(session.inbox, None)
        self.statistics.remove(session)
        self.takeovers.finished(session)

    def tick(self) -> None:
        """Do the work of each second."""
        self.idle = 0 if self.sessions else self.idle + 1
        self._copies.tick()
        self.channel.tick()
        self.statistics.tick()

    def close(self) -> None:
        """Stop, after the last client was closed."""
        self.probe.close()
        self.replacements.close()
        self.channel.close()
        self.tickets.close()
        self.publisher.close()

    # the channel

    def _received(self, operation: Operation) -> None:
        name, cid, *arguments = operation
        if name in ("deliver", "synced", "reserved", "attached", "contested", "ended"):
            if cid in self.sessions:
                getattr(self.sessions[cid], name)(*arguments)
        elif name == "stream":
            self._named.update(*arguments)
            if self.channel.is_open:
                self._use_streams()
        elif name == "confirm":
            self.channel.send(("informed", cid))
        elif name == "pong":
            self._copies.store_answered()
        elif name == "in_use":
            self._is_in_use = True
            self.update_copies()
        elif name == "welcome":
            self.tickets.domain = self.channel.domain.encode()
            self._use_streams()
            self.update_copies()
            self._copies.store_found()
            self._context.deadlines.spread(lambda each: each.attach(), [*self.sessions.values()])

    def _use_streams(self) -> None:
        self.publisher.streams = streams = self._named
        self.tickets.set_streams(streams.listens if streams.by_stream else None)

    def update_copies(self) -> None:
        """Send the store no copies while it is certain that no session can need one."""
        options, account = self._context.options, self._context.accounts.find(self._name)
        has_others = options.has_links or options.workers != 1 or (account and account.exports)
        is_needed = self._is_in_use or has_others or not self.channel.is_open
        self.tickets.sessions = names.MESSAGES if is_needed else b""

    def _lost(self, was_open: bool) -> None:
        self._named, self._is_in_use = StreamSubjects(), False
        self.update_copies()
        if was_open:
            self._copies.store_lost()
        if was_open or self.channel.is_refused:
            self._context.deadlines.spread(lambda each: each.check(), [*self.sessions.values()])

    # requests to NATS services

    def create_inbox(self, session: ClientSession) -> bytes:
        """Return the start of the reply subjects of a client, which no other client can guess."""
        if not self._inboxes:
            self._inboxes = b"_INBOX." + os.urandom(6).hex().encode()
            self.publisher.subscribe(self._inboxes + b".*.*", self._answered)
        inbox = b"%b.%b" % (self._inboxes, os.urandom(8).hex().encode())
        self._by_inbox[inbox] = session
        return inbox

    def _answered(self, message: InternalMessage) -> None:
        """Send the answer of a service to the Response Topic, with the Correlation Data."""
        inbox, _, token = message.subject.rpartition(b".")
        session, reply = self._by_inbox.get(inbox), parse_reply(token)
        if session is None or reply is None or _FROM_STREAM.fullmatch(message.payload):
            return
        try:
            subject, headers = to_subject(reply[0]), message.headers
        except MqttFault:
            return
        if reply[1] is not None:
            headers = with_lines(headers, correlation_line(reply[1]))
        if (grant := session.mqtt.granted(subject)) is not None:
            session.mqtt.send(subject, headers, message.payload, 0, grant.identifiers)
