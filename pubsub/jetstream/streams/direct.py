"""Direct gets: ``$JS.API.DIRECT.GET.<stream>`` answers with the messages themselves.

The answer is the stored message itself, not JSON; headers contain its subject and sequence. Clients
of key-value stores read with these requests.
"""

from __future__ import annotations

from collections.abc import Callable, Generator, Iterable, Sequence
from functools import partial
from typing import TYPE_CHECKING, Any, ClassVar, TypeAlias

from twisted.internet.defer import Deferred

from pubsub.dataclass import dataclass
from pubsub.gojson import InvalidJson
from pubsub.jetstream import fields as f
from pubsub.jetstream.compiled import compiled_pages
from pubsub.jetstream.fields import InvalidField, JsonFields
from pubsub.jetstream.filters import SubjectFilter, make_filter
from pubsub.jetstream.status import status
from pubsub.jetstream.streams.fetching import fetch, fetched
from pubsub.jetstream.streams.pages import Answer, AnswerPage, place_headers
from pubsub.jetstream.streams.search import count, each_subject, last_message, next_message
from pubsub.long_json import read_payload
from pubsub.router.subjects import has_wildcard
from pubsub.store_interfaces import StoredMessage, StoreFailed

if TYPE_CHECKING:
    from pubsub.jetstream.streams.context import StreamContext
    from pubsub.steps import Steps

__all__ = ["DirectGet", "GetRequest"]

#: The maximum number of subjects in an answer to ``multi_last``.
_MOST_SUBJECTS = 1024
#: The default of ``max_bytes``: the maximum pending output of a connection.
_MOST_BYTES = 64 * 1024 * 1024
#: The number of subjects that are read in one step.
_MANY = 1000
#: The number of messages that are sent in one step: by Python code, and by compiled code.
_TOGETHER, _TOGETHER_COMPILED = 32, 512

#: A function that publishes several answers to a reply subject.
Sender: TypeAlias = "Callable[[bytes], object]"
#: The answers; ``None`` where the work can be interrupted.
Found: TypeAlias = Generator["Answer | Sender | Deferred[Any] | None", None, None]


@dataclass(frozen=True)
class GetRequest(JsonFields):
    """The fields of a request, which select messages."""

    go_name: ClassVar[str] = "JSApiMsgGetRequest"
    seq: int = f.integer("seq", kind="uint64")
    last_by_subj: str = f.subject("last_by_subj")
    next_by_subj: str = f.subject("next_by_subj")
    batch: int = f.integer("batch")
    max_bytes: int = f.integer("max_bytes")
    start_time: int = f.moment("start_time", zero_is_set=True)
    multi_last: tuple[str, ...] = f.subjects("multi_last")
    up_to_seq: int = f.integer("up_to_seq", kind="uint64")
    up_to_time: int = f.moment("up_to_time", zero_is_set=True)
    no_hdr: bool = f.flag("no_hdr")

    @property
    def is_empty(self) -> bool:
        """Whether the request selects no message."""
        wanted = (self.seq, self.last_by_subj, self.next_by_subj, self.multi_last, self.start_time)
        return not any(wanted)

    @property
    def is_contradictory(self) -> bool:
        """Whether the request has fields that exclude each other."""
        by_last = self.last_by_subj and (
            self.seq or self.start_time or self.next_by_subj or self.batch or self.multi_last
        )
        return bool(
            by_last
            or (self.seq and self.start_time)
            or (self.next_by_subj and self.multi_last)
            or (self.up_to_seq and self.up_to_time)
        )


class _Refused(Exception):
    def __init__(self, code: int, text: str) -> None:
        super().__init__(text)
        self.headers = status(code, text)


class DirectGet:
    """Answers the direct gets of one stream."""

    def __init__(self, stream: StreamContext) -> None:
        self._stream = stream
        self._name = stream.config.name
        self._reader = compiled_pages(stream)
        self._together = _TOGETHER if self._reader is None else _TOGETHER_COMPILED

    def answer(self, subject: bytes, reply: bytes, body: bytes) -> None:
        """Answer a request.

        :param subject: the rest of the request's subject after the name of the stream.
        """
        if reply and not (subject and not body and self._answer_last(subject, reply)):
            text = subject.decode(errors="replace")
            self._stream.account.slices.begin(self._answer(text, reply, body))

    def _answer_last(self, subject: bytes, reply: bytes) -> bool:
        """Answer the most frequent request, for the last message of a subject, if there is one.

        This has the same result as :meth:`_answer`, but takes a quarter of its time.
        """
        store = self._stream.store
        state = store.subject_state(subject)
        if state is None or fetch(store, state.last) is not None:
            return False
        try:
            message = store.load(state.last)
        except StoreFailed:
            return False
        if message is not None:
            headers = place_headers(self._name, message)
            self._stream.commits.after(
                partial(self._stream.outlet.publish, reply, message.payload, headers=headers)
            )
        return message is not None

    def _answer(self, subject: str, reply: bytes, body: bytes) -> Steps[None]:
        """Send the answers when the messages are durable, some of them in each step."""
        answers: list[Answer | Sender] = []
        try:
            request = yield from _read(subject, body)
            for answer in self._find(request):
                waiting = None
                if answer is None or isinstance(answer, Deferred):
                    waiting = answer
                else:
                    answers.append(answer)
                    if len(answers) < _TOGETHER:
                        continue
                self._send_later(reply, answers)
                answers = []
                yield waiting
        except _Refused as refused:
            answers.append((b"", refused.headers))
        except StoreFailed as error:
            answers.append((b"", status(500, str(error))))
        self._send_later(reply, answers)

    def _send_later(self, reply: bytes, answers: list[Answer | Sender]) -> None:
        if answers and not self._stream.closed:
            self._stream.commits.after(partial(self._send, reply, answers))

    def _send(self, reply: bytes, answers: list[Answer | Sender]) -> None:
        for answer in answers:
            if isinstance(answer, tuple):
                payload, headers = answer
                self._stream.outlet.publish(reply, payload, headers=headers)
            else:
                answer(reply)

    def _find(self, request: GetRequest) -> Found:
        """The payloads and headers of the answers."""
        if request.multi_last:
            yield from self._last_of_each(request)
        elif request.batch:
            yield from self._batch(request)
        else:
            message = yield from self._one(request)
            if message is None:
                raise _Refused(404, "Message Not Found")
            headers = b"" if request.no_hdr else place_headers(self._name, message)
            yield message.payload, headers

    def _one(self, request: GetRequest) -> Steps[StoredMessage | None]:
        store = self._stream.store
        if request.last_by_subj:
            selected = make_filter([request.last_by_subj])
            return (yield from last_message(store, selected, fetching=True))
        if request.next_by_subj or request.start_time:
            selected = make_filter([request.next_by_subj])
            return (yield from next_message(store, selected, self._start(request)))
        yield from fetched(store, request.seq)
        return store.load(request.seq)

    def _start(self, request: GetRequest) -> int:
        return self._stream.store.seq_at(request.start_time) if request.start_time else request.seq

    def _batch(self, request: GetRequest) -> Found:
        """Several messages in order, then a status with the number of remaining ones."""
        store, selected = self._stream.store, make_filter([request.next_by_subj])
        first = yield from next_message(store, selected, self._start(request))
        if first is None:
            raise _Refused(404, "Message Not Found")
        left = yield from count(store, selected, first.seq)
        page, seq = self._page(request, request.batch, left, plain=request.no_hdr), first.seq
        while seq and not page.is_full:
            found, seq = store.search(selected, seq, min(self._together, page.wanted))
            yield from self._load(page, list(found), skip_lost=True)
            if seq and not page.is_full:
                # it can take many searches to find the next message
                yield None
        yield page.end()

    def _page(self, request: GetRequest, wanted: int, left: int, *, plain: bool) -> AnswerPage:
        # a negative limit still allows one message
        room = max(request.max_bytes or _MOST_BYTES, 1)
        return AnswerPage(self._name, wanted, room, left, plain=plain)

    def _load(self, page: AnswerPage, seqs: list[int], *, skip_lost: bool = False) -> Found:
        """The answers with these messages, until the page is full.

        :param skip_lost: leave damaged messages out.
        :raises StoreFailed: a message cannot be read.
        """
        store, number = self._stream.store, 0
        while number < len(seqs) and not page.is_full:
            some = seqs[number : number + self._together]
            answers = self._reader.add_all(page, some) if self._reader is not None else ()
            if answers:
                yield answers.send
                number += len(answers)
                if not page.is_full:
                    yield None
                continue
            # perhaps a message that was removed or damaged, or has to be fetched
            yield from fetched(store, seqs[number])
            try:
                message = store.load(seqs[number])
            except StoreFailed:
                if not skip_lost or seqs[number] not in store.lost:
                    raise
                message = None
            if message is not None:
                yield page.add(message)
            number += 1

    def _subjects(self, patterns: Sequence[str]) -> Generator[None, None, Iterable[bytes]]:
        """The subjects that match one of the patterns."""
        literals: dict[bytes, None] = {}
        for number, pattern in enumerate(map(str.encode, patterns), 1):
            if not pattern or has_wildcard(pattern):
                break
            literals[pattern] = None
            if number % _MANY == 0:
                yield
        else:
            return literals
        selected = make_filter(patterns)
        if selected is not None:
            yield from selected.prepare()
        found: list[bytes] = []
        yield from each_subject(
            self._stream.store, selected, lambda subject, state: found.append(subject)
        )
        return found

    def _last_of_each(self, request: GetRequest) -> Found:
        """The last message of each subject, up to an optional sequence or time."""
        store = self._stream.store
        limit = request.up_to_seq or store.last_seq
        if request.up_to_time:
            limit = store.seq_at(request.up_to_time) - 1
        found = []
        for subject in (yield from self._subjects(request.multi_last)):
            state = store.subject_state(subject)
            last = state.last if state is not None else 0
            if last > limit:
                older = store.last_message(SubjectFilter([subject]), limit)
                last = older.seq if older is not None else 0
            if last:
                found.append(last)
            if len(found) > _MOST_SUBJECTS:
                raise _Refused(413, "Too Many Results")
            yield None
        found = sorted(seq for seq in found if seq >= request.seq)
        if not found:
            raise _Refused(404, "No Results")
        wanted = request.batch if request.batch > 0 else len(found)
        page = self._page(request, wanted, len(found), plain=False)
        yield from self._load(page, found)
        yield page.end((b"Nats-UpTo-Sequence", b"%d" % limit))


def _read(subject: str, body: bytes) -> Steps[GetRequest]:
    """Parse a request.

    :raises _Refused: the request is invalid.
    """
    if not body and not subject:
        raise _Refused(408, "Empty Request")
    try:
        request = yield from read_payload(
            body or b"null", lambda value: GetRequest.from_json(value, unknown=lambda name: None)
        )
        if subject:
            if not request.is_empty or request.batch:
                raise _Refused(408, "Bad Request")
            return GetRequest.from_json({"last_by_subj": subject, "no_hdr": request.no_hdr})
    except (InvalidJson, InvalidField):
        raise _Refused(408, "Malformed Request") from None
    if request.is_empty:
        raise _Refused(408, "Empty Request")
    if request.is_contradictory:
        raise _Refused(408, "Bad Request")
    return request
