"""Push consumers: they deliver messages to a subject while it has subscriptions.

A mirror or source has to know an epoch before it copies from it, but its consumer may outlast a
restart, a restore or a leader. Such a consumer first sends a flow control request with the epochs,
and delivers after the answer. A reader whose history differs requests a new consumer instead.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING, Any

from pubsub.jetstream.compiled import Run
from pubsub.jetstream.consumers.config import ACK_FLOW_CONTROL, ConsumerConfig
from pubsub.jetstream.origins.heartbeats import PASSED_HEARTBEAT, idle_heartbeat
from pubsub.jetstream.status import LAST_CONSUMER, LAST_STREAM, status
from pubsub.jetstream.streams.headers import read_number
from pubsub.wire.headers import get_header

if TYPE_CHECKING:
    from pubsub.jetstream.consumers.subjects import AnswerSubjects
    from pubsub.jetstream.interfaces import IStreamAccount
    from pubsub.jetstream.streams.epochs import StreamEpochs
    from pubsub.router_interfaces import IOutlet

__all__ = ["PushSubject", "read_last"]

_SECOND = 1_000_000_000
#: The largest and the first window of unconfirmed bytes with flow control: nats-server's
#: JsFlowControlMaxPending, and a sixteenth of it.
_LARGEST_WINDOW = 32 * 1024 * 1024
_FIRST_WINDOW = _LARGEST_WINDOW // 16
#: For a mirror or source, the window shrinks as far as this while answers take so many seconds. On
#: a narrow link, all other traffic waits behind the window.
_SMALLEST_WINDOW, _SLOW = _FIRST_WINDOW // 8, 4.0
#: Seconds of unused ``rate_limit_bps`` that a consumer may catch up on.
_BURST = 1.0
#: Seconds after the last message until the client is asked to acknowledge all messages so far, with
#: the ack policy ``flow_control``.
_SILENCE = 1.0


def read_last(headers: bytes) -> tuple[int, int]:
    """The last message that a client has read, from its answer to a flow control request: stream
    sequence and consumer sequence."""
    stream_seq, consumer_seq = (
        get_header(headers, name) or b"0" for name in (LAST_STREAM, LAST_CONSUMER)
    )
    return read_number(stream_seq), read_number(consumer_seq)


class PushSubject:
    """The deliver subject of one consumer: interest, heartbeats, flow control, rate limit.

    :param seconds: returns the time of the reactor's clock.
    :param last: returns the consumer sequence and stream sequence of the last delivery.
    :param answers: the subjects for the answers to flow control requests.
    :ivar active: whether the subject has a subscriber, in ``deliver_group`` if that is set.
    :ivar known_epoch: the id of the latest epoch that the subscriber has learned.
    """

    def __init__(
        self,
        config: ConsumerConfig,
        outlet: IOutlet,
        account: IStreamAccount,
        seconds: Callable[[], float],
        last: Callable[[], tuple[int, int]],
        answers: AnswerSubjects,
        epochs: StreamEpochs,
    ) -> None:
        is_copied = config.is_for_copies or config.ack_policy == ACK_FLOW_CONTROL
        self._epochs = epochs if is_copied and config.flow_control else None
        self.known_epoch = epochs.current if self._epochs else ""
        #: the epoch that the last flow control request announces, and the header for that
        self._announced = ""
        self._announcement: list[tuple[bytes, bytes]] = []
        self._outlet = outlet
        self._account = account
        self._seconds = seconds
        self._last = last
        self._answers = answers
        self.config = config
        self._subject = config.deliver_subject.encode()
        self.active = self.is_subscribed(config.deliver_group)
        #: unconfirmed bytes, and how many of them the last flow control request covers
        self._unanswered = 0
        self._covered = 0
        self._window = _FIRST_WINDOW
        self._control_reply = b""
        self._credit = 0.0
        self._credited = seconds()
        self.last_active = seconds()
        self._beat = self._asked = seconds()
        #: seconds between heartbeats after the first one, if they differ; and whether it was sent
        self._rare = idle_heartbeat(config.metadata, PASSED_HEARTBEAT)
        self._is_idle = False

    def configure(self, config: ConsumerConfig) -> None:
        """Apply a new configuration."""
        if config.deliver_subject != self.config.deliver_subject:
            # the subscribers of the new subject did not get the last flow control request
            self.active, self.last_active = False, self._seconds()
        self.config = config
        self._subject = config.deliver_subject.encode()
        self._rare = idle_heartbeat(config.metadata, PASSED_HEARTBEAT)
        self.check_interest()

    def is_subscribed(self, group: str = "") -> bool:
        """Whether the subject has a subscription that is no catch-all. Mirrors and sources
        subscribe to exactly that subject."""
        account, literal = self._account, self.config.is_for_copies
        return bool(
            account.subscribers.exist(account.name, self._subject, group.encode(), literal=literal)
        )

    def check_interest(self) -> bool:
        """Check whether the subject has subscriptions now."""
        active = self.is_subscribed(self.config.deliver_group)
        if active and not self.active:
            # a new subscriber did not get the last flow control request
            self._unanswered = self._covered = 0
            self._control_reply = b""
            self._beat, self._is_idle = self._seconds(), False
            if self.config.is_for_copies:
                self._credit = 0.0
        if self.active and not active:
            self.last_active = self._seconds()
        self.active = active
        return active

    # delivering

    def _has_new_epoch(self) -> bool:
        return self._epochs is not None and self._epochs.current not in ("", self.known_epoch)

    def choose(self, size: int) -> bytes:
        """The subject for the next message; ``b""`` if the message has to wait."""
        if not self.active or (self.config.flow_control and self._unanswered > self._window):
            return b""
        if self._has_new_epoch():
            self.request_flow_control()
            return b""
        return b"" if self.delay() else self._subject

    def next_run(self) -> Run | None:
        """The target of the next batch; ``None`` if each message needs a call of :meth:`choose`."""
        if self.config.rate_limit_bps or self._has_new_epoch():
            return None
        if not self.config.flow_control:
            return Run([self._subject])
        # the message that exceeds this credit is followed by a flow control request
        most = self._window if self._control_reply else self._window // 2
        return Run([self._subject], credit=most - self._unanswered)

    def ran(self, count: int, size: int) -> None:
        """Record the delivery of ``count`` messages with ``size`` bytes."""
        self.sent(size)

    def delay(self) -> float:
        """Seconds until ``rate_limit_bps`` allows the next message; 0.0 for now."""
        limit = self.config.rate_limit_bps
        if not limit:
            return 0.0
        now = self._seconds()
        self._credit = min(self._credit + (now - self._credited) * limit, limit * _BURST)
        self._credited = now
        return max(0.0, -self._credit / limit)

    def sent(self, size: int) -> None:
        """Record the delivery of a message."""
        self._beat, self._is_idle = self._seconds(), False
        if self.config.rate_limit_bps:
            self._credit -= size * 8
        if self.config.flow_control:
            self._unanswered += size
            if not self._control_reply and self._unanswered > self._window // 2:
                self.request_flow_control()

    def undelivered(self) -> None:
        """Record that the message reached no subscriber."""
        self.active, self.last_active = False, self._seconds()

    # flow control

    def request_flow_control(self) -> None:
        """Send a flow control request: the client answers when it has read all earlier messages."""
        if self._control_reply:
            return
        self._control_reply = self._answers.new_control()
        self._covered, self._asked = self._unanswered, self._seconds()
        self._announced, self._announcement = "", []
        if self._epochs is not None and self._has_new_epoch():
            self._announced, self._announcement = self._epochs.current, self._epochs.announce()
            # a heartbeat repeats a lost request, and must not be a rare one
            self._beat, self._is_idle = self._asked, False
        headers = status(100, "FlowControl Request", *self._announcement)
        self._outlet.publish(self._subject, b"", self._control_reply, headers)

    def answered(self, subject: bytes) -> bool:
        """Handle a flow control answer; return whether it answers the last request."""
        if subject != self._control_reply:
            return False
        self.known_epoch = self._announced or self.known_epoch
        if self.config.is_for_copies and self._seconds() - self._asked > _SLOW:
            self._window = max(self._window // 2, _SMALLEST_WINDOW)
        elif not self.config.is_for_copies or self._covered > self._window // 4:
            self._window = min(2 * self._window, _LARGEST_WINDOW)
        self._unanswered = max(0, self._unanswered - self._covered)
        self._control_reply, self._covered = b"", 0
        if self._unanswered > self._window:
            # no message can follow that would cause the request
            self.request_flow_control()
        return True

    # heartbeats

    @property
    def _has_to_ask(self) -> bool:
        """Whether the client acknowledges the last messages only if it is asked."""
        if self.config.ack_policy != ACK_FLOW_CONTROL:
            return False
        return self._unanswered > 0 and not self._control_reply

    def next_tick(self) -> float | None:
        """When :meth:`tick` has something to do; ``None`` for never."""
        if not self.config.idle_heartbeat or not self.active:
            return None
        seconds = (self._is_idle and self._rare) or self.config.idle_heartbeat / _SECOND
        return self._beat + (min(seconds, _SILENCE) if self._has_to_ask else seconds)

    def tick(self) -> None:
        """Send a heartbeat if no message was sent for ``idle_heartbeat``, and ask the client to
        acknowledge the last messages if it has to."""
        due, now = self.next_tick(), self._seconds()
        if due is None or due > now:
            return
        is_idle = self._beat + self.config.idle_heartbeat / _SECOND <= now
        self._beat = now
        if is_idle:
            self._is_idle = True
            self._send_heartbeat()
        if self._has_to_ask:
            self.request_flow_control()

    def save(self, since: float) -> Any:
        """For the next leader: the beginning of the heartbeat interval, counted from a time."""
        return self._beat - since

    def restore(self, saved: Any, since: float) -> None:
        """The inverse of :meth:`save`."""
        self._beat = since + saved

    def _send_heartbeat(self) -> None:
        consumer_seq, stream_seq = self._last()
        fields = [(LAST_CONSUMER, b"%d" % consumer_seq), (LAST_STREAM, b"%d" % stream_seq)]
        if self._control_reply:
            fields += [(b"Nats-Consumer-Stalled", self._control_reply), *self._announcement]
        self._outlet.publish(self._subject, b"", headers=status(100, "Idle Heartbeat", *fields))
