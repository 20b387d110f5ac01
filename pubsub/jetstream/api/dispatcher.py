"""Dispatches requests to JetStream's API to their handlers, and publishes the answers."""

from __future__ import annotations

import re
from collections import deque
from collections.abc import Callable, Mapping, Sequence
from dataclasses import replace
from functools import cache, lru_cache, partial
from types import GeneratorType
from typing import TYPE_CHECKING, Any, cast

from twisted.internet.defer import Deferred, fail, gatherResults
from twisted.logger import Logger
from twisted.python.failure import Failure

from pubsub.grants.labels import LABELLED, original_subject
from pubsub.grants.rights import NotGranted
from pubsub.jetstream import errors
from pubsub.jetstream.advisories import describe_client
from pubsub.jetstream.api import account as account_api
from pubsub.jetstream.api import backups, cluster, consumers, streams
from pubsub.jetstream.api.entry import ApiEntry, EnteredRequest, refusal, send_answer
from pubsub.jetstream.api.labelled import find_relay, report, restrict
from pubsub.jetstream.api.requests import ApiRequest, Audit, Body, EncodedAnswer, Row
from pubsub.jetstream.errors import ApiError
from pubsub.jetstream.service_rules import announce_change
from pubsub.jetstream.streams.work import StreamWork
from pubsub.jetstream.timeouts import REQUEST_TIMEOUT
from pubsub.runtime.end_of_turn import EndOfTurnCall
from pubsub.steps import NOTICEABLE, report_operation, result_of
from pubsub.store_interfaces import StoreFailed
from pubsub.values.jetstream import API_SUBJECTS
from pubsub.wire.gojson import InvalidJson, go_json, omit_empty

if TYPE_CHECKING:
    from pubsub.interfaces import IInternalClient, ILinkHandler, InternalMessage
    from pubsub.jetstream.interfaces import IAdvisories
    from pubsub.jetstream.lifecycle.account import JetStreamAccount
    from pubsub.steps import Steps

__all__ = ["PREFIX", "ROWS", "Dispatcher", "Refusals", "audit", "find_row"]

PREFIX = "$JS.API."
#: all requests that this server answers
ROWS: tuple[Row, ...] = (
    *account_api.ROWS,
    *streams.ROWS,
    *backups.ROWS,
    *consumers.ROWS,
    *cluster.ROWS,
)
#: By the first two tokens of their subjects, which are never wildcards. Each has a pattern whose
#: groups are the names in a subject.
_BY_START: dict[tuple[str, ...], list[tuple[Row, str]]] = {}
for _row in ROWS:
    _pattern = _row.subject.replace(".", "[.]").replace("*", "([^.]*)").replace(">", "(.*)")
    _BY_START.setdefault(tuple(_row.subject.split(".")[:2]), []).append((_row, f"(?s){_pattern}"))
#: on first use, for a quick start
_compiled = cache(re.compile)

#: The maximum number of bytes of a request that its advisory contains. A megabyte that JSON has to
#: escape takes tens of milliseconds.
_AUDITED = 32 * 1024
#: The number of subjects or sources from which on an answer is encoded in steps.
_MANY = 250


@lru_cache(maxsize=256)
def find_row(subject: bytes) -> tuple[Row, Sequence[str]] | None:
    """The row that matches the subject of a request, and the names in the subject."""
    if subject.startswith(LABELLED):
        subject = original_subject(subject)
        if relay := find_relay(subject):
            return relay
    text = subject.decode(errors="replace").removeprefix(PREFIX)
    for row, pattern in _BY_START.get(tuple(text.split(".", 2)[:2]), ()):
        if found := _compiled(pattern).fullmatch(text):
            return row, found.groups()[::-1] if row.names_account else found.groups()
    return None


def audit(
    advisories: IAdvisories,
    server: str,
    describe_requester: Callable[[], Mapping[str, Any]],
    request: InternalMessage,
    answer: bytes,
) -> None:
    """Publish the advisory about a request and its answer."""
    if advisories.is_wanted("API"):
        fields = {
            "server": server,
            "client": describe_requester(),
            "subject": original_subject(request.subject).decode(errors="replace"),
            **omit_empty(request=request.payload[:_AUDITED].decode(errors="replace")),
            "response": answer.decode(),
        }
        advisories.publish("api_audit", "API", fields)


class Refusals:
    """Refuses the API requests of an account without JetStream.

    :param is_silent: whether a request gets no answer from here, as another server may answer it.
    :param is_addressed: whether the current request, with this subject, is for this JetStream.
    :param refused: called with each request and its answer.
    :param is_system: whether this is the system account.
    """

    def __init__(
        self,
        client: IInternalClient,
        is_silent: Callable[[Row, InternalMessage], bool],
        is_addressed: Callable[[bytes], bool],
        refused: Callable[[InternalMessage, bytes], object],
        *,
        is_system: bool,
    ) -> None:
        self._client = client
        self._refused = refused
        self._is_system = is_system
        self._is_silent = is_silent
        self._is_addressed = is_addressed
        for subject in API_SUBJECTS:
            client.subscribe(subject.encode(), self.received)

    def received(self, message: InternalMessage) -> None:
        """Refuse a request."""
        found = find_row(message.subject)
        if found is None or not message.reply or self._is_silent(found[0], message):
            return
        if not self._is_addressed(message.subject):
            return
        row = found[0]
        if self._is_system and not (row.names_account or row in account_api.ROWS):
            # nats-server refuses these before it looks for their handler
            row = replace(row, type="system", always={})
        answer = refusal(row, ApiError(errors.NOT_ENABLED_FOR_ACCOUNT))
        send_answer(self._client, row, message.reply, answer)
        self._refused(message, answer)

    def close(self) -> None:
        """Unsubscribe, as the account has JetStream now."""
        self._client.close()


class Dispatcher:
    """Answers the API requests of one account.

    :param strict: refuse requests with unknown fields.
    :param route: in a cluster, takes each request, and calls :meth:`answer` on the right server.
    :param is_addressed: whether the current request, with this subject, is for this JetStream.
    """

    _log = Logger()

    def __init__(
        self,
        account: JetStreamAccount,
        advisories: IAdvisories,
        entry: ApiEntry,
        *,
        strict: bool = True,
        is_addressed: Callable[[bytes], bool] = bool,
        route: Callable[[str, Callable[[bytes], bool], InternalMessage], None] | None = None,
    ) -> None:
        self.account = account
        self._is_addressed = is_addressed
        self._advisories = advisories
        self._strict = strict
        #: the requests that are not about an existing stream
        self._work = StreamWork(account.slices)
        self._entry = entry
        #: the requests without an answer
        self._open: dict[ApiRequest, InternalMessage] = {}
        #: The latest request, if it only reads and has not begun. Equal ones share its answer.
        self._queued_read: ApiRequest | None = None
        #: The reads of this turn, which are in no stream's queue yet.
        self._gathered: deque[ApiRequest] = deque()
        self._submitting = EndOfTurnCall(account.clock, self._submit_gathered)
        received = self.received if route is None else partial(route, account.name, is_addressed)
        self._sids = [
            account.client.subscribe(subject.encode(), received) for subject in API_SUBJECTS
        ]

    def close(self) -> None:
        """Unsubscribe: from now on, requests have no responders."""
        for sid in self._sids:
            self.account.client.unsubscribe(sid)
        self._sids.clear()
        self._submitting.cancel()
        self._submit_gathered()

    @property
    def is_idle(self) -> bool:
        """Whether all requests have their answers."""
        return not self._open

    def refuse_rest(self, problem: errors.Problem = errors.CLUSTER_NOT_AVAIL) -> None:
        """Refuse the requests that have no answer yet, as their work has ended with all streams."""
        for request, message in self._open.items():
            if request.outlives_dispatcher():
                continue
            if message.reply:
                answer = refusal(request.row, ApiError(problem))
                send_answer(request.outlet, request.row, message.reply, answer)
            request.ended()
        self._open.clear()

    def received(self, message: InternalMessage) -> None:
        """Submit a request to admission control, unless another server has to."""
        account, found = self.account, find_row(message.subject)
        if found is None:
            return
        row, names = found
        stream = names[0] if names else ""
        try:
            if not account.homes.route(stream, message, self._is_addressed):
                return
        except ApiError as error:
            if message.reply:
                send_answer(account.client, row, message.reply, refusal(row, error))
            return
        name, requester = account.name, account.requester()
        describe = partial(describe_client, requester, message.headers, name, account.server_name)
        begin = partial(self._begin, names, message, requester)
        self._entry.admission.submit(
            EnteredRequest(name, stream, found, message, requester, account.client, describe, begin)
        )

    def _begin(
        self,
        names: Sequence[str],
        message: InternalMessage,
        requester: ILinkHandler | None,
        ticket: EnteredRequest,
    ) -> None:
        """Answer a request that is admitted."""
        request = ApiRequest(ticket.row, self.account, names, message)
        request.requester, request.ended = requester, partial(self._entry.admission.end, ticket)
        request.horizon = ticket.arrived + REQUEST_TIMEOUT
        self.answer(request)

    def answer(self, request: ApiRequest) -> None:
        """Answer a request that is this server's."""
        self._open[request], request.strict = request.message, self._strict
        is_reading, last = request.row.is_reading, self._queued_read
        if last is not None and request.repeats(last):
            # The catalog has to be recent enough for both.
            request.original, last.refreshes = last, request.refreshes
        else:
            self._queued_read = request if is_reading else None
        self._gathered.append(request)
        if is_reading and request.routed is not None:
            # Its confirmation leaves at the end of the turn anyway, and equal reads may follow.
            self._submitting.plan()
        else:
            self._submit_gathered()

    def _submit_gathered(self) -> None:
        while self._gathered:
            self._submit(self._gathered.popleft())

    def _submit(self, request: ApiRequest) -> None:
        row, names = request.row, request.names
        hosted = self.account.streams.get(names[0]) if names else None
        work = hosted.stream.context.work if hosted is not None else self._work
        succeeded, failed = partial(self._end, request), partial(self._recover, request)
        work.submit(self._answer, (row, request, work), succeeded, failed)

    def _answer(self, row: Row, request: ApiRequest, work: StreamWork) -> Any:
        if request not in self._open:
            # It was refused when the account's JetStream stopped.
            return None
        known = self.account.streams.get(request.names[0]) if request.names else None
        current = known.stream.context.work if known is not None else self._work
        if current is not work:
            # the stream was created or deleted while the request waited
            return current.run_request(self._answer, row, request, current)
        request.has_begun = True
        if self._queued_read is request:
            self._queued_read = None
        if (original := request.original) and original.answer and original.hosted is known:
            # That state was read after this request had arrived.
            request.hosted, request.commits_before = known, original.commits_before
            return EncodedAnswer(original.answer)
        if request.message.subject.startswith(LABELLED):
            restrict(request)
        request.check()
        if request.is_superseded():
            self._report_superseded(request)
            raise ApiError(errors.STREAM_TOO_MANY_REQUESTS)
        if known is not None:
            request.commits_before = known.stream.context.commits.begun
            if known.stream.context.replication is not None:
                # even a refusal shows the state, which a deposed leader must not
                request.hosted = known
        is_long = request.is_long and not row.is_relayed
        try:
            answer = self._answer_long(row, request) if is_long else row.answer(request)
        except ApiError as error:
            return self._refuse(error, request)
        return self._encode_long(request, answer) if type(answer) is GeneratorType else answer

    def _report_superseded(self, request: ApiRequest) -> None:
        self._entry.admission.refused += 1
        if self.account.faults.admits((self.account.name, request.names[0])):
            self._log.warn(
                "JetStream request {subject!r} of account {account} is refused: it has waited so"
                " long that its stream or consumer may be newer than the request",
                subject=original_subject(request.message.subject)[:300].decode(errors="replace"),
                account=self.account.name,
            )

    def _answer_long(self, row: Row, request: ApiRequest) -> Steps[Any]:
        """Decode a request in steps, and answer it."""
        if row.body not in (Body.OPTIONAL, Body.NONE) or request.payload.lstrip()[:1] in b"{[":
            yield from request.prepare()
            yield
        try:
            return (yield from result_of(row.answer(request)))
        finally:
            yield from request.release()

    def _end(self, request: ApiRequest, fields: Any) -> None:
        """Answer a request whose work has succeeded."""
        try:
            self._send(fields, request)
        except Exception:  # noqa: BLE001  the client needs an answer
            self._failed(Failure(), request)

    def _recover(self, request: ApiRequest, failure: Failure) -> None:
        """Answer a request whose work has failed. A short one that is not JSON is decoded again, in
        steps, to explain its first error."""
        answer: Deferred[Any] = fail(failure)
        if failure.check(InvalidJson):
            answer.addErrback(
                lambda _: self.account.slices.begin(self._answer_long(request.row, request))
            )

        def refuse(failure: Failure) -> dict[str, Any] | None:
            if isinstance(failure.value, NotGranted):
                return self._refuse(report(request, failure.value), request)
            failure.trap(ApiError, StoreFailed)
            return self._refuse(cast("ApiError | StoreFailed", failure.value), request)

        answer.addErrback(refuse).addCallback(self._send, request)
        answer.addErrback(self._failed, request)

    def _encode_long(self, request: ApiRequest, answer: Steps[Any]) -> Steps[Any]:
        """Encode the answer in steps if it contains a configuration with many subjects."""
        try:
            fields = yield from answer
        except ApiError as error:
            # a Failure would take longer than most requests
            return self._refuse(error, request)
        # Deferred has an abstract base class, so that check is a call of Python code.
        if type(fields) is not dict and isinstance(fields, Deferred):
            begin = self.account.slices.begin
            return fields.addCallback(
                lambda late: begin(self._encode_long(request, result_of(late)))
            )
        config = fields.get("config") if isinstance(fields, dict) else None
        for value in config.values() if config else ():
            if isinstance(value, list) and len(value) > _MANY:
                return (yield from request.encode(fields))
        return fields

    def _is_taken_back(self, error: object, request: ApiRequest) -> bool:
        """Whether a request that has failed gets no answer from here."""
        is_taken = request.is_taken_back(error)
        if is_taken:
            self._open.pop(request, None)
        return is_taken

    def _refuse(self, error: ApiError | StoreFailed, request: ApiRequest) -> dict[str, Any] | None:
        if self._is_taken_back(error, request):
            return None
        self.account.refused += 1
        if isinstance(error, StoreFailed):
            error = errors.not_stored(error)
        return {"error": error.to_json(), **request.row.always}

    def _send(self, fields: dict[str, Any] | EncodedAnswer | None, request: ApiRequest) -> None:
        if fields is None:
            if self._open.pop(request, None):
                request.ended()
            return
        if isinstance(fields, EncodedAnswer):
            answer = fields.text
        else:
            answer = go_json({"type": request.row.full_type, **fields})
        is_error = "error" in fields
        if not is_error and not request.answer_headers:
            request.answer = answer
        headers = request.error_headers if is_error else request.answer_headers
        audited = request.row.audit != Audit.NONE if is_error else request.row.audit == Audit.ALL
        send = partial(self._send_answer, request, answer, headers, audited=audited)
        if request.row.informs_services and not is_error:
            send = partial(self._inform_services, request.names[-1], send)
        request.when_stored(send, partial(self._not_stored, request))

    def _inform_services(self, stream: str, then: Callable[[], object]) -> None:
        """Call a function when the services of the account know a stream as it is now."""
        if waiting := announce_change(self.account, stream):
            gatherResults(waiting).addCallback(lambda _: then())
        else:
            then()

    def _not_stored(self, request: ApiRequest, error: Exception) -> None:
        """Answer with an error if the changes that the request made were lost."""
        if self._is_taken_back(error, request):
            return
        if not isinstance(error, StoreFailed):
            raise error
        self.account.refused += 1
        self._send_answer(request, refusal(request.row, errors.not_stored(error)))

    def _send_answer(
        self, request: ApiRequest, answer: bytes, headers: bytes = b"", *, audited: bool = True
    ) -> None:
        message = request.message
        if self._open.pop(request, None):
            request.ended()
        self.account.requests += audited
        if (seconds := self.account.clock.seconds() - request.began) >= NOTICEABLE:
            subject = message.subject.decode(errors="replace")
            report_operation("JetStream request", seconds, subject=subject)
        if message.reply:
            send_answer(request.outlet, request.row, message.reply, answer, headers)
        if audited:
            server = self.account.server_name
            audit(self._advisories, server, request.describe_requester, message, answer)

    def _failed(self, failure: Failure, request: ApiRequest) -> None:
        self._log.failure("Request {subject} failed", failure, subject=request.message.subject)
        error = ApiError(errors.BAD_REQUEST)
        self._send_answer(request, go_json({"error": error.to_json()}))
