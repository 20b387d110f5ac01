"""Puts the API requests that enter at this server through admission control, and tells clients and
operators of its refusals."""

from __future__ import annotations

from collections.abc import Callable, Hashable, Mapping, Sequence
from dataclasses import dataclass
from math import inf
from typing import TYPE_CHECKING, Any

from twisted.logger import Logger

from pubsub.health.conditions import API_OVERLOADED
from pubsub.health.overloads import LOG_INTERVAL, WARNING_DURATION
from pubsub.health.recent_events import RecentEvents
from pubsub.interfaces import PeerKind
from pubsub.jetstream import errors
from pubsub.jetstream.admission import RequestAdmission, RequestTicket
from pubsub.jetstream.errors import ApiError
from pubsub.jetstream.status import status
from pubsub.wire.gojson import go_json

if TYPE_CHECKING:
    from twisted.internet.interfaces import IReactorTime

    from pubsub.health.conditions import HealthProblem
    from pubsub.interfaces import InternalMessage, IRouter
    from pubsub.jetstream.api.requests import Row
    from pubsub.router_interfaces import IOutlet

__all__ = ["ApiEntry", "EnteredRequest", "refusal", "send_answer"]

#: About the bytes of the objects of a waiting request.
_OVERHEAD = 1024
#: Characters of a name in a warning.
_MAX_NAME_LENGTH = 100
_SINGLE_SENDERS = (PeerKind.CLIENT, PeerKind.INTERNAL)
#: A watch of nats.go or nats.js ends for good if its next consumer is refused with 429/10167. They
#: retry after the error 10008, and after the code 503, respectively.
_RESUME_LATER = errors.CLUSTER_NOT_AVAIL._replace(
    text=f"{errors.CLUSTER_NOT_AVAIL.text}: {errors.STREAM_TOO_MANY_REQUESTS.text}"
)


def refusal(row: Row, error: ApiError) -> bytes:
    """The answer to a request that is refused."""
    return go_json({"type": row.full_type, "error": error.to_json(), **row.always})


def send_answer(
    outlet: IOutlet, row: Row, reply: bytes, answer: bytes, headers: bytes = b""
) -> None:
    """Publish an answer. For a relayed message it is an error, which the client would take for a
    stored message; it gets "no responders", as other users do without a stream or consumer."""
    if row.is_relayed:
        answer, headers = b"", status(503, "")
    outlet.publish(reply, answer, headers=headers)


class EnteredRequest(RequestTicket):
    """A request that is not decoded yet.

    :param found: its row, and the names in its subject.
    :param requester: the handler of the link that has delivered it.
    :param outlet: publishes a refusal.
    :param describe: returns nats-server's ``ClientInfo`` of the client.
    :param begin: starts the work.
    """

    __slots__ = ("begin", "describe", "outlet", "payload", "reply", "row")

    def __init__(
        self,
        account: str,
        stream: str,
        found: tuple[Row, Sequence[str]],
        message: InternalMessage,
        requester: Hashable,
        outlet: IOutlet,
        describe: Callable[[], Mapping[str, Any]],
        begin: Callable[[EnteredRequest], object],
    ) -> None:
        link = getattr(requester, "link", None)
        if link is None or link.kind not in _SINGLE_SENDERS:
            # The clients behind another server differ in the prefixes of their inboxes.
            requester = requester, message.reply.rpartition(b".")[0]
        size = _OVERHEAD + sum(map(len, message))
        row, names = found
        consumer = names[1] if len(names) > 1 and not row.names_account else ""
        super().__init__(account, stream, requester, size, row.is_reading, row.is_urgent, consumer)
        self.row, self.reply, self.outlet = row, message.reply, outlet
        self.describe, self.begin, self.payload = describe, begin, message.payload


@dataclass
class _Overload:
    """The recent refusals in one account."""

    count: int = 0
    last_logged: float = -inf
    cause: str = ""

    def text(self, account: str) -> str:
        return (
            f"the JetStream API of account {account!r} is overloaded: {self.count} requests were"
            f" refused; {self.cause}"
        )


class ApiEntry:
    """The entry of all accounts.

    :param limits: see :class:`~pubsub.jetstream.admission.RequestAdmission`.
    """

    _log = Logger()

    def __init__(self, clock: IReactorTime, limits: tuple[int, int], router: IRouter) -> None:
        self._clock = clock
        is_behind = router.has_input_backlog
        self.admission = RequestAdmission(clock, self._begin, self._refuse, limits, is_behind)
        # An account that was evicted would be logged at each refusal.
        self._overloads: RecentEvents[str, _Overload]
        self._overloads = RecentEvents(clock.seconds, WARNING_DURATION, most=inf)
        #: The answers by the row's subject and the error, since a refusal has to be cheap.
        self._answers: dict[tuple[str, int], bytes] = {}

    def withdraw(self, account: str, problem: errors.Problem) -> None:
        """Refuse the waiting requests of an account whose JetStream stops."""
        for each in self.admission.withdraw(account):
            if each.reply:
                send_answer(each.outlet, each.row, each.reply, refusal(each.row, ApiError(problem)))

    def problems(self) -> list[HealthProblem]:
        """Return a warning for each account with a recent refusal."""
        return [API_OVERLOADED.problem(v.text(k), k) for k, v in self._overloads.items()]

    def _begin(self, request: EnteredRequest) -> None:
        # The work refers to its ticket, and a cycle would wait for the garbage collector.
        begin = request.begin
        del request.begin, request.describe
        try:
            begin(request)
        except Exception:  # noqa: BLE001  the requests behind it must go on
            self._log.failure("A request of type {type} failed", type=request.row.type)
            self.admission.end(request)

    def _refuse(self, request: EnteredRequest, busiest: EnteredRequest) -> None:
        row, now = request.row, self._clock.seconds()
        overload = self._overloads.get(request.account) or _Overload()
        self._overloads.put(request.account, overload)
        overload.count += 1
        if now - overload.last_logged >= LOG_INTERVAL:
            overload.last_logged, overload.cause = now, _cause(busiest)
            self._log.warn("JetStream: {text}", text=overload.text(request.account))
        if not request.reply:
            return
        # Any status but "no responders" would confirm an acknowledgement.
        if row.is_relayed and not row.is_urgent:
            request.outlet.publish(request.reply, b"", headers=status(429, "Too Many Requests"))
            return
        problem = _RESUME_LATER if _resumes_watch(request) else errors.STREAM_TOO_MANY_REQUESTS
        if (key := (row.subject, problem.number)) not in self._answers:
            self._answers[key] = refusal(row, ApiError(problem))
        send_answer(request.outlet, row, request.reply, self._answers[key])


def _resumes_watch(request: EnteredRequest) -> bool:
    """Whether it seems to replace an ordered push consumer, and not that of a mirror or source.
    A wrong guess changes only the code of the refusal."""
    return (
        request.row.creates_consumer
        and b'"by_start_sequence"' in request.payload
        and b'"deliver_subject"' in request.payload
        and b'"direct":true' not in request.payload
    )


def _cause(request: EnteredRequest) -> str:
    described = request.describe()
    client = ", ".join(
        f"{key} {described[key]!r:.{_MAX_NAME_LENGTH}}"
        for key in ("name", "user", "host", "id", "kind", "server", "acc")
        if described.get(key)
    )
    kind = "pull, get or ack" if request.row.is_relayed else request.row.type
    stream = f" for stream {request.stream!r:.{_MAX_NAME_LENGTH}}" if request.stream else ""
    return f"the busiest client ({client}) sends {kind}{stream}"
