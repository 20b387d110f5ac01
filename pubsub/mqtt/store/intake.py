"""Stores messages with QoS 1 or 2 for the sessions that match, and acknowledges them."""

from __future__ import annotations

from collections.abc import Collection
from functools import partial
from typing import TYPE_CHECKING, Any

from pubsub.jetstream import errors
from pubsub.jetstream.compiled import compiled_link
from pubsub.jetstream.errors import ApiError
from pubsub.jetstream.streams.answers import Answers
from pubsub.jetstream.streams.memory_share import out_of_memory
from pubsub.mqtt.names import LONGEST_QUEUED, STATE_STREAM
from pubsub.mqtt.store.queues import publisher_of
from pubsub.wire.gojson import go_json, omit_empty

if TYPE_CHECKING:
    from pubsub.mqtt.store.sessions import SessionStore
    from pubsub.mqtt.store.state import Queue
    from pubsub.router_interfaces import Batch
    from pubsub.steps import Steps
    from pubsub.store_interfaces import StoreFailed

__all__ = ["SessionIntake", "acknowledgement", "refusal"]

#: The queues that get a message in one step, of a fraction of a millisecond.
_FAN_OUT = 512
_QOS_2 = b"NATS/1.0\r\nNmqtt-Pub:2"


def _origin(domain: str) -> dict[str, object]:
    return {"stream": STATE_STREAM, **omit_empty(domain=domain)}


def acknowledgement(domain: str) -> bytes:
    """The answer for a message that no session needs."""
    return go_json({**_origin(domain), "seq": 0})


def refusal(domain: str, error: ApiError) -> bytes:
    """The answer for a message that is not stored."""
    return go_json({"error": error.to_json(), **_origin(domain), "seq": 0})


class SessionIntake:
    """Receives the messages on ``$MQTT.msgs.>``, between :meth:`begin` and :meth:`confirm`."""

    def __init__(self, state: SessionStore) -> None:
        self._state = state
        self._stream = stream = state.stream
        self._unneeded = acknowledgement(stream.account.domain)
        self._stored = self._unneeded[:-2]
        self._answers = Answers(stream.outlet)
        self._now = self._space = 0
        self._is_in_doubt = False
        #: the answers of the compiled loop; ``None`` if that cannot be used
        self._packed: Any = None
        if state.queues.runs is not None and (link := compiled_link(stream)) is not None:
            from pubsub.jetstream.native.answers import PackedAnswers

            self._new_packed = partial(PackedAnswers, stream.outlet, link, self._stored)
            self._packed = self._new_packed()

    def begin(self) -> None:
        """Read what is the same for all messages of a step."""
        stream = self._stream
        self._now, self._is_in_doubt = stream.stamp(), stream.commits.is_in_doubt
        self._space = self._state.free_space()

    def receive_run(self, batch: Batch) -> bool:
        """Process the first messages of a batch in compiled code; return whether it took any."""
        if self._packed is None:
            return False
        queues, before, prompt = self._state.queues, len(batch), self._new_packed()
        unneeded = self._packed if self._is_in_doubt else prompt
        queues.trim_cache()
        self._space = queues.runs.receive(
            self._state, batch, self._now, self._space, self._packed, unneeded
        )
        if prompt:
            prompt.send()
        return len(batch) < before

    def receive(
        self, subject: bytes, reply: bytes, headers: bytes, payload: bytes
    ) -> Steps[None] | None:
        """Process a message. Return the work that the next one has to wait for, if any."""
        queues, outlet = self._state.queues, self._stream.outlet
        tables = queues.index.match(subject)
        is_too_long = tables and len(subject) > LONGEST_QUEUED
        try:
            if tables and not is_too_long:
                size = self._stream.store.size_of(subject, headers, payload) + 2
                if size > self._space:
                    self._state.refused_size = size
                    if size > (memory := self._stream.memory).free_bytes():
                        raise out_of_memory(self._stream.account, memory.room().server)
                    raise ApiError(errors.INSUFFICIENT_RESOURCES)
                self._space -= size
            is_new = self._hold(headers) if headers.startswith(_QOS_2) else None
        except ApiError as error:
            if reply:
                outlet.publish(reply, refusal(self._stream.account.domain, error))
            return None
        if is_too_long:
            # A persistent session gets a PUBREC for this refusal, so it holds the packet id, too.
            if reply:
                cause = ApiError(errors.STREAM_STORE_FAILED, "subject too long")
                self._answers.add(reply, refusal(self._stream.account.domain, cause))
            return None
        if not tables or is_new is False:
            if reply and is_new is None and not self._is_in_doubt:
                outlet.publish(reply, self._unneeded)
            elif reply:
                self._answers.add(reply, self._unneeded)
            return None
        is_needed = any(queue.name for table in tables for queue in table)
        seq = 0 if is_needed else queues.keep(subject, headers, payload)
        seq = seq or queues.store(self._now, subject, headers, payload)
        if reply:
            self._answers.add(reply, b"%b%d}" % (self._stored, seq))
        if sum(map(len, tables)) > _FAN_OUT:
            return self._fan_out(seq, tables)
        found = tables[0] if len(tables) == 1 else {q: None for each in tables for q in each}
        queues.counts[seq] = len(found)
        queues.add(seq, found)
        return None

    def _hold(self, headers: bytes) -> bool | None:
        """Keep the packet id of a message with QoS 2, in one commit with the message. Return
        whether it is new; ``None`` if it is of no persistent session here.

        :raises ApiError: an earlier message is missing; or this one is from an earlier connection,
            or of a session that has ended.
        """
        try:
            name, *numbers = publisher_of(headers)
            packet_id, number = map(int, numbers)
        except ValueError:
            return None
        session, records = self._state.named.get(name), self._state.records
        if session is None:
            if name.startswith(self._state.mark):
                raise ApiError(errors.STREAM_STORE_FAILED, "the publisher's session has ended")
            return None
        if not (0 < packet_id <= 0xFFFF and 0 <= number < 1 << 63):
            return None
        session.held = session.held or set()
        if packet_id in session.held:
            return False
        if number != session.number + 1:
            raise ApiError(errors.STREAM_WRONG_LAST_SEQUENCE, session.number)
        session.held.add(packet_id)
        session.number = number
        records.together()
        records.moved[session] = records.urgent[session] = None
        return True

    def _fan_out(self, seq: int, tables: list[Collection[Queue]]) -> Steps[None]:
        queues = self._state.queues
        # the first queues may be done with the message before the last ones have it
        queues.counts[seq] = 1
        for table in tables:
            members = [*table]
            for at in range(0, len(members), _FAN_OUT):
                found = [
                    queue
                    for queue in members[at : at + _FAN_OUT]
                    if (queue.waiting[-1] if queue.waiting else queue.cursor) != seq
                ]
                queues.counts[seq] += len(found)
                queues.add(seq, found)
                yield
        queues.release(seq)

    def confirm(self) -> None:
        """Send the answers after the commit. The records are written."""
        if self._answers:
            answers, self._answers = self._answers, Answers(self._stream.outlet)
            self._stream.commits.after(answers.send, partial(self._refuse, answers))
        if self._packed:
            answers, self._packed = self._packed, self._new_packed()
            self._stream.commits.after(answers.send, partial(self._refuse, answers))

    def _refuse(self, answers: Answers, failure: StoreFailed) -> None:
        answers.send_all(refusal(self._stream.account.domain, errors.not_stored(failure)))
