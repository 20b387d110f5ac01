"""Direct gets: ``$JS.API.DIRECT.GET.<stream>`` answers with the messages themselves.

The answer is the stored message itself, not JSON; headers contain its subject and sequence. Clients
of key-value stores read with these requests.

A request reads the latest changes, and its answers wait until these are durable. It does not see a
part of a change: it waits for purges and rollups, and selects its messages within one step.
After it has waited for the disk, it selects them again.

A short request can have a long answer. So a get from another server also waits while the link to
that server is full.

This is one file because all kinds of gets share that waiting and repeating.
"""

from __future__ import annotations

from collections.abc import Callable, Generator, Iterable, Sequence
from dataclasses import dataclass
from functools import partial
from typing import TYPE_CHECKING, Any, ClassVar, TypeAlias

from twisted.internet.defer import Deferred
from twisted.internet.task import deferLater

from pubsub.health.work_queue import WorkQueue
from pubsub.jetstream import fields as f
from pubsub.jetstream.compiled import compiled_pages
from pubsub.jetstream.fields import InvalidField, JsonFields
from pubsub.jetstream.filters import SubjectFilter, make_filter, make_filter_in_steps
from pubsub.jetstream.limits import API_LEVEL
from pubsub.jetstream.status import status
from pubsub.jetstream.streams import headers as h
from pubsub.jetstream.streams.fetching import NotCached, arrival, load_now, prefetch, retrying
from pubsub.jetstream.streams.pages import Answer, AnswerPage, place_headers
from pubsub.jetstream.streams.search import (
    count,
    each_new_message,
    each_subject,
    is_lost_after,
    last_message,
    last_up_to,
    next_message,
)
from pubsub.jetstream.streams.snapshots import Snapshot
from pubsub.router.subjects import has_wildcard
from pubsub.steps import Hurried
from pubsub.store_interfaces import StoredMessage, StoreFailed, SubjectState
from pubsub.wire.gojson import InvalidJson, decode_plain
from pubsub.wire.headers import get_header
from pubsub.wire.long_json import read_payload

if TYPE_CHECKING:
    from pubsub.jetstream.streams.commits import Commits
    from pubsub.jetstream.streams.view import StreamView
    from pubsub.steps import Steps

__all__ = ["DirectGet", "GetRequest", "GetRefused", "get_subjects", "queue_group", "read_get"]

#: The gets, and about their bytes, above which no more answers are loaded until a commit has ended.
_FEW_BEHIND, _MOST_BEHIND = 32, 32 * 1024 * 1024
#: The gets that may wait for one commit, with a kilobyte each. A longer one counts as several.
_MAX_GETS_BEHIND, _GET_BYTES = 65_536, 1024
#: The gets that are answered in steps at a time: twice the threads that read for one stream.
_MAX_RUNNING = 32
#: Seconds between two checks of a full link.
_POLL_INTERVAL = 0.01
#: The maximum number of subjects in an answer to ``multi_last``.
_MOST_SUBJECTS = 1024
#: The default of ``max_bytes``, unless ``max_pending`` is lower.
_MOST_BYTES = 64 * 1024 * 1024
#: The number of subjects that are read in one step.
_MANY = 1000
#: The same for subjects whose older messages have to be searched.
_FEW = 16
#: How often a request is answered again because the changes that it has read were lost.
_ATTEMPTS = 3
#: How often ``multi_last`` selects its messages. Each attempt fetches at least one more of them.
_SELECTIONS = _MOST_SUBJECTS + 1
#: The bytes up to which a request is parsed at once, and its subject within all limits.
_SHORT = 256
#: The bytes above which a single message counts towards ``_MOST_BEHIND`` with its own size.
_LARGE = 16 * 1024
_NOT_FOUND = status(404, "Message Not Found")
_OVERLOADED = status(429, "Too Many Requests")
#: above all sequences
_NO_LIMIT = 2**64
#: The number of messages that are sent in one step: by Python code, and by compiled code.
_TOGETHER, _TOGETHER_COMPILED = 32, 512

#: A function that publishes several answers to a reply subject.
Sender: TypeAlias = "Callable[[bytes], object]"
#: Returns whether the link for the answers is full. For a local client it is ``bool``: never.
IsFull: TypeAlias = Callable[[], bool]
#: The answers; ``None`` where the work can be interrupted.
Found: TypeAlias = Generator["Answer | Sender | Deferred[Any] | None"]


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

    def selection(self) -> SubjectFilter | None:
        """The filter of a search for the last message, or for the next ones."""
        return make_filter([self.last_by_subj or self.next_by_subj])

    def check_result(self, subject: bytes) -> None:
        """Raise an exception if the requester may not read the single message that was found."""


def get_subjects(stream: str) -> tuple[bytes, bytes]:
    """The subjects of the gets for a stream: with a request, and with a subject instead."""
    head = f"$JS.API.DIRECT.GET.{stream}".encode()
    return head, head + b".>"


def queue_group(domain: str) -> bytes:
    """The group of all that answer gets. Clients cannot join it, so exactly one server answers; and
    a get must not go to a stream of the same name in another domain instead."""
    return b"_sys_.%b" % domain.encode() if domain else b"_sys_"


class GetRefused(Exception):
    """A get is answered with a status."""

    def __init__(self, code: int, text: str) -> None:
        super().__init__(text)
        self.headers = status(code, text)


class _Outdated(Exception):
    """A selected message was removed while the request waited for the disk."""


class DirectGet:
    """Answers the direct gets of one stream.

    :param commits: those that answers wait for. A follower has none, and answers at once.
    """

    def __init__(self, stream: StreamView, commits: Commits | None = None) -> None:
        self._stream = stream
        self._commits = commits
        self._name = stream.config.name
        #: the number of requests that are being answered in steps, or wait for that
        self.running = 0
        #: The gets that have found their link full wait apart, so that they delay no others.
        self._queues: dict[bool, WorkQueue] = {}
        #: the number of ended commits at the last get, and the gets that wait for the next one
        self._ended = self._behind = 0
        #: the bytes of the large messages that are loaded, and wait for a commit
        self._loaded = 0
        self._reader = compiled_pages(stream)
        self._together = _TOGETHER if self._reader is None else _TOGETHER_COMPILED

    def answer(self, subject: bytes, reply: bytes, body: bytes, headers: bytes = b"") -> None:
        """Answer a request.

        :param subject: the rest of the request's subject after the name of the stream.
        """
        if not reply:
            return
        level = get_header(headers, h.REQUIRED_API_LEVEL) if headers else None
        commits = self._commits
        is_full = getattr(self._stream.account.requester(), "is_reply_path_full", bool)
        if level and h.read_number(level) > API_LEVEL:
            self._stream.outlet.publish(reply, b"", headers=status(412, "Required Api Level"))
        elif not self._admits(len(body)):
            self._refuse_excess(reply)
        elif commits is not None and self._behind > _FEW_BEHIND and self._holds_too_much():
            self.running += 1
            later = partial(self._fetched, None, subject, reply, is_full, body, b"", 0)
            commits.after(later, lambda _: later(), confirmed=False)
        elif not self._answer_at_once(subject, reply, is_full, body):
            self._begin(subject, reply, is_full, body, _ATTEMPTS)

    def answer_parsed(self, request: GetRequest, reply: bytes) -> None:
        """Answer a request that :func:`read_get` has returned."""
        if not reply:
            return
        if self._admits(_size(request)):
            self._begin(b"", reply, bool, request, _ATTEMPTS)
        else:
            self._refuse_excess(reply)

    def refuse(self, reply: bytes, reason: str) -> None:
        """Answer a request with an error."""
        if reply:
            self._stream.outlet.publish(reply, b"", headers=status(500, reason))

    def _admits(self, size: int) -> bool:
        """Count a get among those that wait for a commit; return whether there is room for it."""
        commits = self._commits
        if commits is None:
            return True
        if commits.ended != self._ended or commits.ended == commits.begun:
            self._ended, self._behind = commits.ended, 0
        self._behind += 1 + size // _GET_BYTES
        return self._behind <= _MAX_GETS_BEHIND

    def _refuse_excess(self, reply: bytes) -> None:
        if not self._stream.closed:
            self._stream.overload.add("direct_gets", "it refuses direct gets", sender=reply)
            self._stream.outlet.publish(reply, b"", headers=_OVERLOADED)

    def _is_abandoned(self, reply: bytes) -> bool:
        """Whether a get in a backlog has lost its client. The others need not wait for it."""
        return self.running > _MAX_RUNNING and not self._stream.outlet.has_interest(reply)

    def _holds_too_much(self) -> bool:
        """Whether further gets have to wait before they load their messages, as a commit hangs."""
        store = self._stream.store
        return bool(self._behind * store.size > _MOST_BEHIND * store.messages)

    def _begin(
        self, subject: bytes, reply: bytes, is_full: IsFull, body: bytes | GetRequest, attempts: int
    ) -> None:
        def counted() -> Steps[None]:
            try:
                yield from self._answer(subject, reply, is_full, body, attempts)
            finally:
                self.running -= 1

        def refuse() -> None:
            self.running -= 1
            self._refuse_excess(reply)

        self.running += 1
        if (must_wait := is_full()) not in self._queues:
            self._queues[must_wait] = WorkQueue(self._stream.account.slices, _MAX_RUNNING)
        self._queues[must_wait].add(counted(), len(subject) + len(reply) + _size(body), refuse)

    def _answer_at_once(
        self,
        subject: bytes,
        reply: bytes,
        is_full: IsFull,
        body: bytes,
        key: bytes = b"",
        seq: int = 0,
    ) -> bool:
        """Answer the requests of key-value clients, for the last message of a subject or for a
        sequence, unless there is more to do than to load it; return whether that is done.

        This has the same result as :meth:`_answer`, but takes a fraction of its time.

        :param key: and ``seq``: the request, if it was parsed before.
        """
        stream = self._stream
        if not body:
            key = subject
        elif not seq:
            key, seq = (b"", 0) if subject else _read_simple(body)
        if stream.rollups or stream.closed or stream.expiring is not None:
            return False
        if self._loaded > _MOST_BEHIND or is_full():
            return False
        if key:
            if len(key) > _SHORT or not key.isascii() or b"*" in key or b">" in key:
                return False
            state = stream.store.subject_state(key)
            if state is None:
                send = partial(stream.outlet.publish, reply, b"", headers=_NOT_FOUND)
                stream.answer(
                    send, lambda _: self._begin(subject, reply, is_full, body, _ATTEMPTS - 1)
                )
                return True
            seq = state.last
        elif not seq or stream.purges:
            return False
        is_durable = seq <= stream.visible
        try:
            answer = self._load_one(seq, reply, is_durable)
        except NotCached as miss:
            self.running += 1
            miss.ready.addCallback(self._fetched, subject, reply, is_full, body, key, seq)
            return True
        if answer is None:
            return False

        def lost(failure: StoreFailed) -> None:
            # on a full disk, each commit may fail: the answer must not depend on those of others
            now = stream.store.subject_state(key) if is_durable and not stream.closed else None
            if now is not None and now.last == seq:
                answer()
            else:
                self._begin(subject, reply, is_full, body, _ATTEMPTS)

        stream.answer(answer, lost)
        return True

    def _fetched(
        self,
        failure: StoreFailed | None,
        subject: bytes,
        reply: bytes,
        is_full: IsFull,
        body: bytes,
        key: bytes,
        seq: int,
    ) -> None:
        """Start again after a cache miss or a commit. Thousands of requests may have waited."""
        self.running -= 1
        stream = self._stream
        if failure is not None and not stream.closed:
            self._send(reply, [(b"", status(500, str(failure)))])
            return
        if self._is_abandoned(reply):
            return
        has_time = self.running < _TOGETHER or stream.account.slices.has_time()
        if not (has_time and self._answer_at_once(subject, reply, is_full, body, key, seq)):
            self._begin(subject, reply, is_full, body, _ATTEMPTS)

    def _load_one(self, seq: int, reply: bytes, is_durable: bool) -> Callable[[], object] | None:
        """A function that sends a message; ``None`` if that cannot be loaded at once."""
        store = self._stream.store
        # the compiled reader has only what is in the files
        if is_durable and self._reader is not None and (packed := self._reader.one(seq)):
            if packed.end > _LARGE:
                self._count_until_sent(packed.end)
            return partial(packed.send, reply)
        try:
            message = load_now(store, seq)
        except StoreFailed:
            return None
        if message is None:
            return None
        if len(message.payload) > _LARGE:
            self._count_until_sent(len(message.payload))
        headers = place_headers(self._name, message)
        return partial(self._stream.outlet.publish, reply, message.payload, headers=headers)

    def _count_until_sent(self, size: int) -> None:
        def release(failure: StoreFailed | None = None) -> None:
            self._loaded -= size

        self._loaded += size
        self._stream.answer(release, release)

    def _answer(
        self, subject: bytes, reply: bytes, is_full: IsFull, body: bytes | GetRequest, attempts: int
    ) -> Steps[None]:
        """Send the answers when the messages are durable, some of them in each step."""
        stream = self._stream
        answers: list[Answer | Sender] = []
        has_sent = has_failed = is_batch = False

        def send(some: list[Answer | Sender]) -> None:
            nonlocal has_sent
            if not has_failed:
                has_sent = True
                self._send(reply, some)

        def lost(failure: StoreFailed) -> None:
            nonlocal has_failed
            if not has_failed and (has_sent or attempts == 1):
                self._send(reply, [(b"", status(500, str(failure)))])
            elif not has_failed:
                self._begin(subject, reply, is_full, body, attempts - 1)
            has_failed = True

        try:
            if isinstance(body, GetRequest):
                request = body
            else:
                request = yield from read_get(subject.decode(errors="replace"), body)
            is_batch = bool(request.batch or request.multi_last)
            yield from self._wait_for_room(is_full)
            if self._is_abandoned(reply):
                return
            for answer in () if stream.closed else self._find(request):
                waiting = None
                if answer is None or isinstance(answer, Deferred):
                    waiting = answer
                else:
                    answers.append(answer)
                    if len(answers) < _TOGETHER:
                        continue
                if answers:
                    stream.answer(partial(send, answers), lost)
                answers = []
                yield waiting
                has_waited = yield from self._wait_for_room(is_full)
                if (has_waited or isinstance(waiting, Hurried)) and not stream.closed:
                    yield from self._wait_for_removals(request.last_by_subj.encode())
                if has_failed or stream.closed:
                    return
        except GetRefused as refused:
            answers.append((b"", refused.headers))
        except StoreFailed as error:
            answers.append((b"", status(500, str(error))))
        if answers and not stream.closed:
            stream.answer(partial(send, answers), lost)
            last = answers[-1]
            if is_batch or (isinstance(last, tuple) and len(last[0]) > _LARGE):
                yield from self._wait_until_sent()

    def _wait_for_room(self, is_full: IsFull) -> Steps[bool]:
        """Wait while the link for the answers is full; return whether it was. A link that does not
        drain is closed, and then counts as empty."""
        if not is_full():
            return False
        stream, clock = self._stream, self._stream.account.clock
        while is_full() and not stream.closed:
            yield deferLater(clock, _POLL_INTERVAL)
        return True

    def _wait_until_sent(self) -> Steps[None]:
        """Keep a get's place in the queue while its messages wait in memory for a commit."""
        sent: Deferred[object] = Deferred()
        self._stream.answer(partial(sent.callback, None), sent.callback)
        if not sent.called:
            yield sent

    def _send(self, reply: bytes, answers: list[Answer | Sender]) -> None:
        for answer in answers:
            if isinstance(answer, tuple):
                payload, headers = answer
                self._stream.outlet.publish(reply, payload, headers=headers)
            else:
                answer(reply)

    def _find(self, request: GetRequest) -> Found:
        """The payloads and headers of the answers."""
        yield from self._wait_for_removals(request.last_by_subj.encode())
        if request.multi_last:
            yield from self._last_of_each(request)
        elif request.batch:
            yield from self._batch(request)
        else:
            message = yield from self._one(request)
            if message is None:
                raise GetRefused(404, "Message Not Found")
            request.check_result(message.subject)
            headers = b"" if request.no_hdr else place_headers(self._name, message)
            yield message.payload, headers

    def _wait_for_removals(self, subject: bytes = b"") -> Steps[None]:
        """Wait for the purges and rollups that have begun, and for overdue expiry.

        :param subject: the one whose last message is requested. A purge removes that message after
            the others, so a key does not have to wait: it has its value, or none.
        """
        stream = self._stream
        is_purged = stream.purges and (not subject or has_wildcard(subject))
        if stream.rollups or is_purged or stream.expiring is not None:
            yield self._stream.work.run(tuple)

    def _one(self, request: GetRequest) -> Steps[StoredMessage | None]:
        store = self._stream.store
        if request.last_by_subj:
            selected = request.selection()
            return (yield from last_message(store, selected))
        if request.next_by_subj or request.start_time:
            selected = request.selection()
            return (yield from next_message(store, selected, (yield from self._start(request))))
        return (yield from retrying(load_now, store, request.seq))

    def _start(self, request: GetRequest) -> Steps[int]:
        if not request.start_time:
            return request.seq
        return (yield from retrying(self._stream.seq_at, request.start_time))

    def _batch(self, request: GetRequest) -> Found:
        """Several messages in order, then a status with the number of remaining ones."""
        store, selected = self._stream.store, request.selection()
        start = yield from self._start(request)
        last_seq = store.last_seq
        left = yield from count(store, selected, start)
        page, seq = self._page(request, request.batch, left, plain=request.no_hdr), max(start, 1)
        while seq and not page.is_full:
            found, seq = store.search(selected, seq, min(self._together, page.wanted))
            page.left = max(page.left, len(found))
            try:
                yield from self._load(page, list(found), skip_lost=True)
            except _Outdated:
                seq = max(page.last + 1, start)
                page.left = left = yield from count(store, selected, seq)
            if seq and not page.is_full:
                # it can take many searches to find the next message
                yield None
        if not (page.last or left):
            raise GetRefused(404, "Message Not Found")
        if store.last_seq != last_seq:
            page.left = yield from count(store, selected, max(page.last + 1, start))
        yield page.end()

    def _page(self, request: GetRequest, wanted: int, left: int, *, plain: bool) -> AnswerPage:
        # a negative limit still allows one message
        room = max(request.max_bytes or min(self._stream.account.max_pending, _MOST_BYTES), 1)
        return AnswerPage(self._name, wanted, room, left, plain=plain)

    def _load(self, page: AnswerPage, seqs: list[int], *, skip_lost: bool = False) -> Found:
        """The answers with these messages, until the page is full. They exist at the call, and are
        sent even if they are removed between two steps.

        :param skip_lost: leave damaged messages out.
        :raises StoreFailed: a message cannot be read.
        :raises _Outdated: the messages have to be selected again.
        """
        with Snapshot(self._stream, seqs, _MOST_BYTES) as snapshot:
            yield from self._load_from(snapshot, page, seqs, skip_lost)

    def _load_from(
        self, snapshot: Snapshot, page: AnswerPage, seqs: list[int], skip_lost: bool
    ) -> Found:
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
            if snapshot.is_outdated:
                raise _Outdated
            try:
                message = snapshot.load(seqs[number])
            except NotCached as miss:
                if miss.is_new:
                    prefetch(store, seqs[number + 1 : number + page.wanted])
                if skip_lost:
                    number += yield from is_lost_after(miss, store, seqs[number])
                else:
                    yield from arrival(miss.ready)
                if snapshot.has_removals:
                    raise _Outdated from None
                continue
            except StoreFailed:
                if not skip_lost or seqs[number] not in store.lost:
                    raise
                message = None
            if message is not None:
                yield page.add(message)
            number += 1

    def _subjects(
        self, patterns: Sequence[str], selected: SubjectFilter | None, limit: int
    ) -> Steps[Iterable[bytes]]:
        """The subjects that match one of the patterns, which ``selected`` consists of.

        :raises GetRefused: too many of them have a message up to the sequence ``limit``.
        """
        literals: dict[bytes, None] = {}
        for number, pattern in enumerate(map(str.encode, patterns), 1):
            if has_wildcard(pattern):
                break
            literals[pattern] = None
            if number % _MANY == 0:
                yield
        else:
            return literals
        found: list[bytes] = []

        def add(subject: bytes, state: SubjectState) -> None:
            if state.first <= limit:
                found.append(subject)
            if len(found) > _MOST_SUBJECTS:
                raise GetRefused(413, "Too Many Results")

        yield from each_subject(self._stream.store, selected, add)
        return found

    def _lasts(self, patterns: Sequence[str], limit: int) -> Steps[list[int]]:
        """The last message up to a sequence of each matching subject, as it is in the last step."""
        patterns, selected = yield from make_filter_in_steps(patterns)
        if not patterns:
            return []
        store = self._stream.store
        lasts: dict[bytes, int] = {}

        def add(subject: bytes) -> None:
            state = store.subject_state(subject)
            last = state.last if state is not None else 0
            if last > limit:
                last = last_up_to(store, subject, limit)
            lasts[subject] = last
            if not last:
                del lasts[subject]
            if len(lasts) > _MOST_SUBJECTS:
                raise GetRefused(413, "Too Many Results")

        start, together = store.last_seq, _MANY if limit > store.last_seq else _FEW
        subjects = yield from self._subjects(patterns, selected, limit)
        for number, subject in enumerate(subjects, 1):
            add(subject)
            if number % together == 0:
                yield
        yield from self._wait_for_removals()
        if limit > start:
            yield from each_new_message(
                store, selected, start, lambda seq: add(store.subject_of(seq))
            )
        for subject, seq in [*lasts.items()]:
            if not store.subject_of(seq) or (store.last_seq != start and limit > store.last_seq):
                add(subject)
        return sorted(lasts.values())

    def _last_of_each(self, request: GetRequest) -> Found:
        """The last message of each subject, up to an optional sequence or time."""
        for _ in range(_SELECTIONS):
            # the answers show one moment, so none is sent before all are read
            answers: list[Answer | Sender | None] = []
            try:
                for each in self._last_of_each_once(request):
                    if each is None or isinstance(each, Deferred):
                        answers += [None] if answers and answers[-1] else []
                        yield each
                    else:
                        answers.append(each)
                        if len(answers) % _TOGETHER == 0:
                            yield None
            except _Outdated:
                continue
            yield from answers
            return
        raise StoreFailed("the messages are replaced faster than the disk reads them")

    def _last_of_each_once(self, request: GetRequest) -> Found:
        store, limit = self._stream.store, request.up_to_seq or _NO_LIMIT
        if request.up_to_time:
            end = yield from retrying(self._stream.seq_at, request.up_to_time)
            limit = end - 1 if end <= store.last_seq else limit
        lasts = yield from self._lasts(request.multi_last, limit)
        found = [seq for seq in lasts if seq >= request.seq]
        limit = store.last_seq if limit == _NO_LIMIT else limit
        if not lasts:
            raise GetRefused(404, "No Results")
        wanted = request.batch if request.batch > 0 else len(found)
        page = self._page(request, wanted, len(found), plain=False)
        yield from self._load(page, found)
        yield page.end((b"Nats-UpTo-Sequence", b"%d" % limit))


def _size(body: bytes | GetRequest) -> int:
    """The approximate bytes of a request."""
    return len(body) if isinstance(body, bytes) else sum(map(len, body.multi_last))


def _read_simple(body: bytes) -> tuple[bytes, int]:
    """The subject or the sequence in a request that has nothing else; otherwise neither."""
    try:
        value = decode_plain(body) if len(body) <= _SHORT else None
    except InvalidJson:
        value = None
    if isinstance(value, dict) and len(value) == 1:
        if type(seq := value.get("seq")) is int and 0 < seq < _NO_LIMIT:
            return b"", seq
        if type(subject := value.get("last_by_subj")) is str:
            return subject.encode(), 0
    return b"", 0


def read_get(subject: str, body: bytes) -> Steps[GetRequest]:
    """Parse a request.

    :raises GetRefused: the request is invalid.
    """
    if not body and not subject:
        raise GetRefused(408, "Empty Request")
    try:
        request = yield from read_payload(
            body or b"null", lambda value: GetRequest.from_json(value, unknown=lambda name: None)
        )
        if subject:
            if not request.is_empty or request.batch or request.up_to_seq or request.up_to_time:
                raise GetRefused(408, "Bad Request")
            return GetRequest.from_json({"last_by_subj": subject, "no_hdr": request.no_hdr})
    except InvalidJson, InvalidField:
        raise GetRefused(408, "Malformed Request") from None
    if request.is_empty:
        raise GetRefused(408, "Empty Request")
    if request.is_contradictory:
        raise GetRefused(408, "Bad Request")
    return request
