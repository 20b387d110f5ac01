"""The session of a connected client, as its own server has it.

A persistent session outlives its channel. The operations for which the client waits are sent again
on the next one, which changes nothing if they were committed. The new store may lack the latest
packet ids with QoS 1, so it starts to send only when the client has acknowledged all it has.

In a cluster, a clean session with a shared subscription outlives its channel, too. Its window may
never be empty, as other messages share it, so it tells the new store which tokens are in use.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from functools import partial
from math import ceil
from typing import TYPE_CHECKING, Any

from twisted.logger import LogLevel

from pubsub.errors import ClosedState
from pubsub.mqtt.channel import PATIENCE, RIGHTS, WILL_WAIT, Attach
from pubsub.mqtt.clients import connect, subscriptions
from pubsub.mqtt.clients.deliveries import Deliveries
from pubsub.mqtt.encoding import pack_ids, unpack_ids
from pubsub.mqtt.hidden import HIDDEN_SUBJECTS
from pubsub.mqtt.publisher import EVERYWHERE
from pubsub.mqtt.takeover_rights import takeover_rights
from pubsub.transport.admission import SESSION_PLACES, free_place, take_place
from pubsub.transport.tcp import peer_state
from pubsub.wire.mqtt.reasons import Reason

if TYPE_CHECKING:
    from pubsub.connection.deadlines import Deadline
    from pubsub.mqtt.channel import Operation, WillMessage
    from pubsub.mqtt.clients.account import MqttAccount
    from pubsub.mqtt.clients.protocol import MqttProtocol
    from pubsub.mqtt.clients.replacements import RetainedWatch
    from pubsub.wire.mqtt.packets import Connect
    from pubsub.wire.mqtt.topics import Filter

__all__ = ["ClientSession"]

#: The bytes that the store sends without an acknowledgement: enough for 300 Mbit/s over a round
#: trip of 100 ms. A backlog of large messages must not make its client a slow consumer.
_WINDOW_BYTES = 4 * 1024 * 1024
#: A ``sync`` follows each of these operations.
_CONFIRMED = frozenset(
    {"subscribe", "unsubscribe", "reading", "page", "received", "reserve", "released", "sync"}
)
#: Two connections that begin within so many seconds have no order: the kernel's clock is coarse.
_SIMULTANEOUS = 0.02
#: Clean starts that are kept for the next channel: some megabytes.
_DISCARDS = 10_000
#: On a single server, the store gets all connections in their order.
_ANY_EPOCH = 1 << 62
_NONE: frozenset[Filter] = frozenset()


class ClientSession:
    """Attaches a client to its session in the store.

    :ivar name: that of a persistent session; ``b""`` for a clean one.
    :ivar filters: the options and the subscription id of each filter; a new tuple for each
        SUBSCRIBE.
    :ivar deliveries: ``None`` unless the client receives from the store.
    :ivar watch: ``None`` unless retained messages are under way.
    :ivar withheld: the stored filters that this user may not have. They stay for one who may.
    """

    __slots__ = (
        "_arrived",
        "_asked",
        "_channel",
        "_deadline",
        "_epoch",
        "_is_clean",
        "_is_start_withheld",
        "_is_will_held",
        "_syncs",
        "_unconfirmed",
        "account",
        "cid",
        "client",
        "client_id",
        "deliveries",
        "expiry",
        "filter_bytes",
        "filters",
        "has_identifiers",
        "inbox",
        "is_bridge",
        "is_closed",
        "mqtt",
        "name",
        "watch",
        "will",
        "window",
        "withheld",
    )

    def __init__(
        self, client: MqttProtocol, account: MqttAccount, request: Connect, will: WillMessage | None
    ) -> None:
        options = client.context.options.mqtt
        self.client, self.mqtt, self.cid = client, client.mqtt, client.cid
        self.account = account
        self.client_id = client.session_id
        self.will, self.is_bridge = will, request.is_bridge
        self.expiry = connect.limited_expiry(connect.requested_expiry(request), options)
        self.name = self.inbox = b""
        self.filters: dict[Filter, tuple[int, int]] = {}
        self.filter_bytes = 0
        self.deliveries: Deliveries | None = None
        self.watch: RetainedWatch | None = None
        self.withheld: frozenset[Filter] = _NONE
        self.is_closed = self.has_identifiers = self._is_start_withheld = False
        self._is_clean = request.clean or not request.client_id
        #: 0 until a store has given it the session
        self._epoch = 0
        #: when CONNECT has arrived, and when the last ``attach`` was sent, on the reactor's clock
        self._arrived = self._asked = client.context.clock.seconds()
        #: whether the store may have the will, if that has no delay
        self._is_will_held = False
        self.window = connect.window_of(request, options)
        #: the number of the channel on which it has sent ``attach``
        self._channel = 0
        self._deadline: Deadline | None = None
        self._syncs: list[Callable[[], object]] = []
        #: the operations that the next channel has to get
        self._unconfirmed: list[Operation] = []

    @property
    def is_attached(self) -> bool:
        """Whether the store will process its operations."""
        channel = self.account.channel
        return channel.is_open and channel.number == self._channel and not self.is_closed

    @property
    def is_stored(self) -> bool:
        """Whether the next store should know the session."""
        is_member = self.deliveries is not None and self.account.channel.keeps_members
        return bool(self.name or (is_member and self._epoch))

    @property
    def window_bytes(self) -> int:
        """The bytes that the store sends without an acknowledgement."""
        return min(_WINDOW_BYTES, self.client.context.options.max_pending // 4)

    @property
    def rights(self) -> list[str]:
        """Those of its user for taking the session of another."""
        return takeover_rights(self.client.identity.user, self.client.permissions())

    def send(self, name: str, *arguments: object) -> None:
        """Send an operation to the store."""
        operation, is_attached = (name, self.cid, *arguments), self.is_attached
        if name in _CONFIRMED or (name == "acknowledged" and not is_attached):
            self._unconfirmed.append(operation)
        if is_attached and (name != "reserve" or self.account.channel.knows_reserve):
            self.account.channel.send(operation)

    def sync(self, then: Callable[[], object]) -> None:
        """Call a function when the operations so far are committed. If they may not be, the
        connection is closed instead."""
        self._syncs.append(then)
        self.send("sync")

    def use_store(self) -> None:
        """Receive from the store from now on."""
        if self.deliveries is None:
            self.deliveries = Deliveries(self)
            self._start()
        elif self._is_start_withheld:
            self._start()

    def _start(self) -> None:
        """Let the store send, unless an earlier one's messages are still unacknowledged, or the
        user may have none."""
        if self._deadline is None or (self.is_attached and self.mqtt.room == self.window):
            self.client.context.deadlines.cancel(self._deadline)
            self._deadline = None
            self._is_start_withheld = bool(self.withheld) and not self.filters
            if self._is_start_withheld:
                return
            # it would take the messages of these groups from their other members
            if shared := [each for each in self.withheld if each.queue]:
                self.withheld = self.withheld.difference(shared)
                self.send("unsubscribe", shared)
            self.send_denied()
            self.send("start")

    def send_denied(self, *, has_changed: bool = False) -> None:
        """Tell the store which messages of shared subscriptions it has to give to others."""
        permissions = self.client.permissions()
        denied = permissions.subscribe_deny if permissions is not None else ()
        if self.client.restriction is not None:
            denied += HIDDEN_SUBJECTS
        is_needed = (denied or has_changed) and any(each.queue for each in self.filters)
        if is_needed and self.account.channel.knows_denied:
            self.send("denied", denied)

    # attaching

    def begin(self) -> None:
        """Request the session for an authenticated client."""
        context, channel = self.client.context, self.account.channel
        self.account.add(self)
        follows_will = channel.follow_will(self.client_id, self._after_will)
        can_do_without = self._is_clean and not self.expiry
        is_alone = not (follows_will or self._has_others or self.will)
        if can_do_without and is_alone and channel.is_unknown(self.client_id):
            # each later connection with this id comes to this server, which closes this one
            channel.unattached[self.client_id] = self
            self.client.accept(self, is_present=False)
            self.go_on()
            return
        seconds = channel.patience if can_do_without else context.options.mqtt.js_api_timeout
        self._deadline = context.deadlines.add(seconds, ClientSession._stop_waiting, self)
        if channel.is_open:
            take_place(self.client.transport, places=SESSION_PLACES)
        if follows_will:
            context.deadlines.add(WILL_WAIT, ClientSession._after_will, self)
        elif channel.is_open:
            self._channel = channel.number
            self._ask()
        else:
            self.check()

    def _after_will(self) -> None:
        if not self._channel:
            self.attach()

    def attach(self) -> None:
        """Send ``attach``, once on each channel."""
        self.check()
        channel = self.account.channel
        if self.is_closed or self.is_attached or not channel.is_open:
            return
        channel.unattached.pop(self.client_id, None)
        self._channel = channel.number
        self._ask()
        unconfirmed, self._unconfirmed = self._unconfirmed, []
        for name, _, *arguments in unconfirmed:
            self.send(name, *arguments)

    def _ask(self, replaces: int = 0) -> None:
        client, options, will = self.client, self.client.context.options, self.will
        self._asked = client.context.clock.seconds()
        request = Attach(
            self.client_id,
            client.identity.user,
            not self.name if client.is_accepted else self._is_clean,
            self.expiry,
            self.window,
            self.window_bytes,
            options.mqtt.max_queued,
            options.mqtt.max_sessions,
            max(int((self._asked - self._arrived) * 1000), 0),
            client.is_accepted,
            self._epoch,
            replaces,
            options.has_links,
            self._has_others,
        )
        self._is_will_held |= will is not None and not will.delay
        wills = [will] if will else []
        if not self._epoch and self.is_attached and (rights := self.rights):
            self.account.channel.send((*RIGHTS, rights))
        if most := self._most_sessions():
            self.send("attach_bounded", request, wills, most)
        else:
            self.send("attach", request, wills)

    def _most_sessions(self) -> int:
        """The limit that the store has to apply to the sessions of this user; 0 for none."""
        client, account = self.client, self.account
        most: int = client.context.options.mqtt.max_sessions_per_user
        if not (most and self.expiry) or client.restriction is None:
            return 0
        if not account.channel.bounds_users and not account.lacks_bounds:
            account.lacks_bounds = True
            text = "Until all servers are upgraded, max_sessions_per_user has no effect"
            client.log(LogLevel.warn, text)
        return most if account.channel.bounds_users else 0

    @property
    def _has_others(self) -> bool:
        options = self.client.context.options
        return options.has_links or options.workers != 1

    def _look_at_socket(self) -> bool:
        """Learn for how long CONNECT has waited there; return whether the client has closed."""
        silence, has_closed = peer_state(self.client.transport)
        self._arrived = min(self._arrived, self.client.context.clock.seconds() - silence)
        return has_closed

    def check(self) -> None:
        """Wait for the next channel if this one has ended, or close a client that cannot."""
        if self.is_closed or self.is_attached:
            return
        if self.is_stored and self.deliveries is not None:
            self.deliveries.interrupt()
            if self._deadline is None:
                context = self.client.context
                seconds = PATIENCE * context.options.mqtt.js_api_timeout
                self._deadline = context.deadlines.add(seconds, ClientSession._give_up, self)
        elif self.name or self.deliveries is not None:
            # it was still resuming; or its groups may have ended, since no record has them
            self._give_up()
        elif self.account.channel.is_refused and not self.client.is_accepted:
            self._refuse()

    def _give_up(self) -> None:
        self.client.close(ClosedState.SESSION_UNAVAILABLE, Reason.SERVER_BUSY)

    def _stop_waiting(self) -> None:
        self._deadline = None
        free_place(self.client.transport)
        if self._is_clean and not self.expiry:
            self._look_at_socket()
            self.client.accept(self, is_present=False)
            self.go_on()
        elif self.is_attached and (seconds := self.account.channel.extension) > 0:
            deadlines = self.client.context.deadlines
            self._deadline = deadlines.add(ceil(seconds), ClientSession._stop_waiting, self)
        else:
            self._refuse()

    def _refuse(self) -> None:
        problem = self.account.channel.problem or "its store has not answered in time"
        self.client.log(LogLevel.error, f"The session is unavailable: {problem}")
        self.client.close(ClosedState.SESSION_UNAVAILABLE, Reason.SERVER_UNAVAILABLE)

    def go_on(self) -> None:
        """Process the client's next packets."""
        self.client.resume_input(self.client.WAITING)

    # the operations of the store

    def contested(self, epoch: int, age: int, is_persistent: bool) -> None:
        """Replace another connection, or its session, unless that may be the later one.

        :param age: the least milliseconds since that has begun.
        """
        client = self.client
        # after CONNACK, the socket does not show whether the client has been there to read it
        may_be_gone = client.is_accepted or self._look_at_socket()
        is_certain = epoch <= self.account.channel.committed_before(self._arrived - _SIMULTANEOUS)
        may_judge = not (is_persistent and may_be_gone)
        # the store has measured the age at some time between the question and now
        limit = self._arrived + age / 1000
        if self.deliveries is not None:
            # the store has ignored the operations since ``attach``
            self.ended(Reason.SERVER_BUSY)
        elif is_certain or (may_judge and client.context.clock.seconds() <= limit + _SIMULTANEOUS):
            self._ask(epoch)
        elif may_judge and self._asked <= limit and not client.is_accepted:
            self._ask()
        elif client.is_accepted and not is_persistent:
            self.ended(Reason.SESSION_TAKEN_OVER)
        else:
            client.log(LogLevel.warn, "CONNECT is late: its client id may have been used since")
            self.ended(Reason.SERVER_BUSY)

    def attached(
        self,
        is_present: bool,
        name: bytes,
        filters: Sequence[Any],
        held: bytes,
        number: int,
        epoch: int,
        readings: Sequence[Any],
    ) -> None:
        """The client has its session."""
        client, self._epoch, self._asked = self.client, epoch, 0.0
        if client.is_accepted:
            if name != self.name:
                self._give_up()
            elif name and self._deadline is not None:
                self._start()
            elif self._deadline is not None:
                self._rejoin(is_present)
            return
        client.context.deadlines.cancel(self._deadline)
        self._deadline, self.name = None, name
        free_place(client.transport, is_let_in=True)
        client.accept(self, is_present=is_present)
        if is_present and not self.is_closed:
            self.mqtt.restore(unpack_ids(held), number)
            subscriptions.resume(self, filters, readings)
            return
        if name:
            self.use_store()
        self.go_on()

    def _rejoin(self, is_present: bool) -> None:
        """Go on with the shared subscriptions of a clean session, if the store has kept them."""
        if not is_present or self.deliveries is None:
            self._give_up()
            return
        self.client.context.deadlines.cancel(self._deadline)
        self._deadline = None
        self.send_denied()
        self.send("rejoin", pack_ids(self.deliveries.tokens or ()))

    def ended(self, reason: int) -> None:
        """The store has refused the session, or has taken it away."""
        will = self.will
        if will and self._is_will_held and self._epoch and self.client.may_publish(will.subject):
            # only the store knows whether it has published the will already
            self.will, self._is_will_held = None, False
            self.account.channel.note("settle_will", self.cid, EVERYWHERE)
        self.expel(reason)

    def expel(self, reason: int) -> None:
        """Close the connection, which cannot have its session."""
        client, state = self.client, ClosedState.SESSION_UNAVAILABLE
        if reason == Reason.SESSION_TAKEN_OVER:
            state = ClosedState.DUPLICATE_CLIENT_ID
            client.log(LogLevel.warn, "Replaced by a new connection with the same client id")
        elif reason == Reason.ADMINISTRATIVE_ACTION:
            state = ClosedState.KICKED
        elif reason == Reason.NOT_AUTHORIZED:
            state = ClosedState.AUTHENTICATION_VIOLATION
            text = "The client id is that of another user, whose session has a filter denied to"
            client.log(LogLevel.error, f"{text} this one")
        elif reason != Reason.SERVER_BUSY:
            reason = Reason.QUOTA_EXCEEDED
            limits = "max_sessions, max_sessions_per_user or the space of JetStream"
            client.log(LogLevel.error, f"The session exceeds {limits}")
        client.close(state, reason)

    def deliver(self, run: Sequence[Any]) -> None:
        """Send messages of the store."""
        if self.deliveries is not None:
            self.deliveries.add(run)

    def synced(self) -> None:
        """The oldest :meth:`sync` has ended."""
        if self._syncs:
            del self._unconfirmed[: self._unconfirmed.index(("sync", self.cid)) + 1]
            self._syncs.pop(0)()

    # the client

    def acknowledged(self, events: list[tuple[int, int, int]]) -> None:
        """Process the acknowledgements for messages of the store."""
        if self.deliveries is not None:
            self.deliveries.acknowledged(events)
            if self.name and self._deadline is not None:
                self._start()

    def reserve(self, packet_ids: list[int]) -> None:
        """Go on when the store has committed a number for each packet id."""
        self.send("reserve", pack_ids(packet_ids))
        self.sync(partial(self._after_reserving, packet_ids[0]))

    @property
    def _reservations(self) -> dict[int, int]:
        reservations: dict[int, int] = self.mqtt.reservations
        return reservations

    def reserved(self, packet_ids: bytes, numbers: Sequence[int]) -> None:
        """The answer of the store to :meth:`reserve`."""
        self._reservations.update(zip(unpack_ids(packet_ids), numbers, strict=False))

    def _after_reserving(self, packet_id: int) -> None:
        if self._reservations.get(packet_id) == 0 and not self.account.lacks_reservations:
            self.account.lacks_reservations = True
            text = "Until all servers are upgraded, a stream may store a resent QoS 2 message twice"
            self.client.log(LogLevel.warn, text)
        self.go_on()

    def released(self, packet_ids: list[int]) -> None:
        """Answer PUBRELs when they are committed."""
        self.send("released", pack_ids(packet_ids))
        self.sync(partial(self._complete, packet_ids))

    def _complete(self, packet_ids: list[int]) -> None:
        for packet_id in packet_ids:
            self.mqtt.complete(packet_id)

    def close(self) -> None:
        """The connection has ended."""
        client, will = self.client, self.will
        if not client.is_accepted:
            free_place(client.transport)
        if will is not None and not (client.is_accepted and client.may_publish(will.subject)):
            will = None
        channel = self.account.channel
        if self.is_stored and client.context.options.has_links:
            channel.note("left", self.client_id, self._epoch, self.expiry, will is not None)
        else:
            self.send("detach", self.expiry, will is not None)
        if will is not None and not will.delay:
            channel.send_will(self.client_id, will, self.cid * self._is_will_held)
        elif self._is_will_held:
            channel.note("settle_will", self.cid, 0)
        is_known = channel.unattached.pop(self.client_id, None) or self._epoch
        if client.is_accepted and not is_known and len(channel.notes) < _DISCARDS:
            seq = channel.committed_before(self._arrived - _SIMULTANEOUS)
            seq = seq if self._has_others else _ANY_EPOCH
            channel.note("discard", self.client_id, seq, rights=self.rights)
        elif client.is_accepted and not is_known:
            client.log(LogLevel.warn, "Too many clean starts wait: an earlier session may stay")
        self.is_closed = True
        self.account.remove(self)
        client.context.deadlines.cancel(self._deadline)
        if self.deliveries is not None:
            self.deliveries.stop()
        self.deliveries = None
        if self.watch is not None:
            self.watch.close()
        self._syncs.clear()
