"""Stores copies of messages from other streams, for mirrors and sources.

The origin has already checked these messages. So their conditions do not apply here, but the limits
of the stream do.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from twisted.logger import Logger

from pubsub.jetstream.compiled import compiled_copies
from pubsub.jetstream.streams import headers as h
from pubsub.jetstream.streams.counters import add_copied
from pubsub.jetstream.streams.fetching import load_now
from pubsub.jetstream.streams.protection import forbids_rollup
from pubsub.jetstream.streams.timeline import Setback
from pubsub.store_interfaces import StoreFailed
from pubsub.wire.message_ids import copy_scope, plain_id, published_key, with_scoped_id

if TYPE_CHECKING:
    from collections.abc import Mapping

    from pubsub.jetstream.origins.transforms import OriginTransforms
    from pubsub.jetstream.streams.context import StreamContext
    from pubsub.jetstream.streams.expiry import Expiry
    from pubsub.jetstream.streams.intake import Intake
    from pubsub.store_interfaces import StoredMessage

__all__ = ["Copies"]

#: headers whose instructions the origin has carried out
_CARRIED_OUT = (b"Nats-Expected-", b"Nats-Batch-")


class Copies:
    """Stores the copied messages of one stream."""

    _log = Logger()

    def __init__(self, stream: StreamContext, intake: Intake, expiry: Expiry) -> None:
        self.expiry = expiry
        self._stream = stream
        self._intake = intake
        self._has_warned = False

    def store(self, subject: bytes, headers: bytes, payload: bytes, time: int) -> int:
        """Store a message; return its sequence.

        :param time: when to record that it was stored, in nanoseconds since 1970.
        :raises ApiError: the message exceeds a limit of the stream.
        :raises NotCached: the total of its counter is being fetched; nothing has changed.
        """
        stream = self._stream
        subject = self._intake.transformed(subject)
        given: Mapping[bytes, bytes] = h.read_headers(headers) if headers else {}
        if any(name.startswith(_CARRIED_OUT) for name in given):
            headers = h.without_prefixes(headers, _CARRIED_OUT)
        if stream.config.allow_msg_counter:
            headers, payload = add_copied(self._last_of, subject, headers, payload, given)
        allowed = self._allowed(given)
        if (rollup := allowed.get(h.ROLLUP)) and forbids_rollup(stream.config, rollup, subject):
            allowed = {**allowed, h.ROLLUP: b""}
        interest = self._intake.checks.limits(subject, headers, payload, allowed)
        return self._intake.keep(subject, headers, payload, time, allowed, interest=interest)

    def restore(self, message: StoredMessage) -> None:
        """Store a later message of the stream from which this one was restored, unchanged. That
        stream has republished it, and has applied its rollup and the limits."""
        stream, store = self._stream, self._stream.store
        seq, time, subject, headers, payload = message
        given: Mapping[bytes, bytes] = h.read_headers(headers) if headers else {}
        allowed = self._allowed(given)
        message_id = allowed.get(h.MSG_ID, b"")
        ids = self._intake.known_ids() if message_id else stream.ids.recent
        if seq > store.last_seq + 1:
            store.skip(seq - store.last_seq - 1)
        if time < store.last_time:
            stream.set_back(Setback(store.last_seq, store.last_time, time))
        if stream.quota is not None:
            stream.quota.index.appending(subject, headers)
        store.append(time, subject, headers, payload)
        ids.add(message_id, seq, time)
        if h.TTL in allowed:
            self.expiry.add(seq, time, h.read_ttl(allowed[h.TTL]))
        if stream.config.allow_msg_schedules:
            self._intake.scheduler.stored(seq, subject, given, time)
        self.expiry.plan()

    def _last_of(self, subject: bytes) -> StoredMessage | None:
        known = self._stream.store.subject_state(subject)
        return None if known is None else load_now(self._stream.store, known.last)

    def compile(self, transforms: OriginTransforms) -> Any:
        """The compiled code for ordinary messages; ``None`` if it cannot be used.

        :param transforms: applied before the subject transform of this stream.
        """
        intake, convert = self._intake, None
        if transforms or intake.transform is not None:

            def convert(subject: bytes) -> bytes:
                return intake.transformed(transforms.convert(subject))

        return compiled_copies(intake, self._stream, convert)

    def identify(self, headers: bytes, payload: bytes) -> bytes | None:
        """The headers for a source's message; ``None`` if a recent one has its id and its payload.
        An id alone proves nothing: origins choose theirs independently, and reuse them.

        :raises NotCached: the earlier message is being fetched.
        """
        stream, key = self._stream, h.read_headers(headers).get(h.MSG_ID)
        if not key:
            return headers
        ids, now, config = self._intake.known_ids(), stream.now(), stream.config
        if not config.duplicate_window:
            return headers
        scope = copy_scope(key, payload)
        if ids.find(scope + plain_id(key), now):
            return None
        earlier = ids.find(published_key(key), now)
        if earlier and self._has_payload(earlier, payload):
            return None
        if not (earlier or config.scopes_copies or key.startswith(b"$COPY.")):
            return headers
        scoped = with_scoped_id(scope, headers)
        # A message that is refused would hold back all later ones.
        is_too_large = 0 <= config.max_msg_size < len(scoped) + len(payload)
        return headers if is_too_large or len(scoped) > h.MAX_HEADERS else scoped

    def _has_payload(self, seq: int, payload: bytes) -> bool:
        try:
            message = load_now(self._stream.store, seq)
        except StoreFailed:
            return False
        return message is not None and message.payload == payload

    def _allowed(self, given: Mapping[bytes, bytes]) -> Mapping[bytes, bytes]:
        """The instructions that the configuration of this stream allows."""
        config = self._stream.config
        allowed: dict[bytes, bytes] = {}
        if config.mirror is None:
            # the origin has found the duplicates of a mirror
            allowed[h.MSG_ID] = given.get(h.MSG_ID, b"")
        if config.allow_rollup_hdrs and not config.deny_purge:
            allowed[h.ROLLUP] = given.get(h.ROLLUP, b"")
        # an origin without TTLs does not check the header
        if config.allow_msg_ttl and h.is_ttl(given.get(h.TTL, b"")):
            allowed[h.TTL] = given[h.TTL]
        elif config.max_age and h.TTL in given and not self._has_warned:
            self._check_expiry(given[h.TTL])
        return allowed

    def _check_expiry(self, ttl: bytes) -> None:
        """nats-server keeps such a copy, so that a publisher can override ``max_age``."""
        if h.is_ttl(ttl) and h.read_ttl(ttl) == h.NO_EXPIRY and self._stream.may_log():
            self._has_warned = True
            self._log.warn(
                "Stream {account} > {stream}: max_age also removes copies with 'Nats-TTL: never';"
                " set allow_msg_ttl to keep them",
                account=self._stream.account.name,
                stream=self._stream.config.name,
            )
