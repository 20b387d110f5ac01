"""Messages from an MQTT client: their copies, and the answers that wait for commits.

Theory of operation. A message can have three *keepers*: the stream that listens on its subject, the
retained messages, and the session store. Each gets it with a ticket as the reply subject, and
answers when it has committed. The PUBACK or PUBREC waits in the *ring* of the link until all have
answered, and leaves in order. A full ring pauses the input.

The session store commits the packet id of a persistent session's message with QoS 2, and from then
on a repetition is answered without being published. So the store gets such a message last, when the
other keepers have answered. The input pauses meanwhile, which keeps later messages behind it.

These messages have running numbers without gaps, by which the store knows a copy that is late or
follows a lost one. So a failure ends the connection, unless the stream has refused the message.

A stream may thus have a message whose packet id the store does not hold, and has to know its
repetition by ``Nats-Msg-Id``. The running number depends on the order in which the client resends,
and the packet id is used again. So the PUBLISH stays in the input until the store has committed a
*reservation*: a unique number for the packet id, which each later connection gets, too. It ends in
a commit before the client may use the id again, that is before PUBCOMP or a PUBREC that refuses.

A client that can get no reason code repeats a failed message on each connection. So a keeper that
refuses it *for good* counts as answered, and that is logged.

Where keepers can change their leader, a copy is kept until its answer. It waits while there is no
leader, and the next one gets it again. The message fails instead if that could do harm: a later one
of its client is stored already, or it has QoS 2 and no running number that shows a repetition.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from itertools import islice
from typing import TYPE_CHECKING, cast

from zope.interface import implementer

from pubsub.errors import ClientFault, MaximumPayloadViolation, PublishPermissionViolation
from pubsub.interfaces import ILinkHandler, IRouter, PeerKind
from pubsub.router.mqtt_faults import not_committed, not_kept, wrong_packet
from pubsub.router.mqtt_interfaces import IMqttHandler, ITickets
from pubsub.router.mqtt_keepers import (
    COPY_OVERHEAD,
    KEPT_BYTES,
    RETAINED,
    SESSIONS,
    STREAM,
    is_final,
    is_over_quota,
)
from pubsub.router.python.message import Message
from pubsub.router.python.mqtt_delivery import MqttOutput
from pubsub.router.python.permissions import Decisions
from pubsub.router.python.publish import admit, publish_admitted
from pubsub.wire.mqtt.headers import retained_headers, with_lines, with_message_id
from pubsub.wire.mqtt.packets import PUBACK, PUBCOMP, PUBLISH, PUBREC, RETAIN
from pubsub.wire.mqtt.reasons import MqttFault, Reason
from pubsub.wire.mqtt.topics import RESERVED

if TYPE_CHECKING:
    from pubsub.router.python.link import PythonLink

__all__ = ["MqttPublisher", "PythonTickets"]

#: Messages in one call of ``expire`` or ``resume``: each can close a connection.
_AT_ONCE = 64
#: What the headers of a copy add at most, besides the texts that they repeat.
_ADDED = 48
#: The answer of a stream that has certainly not stored the message.
_INVALID = b'{"error":{"code":400'


@dataclass(slots=True)
class _Answer:
    """A PUBACK, PUBREC or PUBCOMP in the ring; PUBLISH for a copy with QoS 0 that has to wait."""

    owner: MqttPublisher
    kind: int
    packet_id: int
    reason: int = Reason.SUCCESS
    #: the keepers that have not answered
    keepers: int = 0
    number: int = 0
    #: why the message was not stored
    failure: bytes = b""
    #: whether a keeper may have committed the packet id or the running number
    is_held: bool = False
    #: whether the store has ended the reservation of a refused message
    is_released: bool = False
    #: whether a stream may have the message
    is_in_stream: bool = False
    #: for the log, if it is acknowledged although a keeper has refused it
    refusal: ClientFault | None = None


def _may_repeat(answer: _Answer, keeper: int) -> bool:
    return keeper == RETAINED or answer.kind == PUBACK or answer.is_held


@implementer(ITickets)
class PythonTickets:
    """See :class:`~pubsub.router.mqtt_interfaces.ITickets`. It is the handler of a SINK link."""

    def __init__(self, router: IRouter, account: str, prefix: bytes) -> None:
        self.sessions = self.retained = self.domain = b""
        self.streams: Decisions | None = None
        self._router = router
        self._account = account
        self._prefix = prefix + b"."
        self._open: dict[int, _Answer] = {}
        self.is_patient = False
        #: subject, headers and payload by the number of the ticket; and the bytes left for more
        self._kept: dict[int, tuple[bytes, bytes, bytes]] = {}
        self._room = KEPT_BYTES
        #: by suspended keeper, the answers whose copies it gets next
        self._waiting: dict[int, deque[_Answer]] = {}
        #: the last number, now and at the previous call of :meth:`expire`
        self._last = self._old = 0
        self._link = router.attach(cast(ILinkHandler, self), PeerKind.SINK, 0, account)
        self._link.subscribe(self._prefix + b"*", b"", b"1")

    def set_streams(self, listens: Callable[[bytes], bool] | None) -> None:
        """Set the test for whether a stream stores the messages on a subject."""
        self.streams = None if listens is None else Decisions(listens)

    def ticket(self, answer: _Answer, keeper: int) -> bytes:
        """The reply subject for one of ``answer.keepers``."""
        if not answer.number:
            answer.number = self._last = self._last + 1
            self._open[answer.number] = answer
        return b"%b%d%d" % (self._prefix, answer.number, keeper)

    def copy(
        self, answer: _Answer, keeper: int, subject: bytes, headers: bytes, payload: bytes
    ) -> None:
        """Publish the copy for a keeper, or let it wait. With QoS 0, only then it has a ticket."""
        reply = b"" if answer.kind == PUBLISH else self.ticket(answer, keeper)
        prefix = self.retained if keeper == RETAINED else self.sessions
        copy = prefix + subject, headers, payload
        is_sent = prefix and keeper not in self._waiting and self._publish(reply, *copy)
        may_keep = prefix and self.is_patient and self._room > 0
        if is_sent and not reply:
            answer.keepers = 0
        elif not is_sent and not may_keep:
            self.fail(answer, b"JetStream is not available")
        elif may_keep and answer.keepers and (not is_sent or _may_repeat(answer, keeper)):
            self.ticket(answer, keeper)
            self._kept[answer.number * 10 + keeper] = copy
            self._room -= sum(map(len, copy)) + COPY_OVERHEAD
            if not is_sent:
                self._waiting.setdefault(keeper, deque()).append(answer)

    def _publish(self, reply: bytes, subject: bytes, headers: bytes, payload: bytes) -> int:
        return self._router.publish(self._account, subject, reply, headers, payload)

    def _forget(self, answer: _Answer, keeper: int) -> None:
        if copy := self._kept.pop(answer.number * 10 + keeper, None):
            self._room += sum(map(len, copy)) + COPY_OVERHEAD

    def suspend(self, keeper: int) -> None:
        """Let new copies wait."""
        self._waiting.setdefault(keeper, deque())

    def is_suspended(self, keeper: int) -> bool:
        """Whether new copies wait."""
        return keeper in self._waiting

    def rewind(self, keeper: int) -> None:
        """Let all unanswered copies wait again."""
        self._waiting[keeper] = deque(
            answer
            for answer in self._open.values()
            if keeper == RETAINED or answer is not (answer.owner._last_copy or (None,))[0]
        )

    def resume(self, keeper: int) -> bool:
        """Publish waiting copies; return whether there may be more for the next turn."""
        for _ in range(_AT_ONCE):
            if not (waiting := self._waiting.get(keeper)):
                self._waiting.pop(keeper, None)
                return False
            answer = waiting.popleft()
            if not answer.keepers & keeper:
                continue
            copy = self._kept.get(answer.number * 10 + keeper)
            if copy is None or answer.number < answer.owner._stored.get(keeper, 0):
                self.fail(answer, b"JetStream has changed its leader")
                answer.owner.keepers_answered()
            elif not self._publish(self.ticket(answer, keeper), *copy):
                waiting.appendleft(answer)
                return False
            elif not _may_repeat(answer, keeper):
                self._forget(answer, keeper)
        return True

    def peer_name(self) -> str:
        """Return ``""``: the server itself has no name in traces."""
        return ""

    def trace_message(self, trace: object, headers: bytes) -> bytes:
        """Keep the headers of a traced answer, which nothing stores."""
        return headers

    def throttle(self, on: bool) -> None:
        """Do nothing: the link has no input."""

    def batch_received(self, messages: Sequence[tuple[bytes, bytes, bytes, bytes, bytes]]) -> None:
        """Process the answers of keepers. NATS services see tickets, too, and may send others."""
        owners: dict[MqttPublisher, None] = {}
        for _, subject, _, _, payload in messages:
            digits = subject[len(self._prefix) :]
            number, keeper = divmod(int(digits) if digits.isdigit() and len(digits) < 19 else 0, 10)
            answer = self._open.get(number)
            if answer is None or keeper & (keeper - 1) or not answer.keepers & keeper:
                continue
            domain = payload.partition(b',"domain":"')[2].partition(b'"')[0]
            # the refusal of a stream names no domain
            if domain != self.domain and (keeper != STREAM or payload.startswith(b'{"stream":')):
                continue
            if payload.startswith(b'{"error":'):
                self._refuse(answer, keeper, payload)
            elif payload.startswith(b'{"stream":'):
                if not payload.endswith(b'"seq":0}'):
                    answer.owner._stored[keeper] = number
                    if keeper == SESSIONS:
                        answer.reason = Reason.SUCCESS
                self._settle(answer, keeper)
            owners[answer.owner] = None
        for owner in owners:
            owner.keepers_answered()

    def _settle(self, answer: _Answer, keeper: int) -> None:
        answer.keepers &= ~keeper
        self._forget(answer, keeper)
        if not answer.keepers:
            del self._open[answer.number]

    def _refuse(self, answer: _Answer, keeper: int, cause: bytes) -> None:
        owner, for_good = answer.owner, is_final(keeper, cause)
        has_codes = owner.settings.version == 5
        if keeper == STREAM:
            answer.is_in_stream = False
        is_first = keeper != SESSIONS and not answer.is_in_stream
        is_certain = for_good or cause.startswith(_INVALID) or is_over_quota(cause)
        if answer.is_held and has_codes and is_first and is_certain:
            # No keeper has the number. The input has paused, so it is still the last one.
            answer.is_held = False
            owner._number -= 1
        if for_good and (answer.is_held or not has_codes):
            answer.refusal = not_kept(cause)
            self._settle(answer, keeper)
        else:
            self.fail(answer, cause)

    def fail(self, answer: _Answer, cause: bytes) -> None:
        """Wait for no more keepers of a message."""
        self._open.pop(answer.number, None)
        self._forget(answer, RETAINED)
        self._forget(answer, SESSIONS)
        answer.keepers, answer.failure = 0, cause
        answer.reason = Reason.QUOTA_EXCEEDED if is_over_quota(cause) else Reason.UNSPECIFIED_ERROR

    def expire(self) -> bool:
        """Fail old messages; return whether there may be more of them."""
        oldest = islice(self._open.values(), _AT_ONCE)
        late = [answer for answer in oldest if answer.number <= self._old]
        if len(late) < _AT_ONCE:
            self._old = self._last
        for answer in late:
            self.fail(answer, b"no answer within js_api_timeout")
        for answer in late:
            answer.owner.keepers_answered()
        return len(late) == _AT_ONCE

    def close(self) -> None:
        """Receive no more answers."""
        self._link.close()


class MqttPublisher(MqttOutput):
    """The members of :class:`~pubsub.router.mqtt_interfaces.IMqttLink` for publishing."""

    #: set by ``start``
    _tickets: PythonTickets

    def __init__(self, link: PythonLink, handler: IMqttHandler) -> None:
        super().__init__(link, handler)
        self._ring: deque[_Answer] = deque()
        self._is_congested = False
        #: after a fault that closes the connection
        self._has_failed = False
        #: the ids of messages with QoS 2 until their PUBCOMP, with whether PUBREL has arrived; and
        #: how many an earlier connection left
        self._received: dict[int, bool] = {}
        self._restored = 0
        #: Whether an unknown PUBREL repeats one whose PUBCOMP was lost with an earlier connection.
        #: A refusal ends that: Paho answers it with PUBREL, and reports only the code of PUBCOMP.
        self._is_resumed = False
        self._number = 0
        self._released: list[int] = []
        self.reservations: dict[int, int] = {}
        #: the first answer of the ring, if it waits for the end of its reservation
        self._refused: _Answer | None = None
        #: the copy that the session store gets last
        self._last_copy: tuple[_Answer, bytes, bytes, bytes] | None = None
        #: by keeper, the number of the last answer whose message it has stored
        self._stored: dict[int, int] = {}

    def restore(self, received: Sequence[int], number: int) -> None:
        """Continue a session."""
        self._received = dict.fromkeys(received, False)
        self._restored = len(self._received)
        self._number, self._is_resumed = number, True

    def complete(self, packet_id: int) -> None:
        """Write PUBCOMP or the refusal, and forget the id."""
        self.reservations.pop(packet_id, None)
        if self._refused is not None and self._refused.packet_id == packet_id:
            self._refused.is_released, self._refused = True, None
            self.keepers_answered()
        else:
            self._received.pop(packet_id, None)
            self._acknowledge(PUBCOMP, packet_id)

    def _needs_reservation(self, packet_id: int, subject: bytes) -> bool:
        """Whether a message with QoS 2 has to wait. A mapping may lead any subject to a stream."""
        streams = self._tickets.streams
        if streams is None or not self.settings.session:
            return False
        if packet_id in self._received or packet_id in self.reservations:
            return False
        return self.link.home.mapping is not None or streams(subject)

    def _publish(self, flags: int, packet_id: int, message: Message, data: bytes) -> None:
        """Process a valid PUBLISH; ``data`` is its headers and payload."""
        link, settings, qos = self.link, self.settings, flags >> 1 & 3
        answer = _Answer(self, (PUBLISH, PUBACK, PUBREC)[qos], packet_id)
        is_new = packet_id not in self._received
        if not is_new and qos == 1:
            raise wrong_packet(PUBLISH, packet_id)
        if is_new:
            is_full = len(self._received) - self._restored >= settings.receive_maximum
            if qos and is_full and settings.version == 5:
                raise MqttFault(Reason.RECEIVE_MAXIMUM_EXCEEDED)
            if message.subject.startswith(RESERVED):
                link.handler.fault(PublishPermissionViolation(message.subject))
                answer.reason = Reason.NOT_AUTHORIZED
            elif (admitted := admit(link, message, data)) is not None:
                self._check_copies(flags, message, admitted)
                self._distribute(flags, answer, message, admitted)
            elif (cause := self.handler.take_failure()) and qos:
                self._tickets.fail(answer, cause)
            else:
                answer.reason = Reason.NOT_AUTHORIZED
        if qos or answer.keepers or answer.failure:
            self._ring.append(answer)
            self._advance()

    def _check_copies(self, flags: int, message: Message, data: bytes) -> None:
        """Apply ``max_payload`` to the copies: a larger one would end a leaf node's connection."""
        session, size, cut = self.settings.session, message.size, message.header_size
        if flags & 6 and session:
            size += _ADDED + len(session)
        if flags & RETAIN:
            size += _ADDED + len(message.subject)
            # that header is quoted
            size += 2 * cut if b"\r\nNats-Msg-Id:" in data[:cut] else 0
        if size > self.link.options.max_payload != -1:
            raise MaximumPayloadViolation(f"{size} vs {self.link.options.max_payload}")

    def _distribute(self, flags: int, answer: _Answer, message: Message, data: bytes) -> None:
        """Publish a message for its subscribers and its keepers."""
        tickets, session, qos = self._tickets, self.settings.session, flags >> 1 & 3
        subject, cut = message.subject, message.header_size
        headers, payload = data[:cut], data[cut:]
        keepers = RETAINED if flags & RETAIN else 0
        if qos:
            keepers |= STREAM if tickets.streams is not None and tickets.streams(subject) else 0
            keepers |= SESSIONS if tickets.sessions else 0
        answer.keepers = keepers
        if qos == 2:
            self._received[answer.packet_id] = False
            self._number += 1
        answer.is_held = is_held = qos == 2 and bool(session)
        if keepers & STREAM:
            own, answer.is_in_stream = headers, True
            if is_held:
                number = self.reservations.pop(answer.packet_id, 0) or self._number
                own = with_message_id(headers, session, answer.packet_id, number)
            admitted = message
            message = Message.of(subject, tickets.ticket(answer, STREAM), own, payload)
            message.copy_path_of(admitted)
            data = own + payload
        if not publish_admitted(self.link, message, data, True):
            if keepers & STREAM:
                tickets.fail(answer, b"JetStream is not available")
            elif qos == 1:
                answer.reason = Reason.NO_MATCHING_SUBSCRIBERS
        if keepers & RETAINED and not answer.failure:
            own = retained_headers(headers, subject, not payload)
            tickets.copy(answer, RETAINED, subject, own, payload)
        if keepers & SESSIONS and not answer.failure:
            if session:
                held = b" %d %d" % (answer.packet_id, self._number) if is_held else b""
                headers = with_lines(headers, b"Nmqtt-Session:%b%b\r\n" % (session, held))
            if is_held and keepers != SESSIONS:
                self._last_copy = (answer, subject, headers, payload)
            else:
                tickets.copy(answer, SESSIONS, subject, headers, payload)

    def _release_received(self, packet_id: int) -> None:
        """Process PUBREL, behind the PUBREC, for which a client might not have waited."""
        if self._received.get(packet_id):
            # One PUBCOMP answers both. A second release could hit the next message with this id.
            return
        if is_held := packet_id in self._received:
            self._received[packet_id] = True
        self._ring.append(_Answer(self, PUBCOMP, packet_id, is_held=is_held))
        self._advance()

    def keepers_answered(self) -> None:
        """Continue after answers or failures."""
        self._advance()
        self._report()

    def _advance(self) -> None:
        """Write the answers that are due, and pause or resume the input."""
        ring = self._ring
        if self._last_copy is not None and not self._last_copy[0].keepers & ~SESSIONS:
            (answer, *fields), self._last_copy = self._last_copy, None
            if answer.keepers and not self.link.closed:
                self._tickets.copy(answer, SESSIONS, *fields)
        while ring and self._is_due(ring[0]):
            self._answer(ring.popleft())
        most = self.settings.receive_maximum
        is_full = len(ring) > most // 2 if self._is_congested else len(ring) > most
        congested = is_full or self._last_copy is not None
        if congested != self._is_congested and not self.link.closed:
            self._is_congested = congested
            self.handler.congested(congested)

    def _is_due(self, answer: _Answer) -> bool:
        """Whether the next answer may leave. For a refusal, release its packet id first."""
        if answer.keepers:
            return False
        if answer.kind != PUBREC or not answer.reason or answer.is_held or answer.is_released:
            return True
        if not self.settings.session or self._has_failed or self.link.closed:
            return True
        if self._refused is None:
            self._refused = answer
            self._released.append(answer.packet_id)
        return False

    def _answer(self, answer: _Answer) -> None:
        packet_id, reason = answer.packet_id, answer.reason
        if self._has_failed or self.link.closed:
            return
        if answer.kind == PUBCOMP:
            if not (answer.is_held and self._received.get(packet_id)):
                reason = Reason.SUCCESS if self._is_resumed else Reason.PACKET_IDENTIFIER_NOT_FOUND
                self._acknowledge(PUBCOMP, packet_id, reason)
            elif self.settings.session:
                self._released.append(packet_id)
            else:
                self.complete(packet_id)
            return
        if answer.kind == PUBLISH:
            if answer.failure or answer.refusal:
                self._fault(answer.refusal or not_committed(answer.failure, False))
            return
        if answer.failure:
            # After a reason code, the client would use the id again while a keeper may hold it.
            self._fault(not_committed(answer.failure, self.settings.version < 5 or answer.is_held))
            if answer.kind == PUBREC:
                self._received.pop(packet_id, None)
        elif answer.kind == PUBREC and not reason and packet_id not in self._received:
            # the repetition of a message that has failed
            reason = Reason.UNSPECIFIED_ERROR
        elif answer.refusal is not None:
            self._fault(answer.refusal)
        if answer.kind == PUBREC and reason:
            self._is_resumed = False
        if not self._has_failed:
            self._acknowledge(answer.kind, packet_id, reason)

    def _report(self) -> None:
        """Give the handler what was collected for it."""
        self._report_acknowledged()
        if self._released:
            released, self._released = self._released, []
            self.handler.released(released)

    def _fault(self, fault: ClientFault) -> None:
        self._has_failed |= fault.closes
        self._report()
        self.link.handler.fault(fault)
