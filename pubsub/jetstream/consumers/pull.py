"""Pull requests: clients request messages, and wait until there are some."""

from __future__ import annotations

import re
from collections.abc import Callable
from dataclasses import dataclass
from functools import lru_cache
from typing import TYPE_CHECKING, Any, ClassVar

from pubsub.config.durations import format_duration
from pubsub.jetstream import fields as f
from pubsub.jetstream.compiled import Run
from pubsub.jetstream.consumers.config import (
    NO_PRIORITY,
    OVERFLOW,
    PINNED_CLIENT,
    PRIORITIZED,
    ConsumerConfig,
)
from pubsub.jetstream.consumers.waiting import LAST_RANK, WaitingPull, WaitingPulls
from pubsub.jetstream.fields import InvalidField, JsonFields
from pubsub.jetstream.status import LAST_CONSUMER, LAST_STREAM, pending_fields, status
from pubsub.router.requester_info import read_requester
from pubsub.router.restrictions import namespace_of
from pubsub.steps import complete
from pubsub.wire.gojson import InvalidJson, decode_object, go_json
from pubsub.wire.long_json import LONG

if TYPE_CHECKING:
    from pubsub.jetstream.consumers.holds import Holds
    from pubsub.jetstream.consumers.priority import PinnedClient
    from pubsub.jetstream.streams.context import StreamContext
    from pubsub.router_interfaces import IOutlet
    from pubsub.steps import Steps

__all__ = ["PullBody", "PullRequests", "Refused"]

_SECOND = 1_000_000_000
#: The number of requests that one batch of messages is distributed to.
_MOST_TARGETS = 64
#: The number of requests that are passed, ended or sent a heartbeat before other work is done.
_AT_ONCE = 64
#: The number of requests whose subscriptions are checked at once: the default of ``max_waiting``.
_MOST_CHECKED = 512
#: After such a check for a new request, further ones check only a few for so many seconds.
#: Otherwise a refusal would cost as much as a hundred deliveries.
_FEW_CHECKED, _SWEEP_INTERVAL = 4, 0.02
_NUMBER = re.compile(rb"\+?[0-9]{1,19}")


class Refused(Exception):
    """A pull request is refused.

    :ivar headers: the status message for the client, ``b""`` to send none.
    """

    def __init__(self, code: int, text: str) -> None:
        super().__init__(text)
        self.headers = status(code, text) if code else b""


@dataclass(frozen=True)
class PullBody(JsonFields):
    """The fields of a pull request. Durations are nanoseconds."""

    # nats-server decodes it to a pointer, whose type has no name
    go_name: ClassVar[str] = ""
    batch: int = f.integer("batch")
    expires: int = f.duration("expires")
    max_bytes: int = f.integer("max_bytes")
    no_wait: bool = f.flag("no_wait")
    idle_heartbeat: int = f.duration("idle_heartbeat")
    group: str = f.text("group")
    min_pending: int = f.integer("min_pending")
    min_ack_pending: int = f.integer("min_ack_pending")
    id: str = f.text("id")
    priority: int = f.integer("priority")

    @classmethod
    @lru_cache(maxsize=64)
    def read(cls, body: bytes) -> tuple[PullBody, bool]:
        """Parse a request; also return whether it is JSON. Otherwise it is a number of messages.

        Clients send equal requests again and again; these share one object.

        :raises Refused: the request is too long, or the JSON is invalid.
        """
        if len(body) > LONG:
            raise Refused(400, f"Bad Request - longer than {LONG} bytes")
        text = body.strip()
        if not text.startswith(b"{"):
            batch = int(text) if _NUMBER.fullmatch(text) and int(text) < 2**63 else 1
            return cls(batch=max(batch, 1)), False
        try:
            request = cls.from_json(decode_object(text), unknown=lambda name: None)
        except (InvalidJson, InvalidField) as error:
            raise Refused(400, f"Bad Request - {error}") from None
        if 0 < request.idle_heartbeat * 2 > request.expires:
            raise Refused(400, "Bad Request - heartbeat value too large")
        return request, True


def _too_many(body: PullBody) -> Refused:
    # a client with heartbeats notices that they are missing; an error would only make it send the
    # next request at once
    return Refused(0 if body.idle_heartbeat > 0 else 409, "Exceeded MaxWaiting")


class PullRequests:
    """The requests that wait for messages of one consumer. They are served in turn.

    :param last: returns the consumer sequence and stream sequence of the last delivery.
    :ivar last_active: when a client was last active, in seconds of the reactor's clock.
    :ivar added: called with each request that begins to wait, if it is set.
    :ivar holds: those of the consumer, once it can have any.
    """

    def __init__(
        self,
        config: ConsumerConfig,
        outlet: IOutlet,
        stream: StreamContext,
        last: Callable[[], tuple[int, int]],
        pinned: PinnedClient,
    ) -> None:
        self.config = config
        self._outlet = outlet
        self._seconds: Callable[[], float] = stream.clock.seconds
        self._slices = stream.account.slices
        self._account = stream.account
        self._overload = stream.overload
        self._stream_name = stream.config.name
        self._subscribers = stream.account.subscribers
        self._last = last
        self._pinned = pinned
        self._waiting = WaitingPulls()
        self.added: Callable[[WaitingPull], object] | None = None
        self.holds: Holds | None = None
        self._chosen: WaitingPull | None = None
        #: the requests that get the messages of the current batch
        self._targets: list[WaitingPull] = []
        #: if :meth:`choose` had more requests to look at: its conditions, and the number of
        #: requests that it has passed
        self._search: tuple[tuple[int, int, str], int] | None = None
        #: whether :meth:`choose` or :meth:`at_end` has left work for the next :meth:`tick`
        self._is_searching = self._is_ending = False
        self._next_sweep = 0.0
        self.last_active = self._seconds()

    def __len__(self) -> int:
        return self._waiting.count

    def _send_status(self, reply: bytes, headers: bytes) -> None:
        if headers:
            self._outlet.publish(reply, b"", headers=headers)

    # new requests

    def add(self, reply: bytes, text: bytes, headers: bytes, pending: int) -> bool:
        """Add a pull request, or refuse it.

        :param pending: how many messages could be delivered now.
        :return: whether it waits, and gets the same if an equal one is added before it is served.
        """
        most, user = self._account.server_limits.max_waiting_per_user, b""
        if most > 0:
            requester = read_requester(reply, headers) if headers else None
            user = namespace_of(requester[1] if requester else reply)
        try:
            body, is_json = PullBody.read(text)
            self._check(body, is_json)
            if user:
                self._check_user(body, user, most)
            self._check_room(body, pending, reply, headers)
        except Refused as refused:
            self._send_status(reply, refused.headers)
            return False
        self.last_active = self._seconds()
        waiting = WaitingPull(reply, body, self.last_active)
        if headers:
            waiting.requester = read_requester(reply, headers)
        self._note_subscriber(waiting)
        self._waiting.add(waiting, self._rank(waiting))
        self._search = None
        if self.added is not None:
            self.added(waiting)
        has_room = not self._waiting.count >= self.config.max_waiting > 0
        if user and self._waiting.count_of(user) >= most:
            return False
        return has_room and waiting.left == 1 and not (body.no_wait or body.group)

    def _note_subscriber(self, waiting: WaitingPull) -> None:
        name, subscribers = self._account.name, self._subscribers
        if waiting.requester or subscribers.has_gateways or name in subscribers.catch_alls:
            waiting.was_seen = subscribers.exist(*(waiting.requester or (name, waiting.reply)))
        else:
            # without catch-all subscriptions, only a client's own one can receive the answers
            waiting.was_seen = waiting.reply[:1] != b"$"

    def _has_left(self, waiting: WaitingPull) -> bool:
        """Whether the client has unsubscribed, although a delivery would find a subscription.

        That is a catch-all one, or that of another server for all its imported requests. The
        client's own one may arrive after the request, or never: if it is behind a leaf node, or a
        catch-all itself.
        """
        name = self._account.name
        if waiting.requester is None and name not in self._subscribers.catch_alls:
            return False
        if self._subscribers.exist(*(waiting.requester or (name, waiting.reply))):
            waiting.was_seen = True
            return False
        return waiting.was_seen

    def _rank(self, waiting: WaitingPull) -> int:
        if self.config.priority_policy != PRIORITIZED:
            return LAST_RANK
        # only a request that is not JSON has no group; it has no priority either
        return waiting.body.priority if waiting.body.group else LAST_RANK + 1

    def _check(self, body: PullBody, is_json: bool) -> None:
        config = self.config
        if 0 < config.max_batch < body.batch:
            raise Refused(409, f"Exceeded MaxRequestBatch of {config.max_batch}")
        if 0 < config.max_expires < body.expires:
            longest = format_duration(config.max_expires / _SECOND)
            raise Refused(409, f"Exceeded MaxRequestExpires of {longest}")
        if 0 < config.max_bytes < body.max_bytes:
            raise Refused(409, f"Exceeded MaxRequestMaxBytes of {config.max_bytes}")
        policy = config.priority_policy
        if (body.min_pending or body.min_ack_pending) and policy != OVERFLOW:
            raise Refused(400, "Bad Request - Not a Overflow Priority consumer")
        if body.id and policy != PINNED_CLIENT:
            raise Refused(400, "Bad Request - Not a Pinned Client Priority consumer")
        if not 0 <= body.priority <= LAST_RANK:
            raise Refused(400, "Bad Request - Priority must be between 0 and 9")
        if is_json and policy != NO_PRIORITY:
            if not body.group:
                raise Refused(400, "Bad Request - Priority Group missing")
            if body.group not in config.priority_groups:
                raise Refused(400, "Bad Request - Invalid Priority Group")
            if not self._pinned.accepts(body.id):
                raise Refused(423, "Nats-Pin-Id mismatch")

    def _sweep_size(self) -> int:
        """The number of requests to check before a new one is refused."""
        if (now := self._seconds()) < self._next_sweep:
            return _FEW_CHECKED
        self._next_sweep = now + _SWEEP_INTERVAL
        return _MOST_CHECKED

    def _check_user(self, body: PullBody, user: bytes, most: int) -> None:
        if self._waiting.count_of(user) < most:
            return
        self._remove_abandoned(self._waiting.least_checked_of(user, self._sweep_size()))
        if self._waiting.count_of(user) >= most:
            self._account.rejections.report(
                "max_waiting_per_user",
                f"a pull request of the user with the inboxes {user.decode()}> was rejected: "
                f"max_waiting_per_user ({most}) is reached",
                self._account.name,
                self._stream_name,
            )
            raise _too_many(body)

    def _check_room(self, body: PullBody, pending: int, reply: bytes, headers: bytes) -> None:
        if self._waiting.count >= self.config.max_waiting > 0:
            self.sweep(self._sweep_size())
        if body.no_wait:
            if not pending and body.expires <= 0:
                self.last_active = self._seconds()
                raise Refused(404, "No Messages")
            if 0 < pending < self._waiting.wanted:
                self.last_active = self._seconds()
                raise Refused(408, "Requests Pending")
        if self._waiting.count >= self.config.max_waiting > 0:
            text = "a consumer refuses pull requests above its max_waiting"
            self._overload.add("pulls", text, sender=read_requester(reply, headers) or reply)
            raise _too_many(body)

    # delivering

    @property
    def wanted(self) -> int:
        """The number of messages that the requests can still get."""
        return self._waiting.wanted

    @property
    def wanted_bytes(self) -> int:
        """The bytes that the next request can still get; 0 for no limit."""
        return max(self._waiting.first(1)[0].size, 0) if self._waiting.count else 0

    def _is_held(self, waiting: WaitingPull) -> bool:
        holds, requester = self.holds, waiting.requester
        if holds is None or not holds.inboxes:
            return False
        return waiting.reply in holds or (requester is not None and requester[1] in holds)

    def pass_held(self) -> bool:
        """Let other requests go before those that are held; return whether the first is free."""
        for _ in range(min(self._waiting.count, _MOST_CHECKED)):
            (waiting,) = self._waiting.first(1)
            if not self._is_held(waiting):
                return True
            self._waiting.move_back(waiting, waiting.rank)
        return False

    def choose(self, size: int, pending: int, unacknowledged: int) -> bytes:
        """The reply subject that gets the next message; ``b""`` if no request can take it now.

        :param size: the size of subjects, headers and payload in bytes.
        :param pending: the number of messages that could be delivered, including this one.
        """
        conditions = pending, unacknowledged, self._pinned.id
        passed = 0
        if self._search is not None and self._search[0] == conditions:
            passed = self._search[1]
        self._chosen = self._search = None
        now = self._seconds()
        for _ in range(_AT_ONCE):
            if not self._waiting:
                return b""
            (waiting,) = self._waiting.first(1)
            if waiting.expires and waiting.expires <= now:
                self._end(waiting, 408, "Request Timeout")
            elif self._has_left(waiting):
                self._waiting.remove(waiting)
            elif self._pinned.wants_other(waiting.pin):
                self._end(waiting, 423, "Nats-Wrong-Pin-Id")
            elif not self._may_receive(waiting, pending, unacknowledged):
                self._waiting.move_back(waiting, LAST_RANK)
                passed += 1
                if passed >= len(self._waiting):
                    self.at_end()
                    return b""
            elif self._is_held(waiting):
                return b""
            elif waiting.body.max_bytes > 0 and waiting.size < size:
                self._end(waiting, 409, "Message Size Exceeds MaxBytes")
            else:
                self._chosen = waiting
                waiting.pin = self._pinned.take(waiting.pin)
                return waiting.reply
        self._search, self._is_searching = (conditions, passed), True
        return b""

    def next_run(self) -> Run | None:
        """The targets of the next batch; ``None`` if :meth:`choose` is needed for each message."""
        if self.config.priority_policy != NO_PRIORITY:
            return None
        now, first = self._seconds(), self._waiting.first(_MOST_TARGETS)
        # the first requests may get only one message each before it is the turn of the others
        rounds = first[0].left if len(first) == self._waiting.count else 1
        if self.holds is not None and self.holds.inboxes:
            # after ``pass_held``, this leaves at least the first one
            first = [each for each in first if not self._is_held(each)]
        replies, is_watched = [], self._account.name in self._subscribers.catch_alls
        for waiting in first:
            if waiting.body.max_bytes > 0 or 0 < waiting.expires <= now:
                return None
            if (is_watched or waiting.requester) and self._has_left(waiting):
                return None
            if waiting.left < rounds:
                rounds = waiting.left
            replies.append(waiting.reply)
        self._targets = first
        return Run(replies, rounds * len(first))

    def ran(self, count: int, size: int) -> None:
        """Record that ``count`` messages were delivered to the targets of the batch."""
        now, first = self._seconds(), self._targets
        self.last_active = now
        rounds, rest = divmod(count, len(first))
        for at, waiting in enumerate(first[:count]):
            self._waiting.served(waiting, rounds + (at < rest), now)
            if waiting.left <= 0:
                self._waiting.remove(waiting)
            elif at < (rest or len(first)):
                self._waiting.move_back(waiting, LAST_RANK)

    def _may_receive(self, waiting: WaitingPull, pending: int, unacknowledged: int) -> bool:
        body = waiting.body
        if self.config.priority_policy == OVERFLOW and (body.min_pending or body.min_ack_pending):
            return 0 < body.min_pending <= pending or 0 < body.min_ack_pending <= unacknowledged
        return self._pinned.may_receive(waiting.pin)

    def sent(self, size: int) -> None:
        """Record that the chosen request got the message."""
        waiting, now = self._chosen, self._seconds()
        if waiting is None:
            return
        self.last_active = now
        if not self._waiting.served(waiting, 1, now):
            return
        if waiting.body.max_bytes > 0:
            waiting.size -= size
        if waiting.left > 0 and (waiting.body.max_bytes <= 0 or waiting.size > 0):
            self._waiting.move_back(waiting, self._rank(waiting))
            return
        self._waiting.remove(waiting)
        if waiting.size > 0:
            headers = status(409, "Batch Completed", *pending_fields(0, waiting.size))
            self._send_status(waiting.reply, headers)

    def undelivered(self) -> None:
        """Remove the chosen request, as its reply subject has no subscription any more."""
        if self._chosen is not None:
            self._waiting.remove(self._chosen)
            if not self._chosen.delivered:
                self._pinned.release(self._chosen.pin)
            self._chosen = None

    def _end(self, waiting: WaitingPull, code: int, text: str) -> None:
        if not self._waiting.remove(waiting):
            return
        # a request without a batch size gets one message, but reports none as pending
        left = waiting.left if waiting.body.batch > 0 else 0
        self._send_status(waiting.reply, status(code, text, *pending_fields(left, waiting.size)))

    # waiting

    def at_end(self) -> None:
        """End the requests with ``no_wait``, as there is no message to deliver now."""
        satisfied = self._waiting.satisfied(_AT_ONCE)
        self._is_ending = len(satisfied) == _AT_ONCE
        for waiting in satisfied:
            if 0 < waiting.expires <= self._seconds():
                self.last_active = max(self.last_active, waiting.expires)
                self._end(waiting, 408, "Request Timeout")
            elif self._waiting.remove(waiting):
                self._send_status(waiting.reply, status(404, "No Messages"))

    def sweep(self, most: int = _MOST_CHECKED) -> None:
        """Remove requests whose reply subjects have no subscription any more. If there are many,
        each call checks other ones."""
        self._remove_abandoned(self._waiting.least_checked(most))

    def _remove_abandoned(self, requests: list[WaitingPull]) -> None:
        for waiting in requests:
            if not self._outlet.has_interest(waiting.reply) or self._has_left(waiting):
                self._waiting.remove(waiting)

    def count(self) -> int:
        """The number of requests, after a :meth:`sweep`."""
        if self._waiting.count:
            self.sweep()
        return len(self._waiting)

    def replies(self) -> list[bytes]:
        """The reply subjects of the requests that are served next."""
        return [each.reply for each in self._waiting.first(_MOST_CHECKED)]

    def tick(self) -> None:
        """End some requests that have expired, and send some heartbeats.

        Requests with ``no_wait`` end here at the latest, even if there are messages but too many
        of them are unacknowledged.
        """
        now, self._is_searching = self._seconds(), False
        is_due = (self._waiting.next_time() or now + 1) <= now
        if is_due or self._is_ending:
            self.at_end()
        for waiting in self._waiting.overdue(now, _AT_ONCE) if is_due else ():
            if waiting.expires and waiting.expires <= now:
                self.last_active = max(self.last_active, waiting.expires)
                self._end(waiting, 408, "Request Timeout")
            elif waiting.heartbeat and waiting.heartbeat <= now:
                consumer_seq, stream_seq = self._last()
                headers = status(
                    100,
                    "Idle Heartbeat",
                    (LAST_CONSUMER, b"%d" % consumer_seq),
                    (LAST_STREAM, b"%d" % stream_seq),
                )
                waiting.postpone_heartbeat(now)
                if not self._outlet.publish(waiting.reply, b"", headers=headers):
                    self._waiting.remove(waiting)

    def next_tick(self) -> float | None:
        """When :meth:`tick` is due next; ``None`` for never."""
        if self._is_searching or self._is_ending:
            return self._seconds()
        return self._waiting.next_time()

    def save(self, since: float) -> Any:
        """Remove all requests for the next leader, and return them as JSON.

        :param since: the time from which the times of the result count.
        """
        saved, encode = [], lru_cache(lambda body: go_json(body.to_json()).decode())
        for it in self._waiting.first(self._waiting.count or 1):
            self._waiting.remove(it)
            times = [time - since if time else None for time in (it.expires, it.heartbeat)]
            requester = it.requester and (it.requester[0], it.requester[1].hex())
            progress = it.left, it.size, it.delivered, it.pin
            saved.append([it.reply.hex(), encode(it.body), requester, times, progress])
        return saved

    def restore(self, saved: Any, since: float) -> None:
        """The inverse of :meth:`save`."""
        for reply, body, requester, times, progress in saved:
            it = WaitingPull(bytes.fromhex(reply), PullBody.read(body.encode())[0], since)
            it.requester = requester and (requester[0], bytes.fromhex(requester[1]))
            it.expires, it.heartbeat = (0.0 if time is None else since + time for time in times)
            it.left, it.size, it.delivered, it.pin = progress
            self._note_subscriber(it)
            self._waiting.add(it, self._rank(it))
            if self.added is not None:
                self.added(it)

    def end_all(self, code: int, text: str, *, at_shutdown: bool = False) -> None:
        """End all requests, as the consumer stops: some at once, the others in steps.

        :param at_shutdown: end all at once, with the number of messages and bytes that were not
            delivered.
        """
        if not self._waiting.count:
            return
        ended, self._waiting = self._waiting, WaitingPulls()

        def end() -> Steps[None]:
            while ended:
                for waiting in ended.first(_AT_ONCE):
                    ended.remove(waiting)
                    fields = pending_fields(waiting.left, waiting.size) if at_shutdown else ()
                    self._send_status(waiting.reply, status(code, text, *fields))
                yield

        steps = end()
        if at_shutdown:
            complete(steps)
        elif next(steps, False) is None and ended:
            self._slices.run(steps)
