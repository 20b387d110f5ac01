"""Publishes a dead letter, and finds out what has become of it.

A stream in another account or behind a leaf node is only a subscription here. In an outage it looks
like a plain subscriber, or like no receiver at all. So a record remembers that the subject has a
stream, also for the next start or leader.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, NamedTuple

from twisted.internet.defer import Deferred

from pubsub.errors import RequestTimeout
from pubsub.jetstream.errors import ApiError
from pubsub.jetstream.store.server_records import OwnRecord
from pubsub.jetstream.streams.checks import UNWANTED
from pubsub.wire.gojson import InvalidJson, decode_object, go_json
from pubsub.wire.long_json import LONG

if TYPE_CHECKING:
    from twisted.python.failure import Failure

    from pubsub.interfaces import IInternalClient, InternalMessage
    from pubsub.jetstream.streams.context import StreamContext
    from pubsub.steps import Steps

__all__ = [
    "DISCARDED",
    "DOUBTFUL",
    "STORED",
    "UNCONFIRMED",
    "UNRECEIVED",
    "DeadLetterTarget",
    "LetterOutcome",
]

#: Seconds to wait for the stream's acknowledgement. A plain subscriber sends none.
_PATIENCE = 5.0
#: The most characters of an error in a warning: any subscriber can answer.
_LONGEST_ERROR = 200


class LetterOutcome(NamedTuple):
    """The result of one attempt. Compare the constants by identity."""

    #: why the dead letter is not known to be stored; ``""`` if it is
    error: str = ""
    #: whether no stream of this account has the subject, or none that would acknowledge it
    is_streamless: bool = False


STORED = LetterOutcome()
UNRECEIVED = LetterOutcome("nothing receives the subject", is_streamless=True)
DISCARDED = LetterOutcome(UNWANTED, is_streamless=True)
#: A plain subscriber has answered.
_RECEIVED = LetterOutcome("no stream acknowledges the subject", is_streamless=True)
#: Only plain subscribers have got it, and none has answered.
UNCONFIRMED = LetterOutcome(_RECEIVED.error, is_streamless=True)
#: The silent receiver may be a stream.
DOUBTFUL = LetterOutcome(_RECEIVED.error, is_streamless=True)


class DeadLetterTarget:
    """The dead-letter subject of one consumer.

    :param client: publishes in the account of the stream.
    :param lasts: whether the consumer is in the store of its stream.
    :ivar has_stream: whether a stream is known to store the subject.
    """

    def __init__(
        self,
        subject: bytes,
        client: IInternalClient,
        stream: StreamContext,
        consumer: str,
        *,
        lasts: bool,
    ) -> None:
        self.subject, self.name = subject, subject.decode(errors="replace")
        self._client, self._stream, self._consumer, self._lasts = client, stream, consumer, lasts
        record = OwnRecord.DEAD_LETTER_STREAM.get(stream.store, consumer) if subject else None
        # a leader of 0.6.0 leaves the record when the subject changes
        self.has_stream = bool(record and decode_object(record.data).get("subject") == self.name)
        #: whether a plain subscriber has answered ahead of a stream of this account
        self._is_overtaken = False

    def remember_stream(self) -> None:
        """Expect the acknowledgement of a stream from now on."""
        self.has_stream = True
        if self._lasts:
            data = go_json({"subject": self.name})
            OwnRecord.DEAD_LETTER_STREAM.put(self._stream.store, data, self._consumer)
            self._stream.commits.changed()

    def forget_stream(self) -> None:
        """Delete the record, as the consumer ends or gets another subject."""
        if self.has_stream:
            self.has_stream = False
            OwnRecord.DEAD_LETTER_STREAM.delete(self._stream.store, self._consumer)
            self._stream.commits.changed()

    def has_receiver(self) -> bool:
        """Whether anything subscribes, apart from tools that watch all traffic."""
        account = self._stream.account
        return bool(account.subscribers.exist(account.name, self.subject))

    def send(
        self, payload: bytes, headers: bytes, *, needs_stream: bool
    ) -> Deferred[LetterOutcome]:
        """Publish a dead letter.

        :param needs_stream: whether to pass over the answers of plain subscribers, which are faster
            than a disk.
        """
        account = self._stream.account
        # the link may have closed by the end of the wait
        is_doubtful = needs_stream or account.subscribers.may_be_streams(account.name, self.subject)
        accepts = _is_of_stream if needs_stream or self._is_overtaken else None
        answer = self._client.request(self.subject, payload, _PATIENCE, headers, accepts=accepts)
        # a request that nothing has received has failed by now
        silence = UNRECEIVED if answer.called else DOUBTFUL if is_doubtful else UNCONFIRMED
        outcome = answer.addCallbacks(_read_answer, _unanswered, errbackArgs=(silence,))
        return outcome.addCallback(self._examine)

    def _examine(self, outcome: LetterOutcome) -> LetterOutcome | Deferred[LetterOutcome]:
        if not outcome.is_streamless or outcome is DISCARDED:
            return outcome
        examined: Deferred[LetterOutcome] = self._stream.account.slices.run(
            self._find_stream(outcome)
        )
        return examined

    def _find_stream(self, outcome: LetterOutcome) -> Steps[LetterOutcome]:
        """Find out whether an acknowledgement was to be expected: a stream is silent while it has
        no leader, or its disk hangs."""
        account = self._stream.account
        try:
            names = yield from account.homes.names(self.name)
        except ApiError as error:
            return outcome if outcome is _RECEIVED else LetterOutcome(str(error))
        for name in names:
            hosted = account.streams.get(name)
            config = account.homes.find(name) if hosted is None else hosted.stream.config
            if config is None or not config.no_ack:
                self._is_overtaken |= outcome is _RECEIVED
                return LetterOutcome(f"stream {name} does not answer")
        if outcome is _RECEIVED or outcome is UNRECEIVED:
            return outcome
        if not self.has_receiver():
            return UNRECEIVED
        return DOUBTFUL if names else outcome


def _unanswered(reason: Failure, silence: LetterOutcome) -> LetterOutcome:
    reason.trap(RequestTimeout)
    return silence


def _is_of_stream(answer: InternalMessage) -> bool:
    return _read_answer(answer) is not _RECEIVED


def _read_answer(answer: InternalMessage) -> LetterOutcome:
    """Tell the acknowledgement and the error of a stream from the answer of a plain subscriber."""
    try:
        fields = decode_object(answer.payload if len(answer.payload) <= LONG else b"{}")
    except InvalidJson:
        return _RECEIVED
    if (error := fields.get("error")) is not None:
        text = error.get("description") if hasattr(error, "get") else None
        if text == UNWANTED:
            return DISCARDED
        return LetterOutcome(" ".join(str(text or error).split())[:_LONGEST_ERROR] or "an error")
    return STORED if fields.get("stream") and fields.get("seq") else _RECEIVED
