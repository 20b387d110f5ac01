"""Takes an API request to the one server of a cluster that answers it.

Invariant: a change does not begin after its entry server has given up on it.

The *entry server* is the first JetStream server that gets a request, and only it routes the
request. Another server answers it, or returns it without any effect. A request *begins* when it
joins the queue of its stream, where nothing overtakes it; it can still commit later.

The entry server gives up ``REQUEST_TIMEOUT`` after it has admitted a request, or when it loses
contact with the server that has it. :mod:`~pubsub.jetstream.api.forwarding` fences both at that
server. Until then, no later request for the stream overtakes a change on its way to another server.
A request that is given up gets no answer, as in nats-server, and is logged.

A creation begins before its server is chosen, so the time of that work does not count. One that
finds its stream is no change any more: whichever server has it takes it to the stream, even late.

:mod:`~pubsub.jetstream.api.targets` chooses the server. :mod:`~pubsub.jetstream.api.takers` chooses
the entry server of a change that several servers get.
"""

from __future__ import annotations

import secrets
from bisect import insort
from collections.abc import Callable, Hashable, Mapping
from functools import partial
from itertools import count
from operator import attrgetter
from typing import TYPE_CHECKING, Any

from twisted.logger import Logger

from pubsub.connection.rate_limited_log import RateLimitedLog
from pubsub.grants.labels import original_subject
from pubsub.jetstream import errors
from pubsub.jetstream.api.copies import HubDuplicates
from pubsub.jetstream.api.dispatcher import find_row
from pubsub.jetstream.api.entry import EnteredRequest, refusal, send_answer
from pubsub.jetstream.api.forwarding import Forwarding
from pubsub.jetstream.api.labelled import is_change
from pubsub.jetstream.api.ordering import LifecycleBarriers
from pubsub.jetstream.api.requests import ApiRequest
from pubsub.jetstream.api.routed_request import NO_MANDATE, Mandate
from pubsub.jetstream.api.targets import DROP, HOLD, REFRESH, RequestTargets
from pubsub.jetstream.catalog.writes import Unavailable
from pubsub.jetstream.errors import ApiError, MayBeStale, Misdirected, OutcomeUnknown
from pubsub.jetstream.replicas.health import NO_QUORUM
from pubsub.values.levels import LEVEL_6

if TYPE_CHECKING:
    from twisted.internet.interfaces import IDelayedCall
    from twisted.python.failure import Failure

    from pubsub.interfaces import IServerAccess
    from pubsub.jetstream.api.admission import RequestAdmission
    from pubsub.jetstream.api.dispatcher import Dispatcher
    from pubsub.jetstream.api.requests import Row
    from pubsub.jetstream.api.routed_request import RoutedRequest
    from pubsub.jetstream.replicas.assignments import Assignments

__all__ = ["RequestRouter"]

#: Seconds between two attempts at the held requests.
_POLL_INTERVAL = 0.01
#: The bytes of held requests above which further ones are dropped.
_MAX_HELD_BYTES = 64 * 1024 * 1024
#: The further seconds that a creation may take in a burst.
_CREATION_GRACE = 60.0
#: Seconds of an attempt after which a creation might return to its entry server too late.
_SLOW_ATTEMPT = 1.0
_TIMEOUT = "timeout while waiting for a leader"
_NO_MANDATE = "another server takes such requests now, and it has had no effect here"
_UNCERTAIN = "the change may or may not take effect"


class _ClusterRequest(ApiRequest):
    """A request whose client may be on another server, and whose stream may leave this one."""

    router: RequestRouter
    routed: RoutedRequest

    def describe_requester(self) -> Mapping[str, Any]:
        return self.routed.describe()

    def is_superseded(self) -> bool:
        # A stream starts again at each change of its leader, which does not make it a newer one.
        return super().is_superseded() and (
            self.row.type.startswith("consumer") or not self.router.targets.predates(self.routed)
        )

    def is_taken_back(self, error: object) -> bool:
        return self.router.takes_back(self, error)

    def when_stored(self, send: Callable[[], object], lost: Callable[[Any], object]) -> None:
        if self.has_subscribed:
            cluster = str(self.routed.describe().get("cluster") or "")
            send = partial(self.router.announce, self.account.name, cluster, send)
        if self.hosted is None:
            send()
        else:
            self.hosted.stream.context.commits.settle(send, lost, self.commits_before)


class RequestRouter:
    """Routes the API requests of all accounts.

    :param prefix: returns the prefix of a server's subjects.
    :param dispatchers: those of the accounts that have JetStream here.
    :param fetch: asks the resolver for an account.
    :param announce: see :meth:`pubsub.jetstream.clustered.ClusteredJetStream.announce`.
    """

    _log = Logger()

    def __init__(
        self,
        server: IServerAccess,
        prefix: Callable[[int], bytes],
        homes: Assignments,
        dispatchers: Mapping[str, Dispatcher],
        fetch: Callable[[str], object],
        announce: Callable[[str, str, Callable[[], object]], object],
        admission: RequestAdmission[EnteredRequest],
    ) -> None:
        self.announce, self.admission, self.dispatchers = announce, admission, dispatchers
        self._clock, self._meta, self._fetch = server.clock, homes.meta, fetch
        #: By account and stream, the requests that wait for a server, sorted by their numbers.
        self._held: dict[tuple[str, str], list[RoutedRequest]] = {}
        self._held_bytes = 0
        #: By account and stream, the last open request from here in the queue of a local stream.
        self._local: dict[tuple[str, str], _ClusterRequest] = {}
        # A late return for an earlier process must not match a request of this one.
        self._numbers = count(secrets.randbits(48))
        self._timer: IDelayedCall | None = None
        self.is_closed = False
        self._drops = RateLimitedLog(server.clock.seconds, "dropped JetStream requests")
        self._duplicates = HubDuplicates(server.clock)
        self.client = server.internal_client(server.system_account)
        self.targets = RequestTargets(homes)
        self.barriers = LifecycleBarriers(
            server.clock, self.targets.adds_or_deletes, self._proceed, self._refuse
        )
        self.forwarding = Forwarding(self, server, prefix, homes.meta)

    @property
    def is_idle(self) -> bool:
        """Whether this server has no request."""
        is_routed = not self._held and self.forwarding.is_idle and not self.admission.waiting
        is_routed = is_routed and self.barriers.is_idle
        return is_routed and all(each.is_idle for each in self.dispatchers.values())

    def route(self, routed: RoutedRequest, sender: Hashable = None, *, admit: bool = True) -> None:
        """Take a request that has entered here, or that its entry server has forwarded."""
        found = find_row(routed.message.subject)
        if found is None or self.is_closed or (routed.hub and self._duplicates.has(routed)):
            return
        routed.row, routed.names = found
        routed.key = routed.account, found[1][0] if found[1] else self.targets.lookup(routed)
        is_remote = (routed.hub or routed.is_imported) and not routed.entry
        if is_remote and routed.mandate is None and is_change(routed.row):
            # Other servers may know of level 6 already, and one of them is then its taker.
            routed.mandate = Mandate(lambda: self._meta.level < LEVEL_6, needs_read=True)
        routed.hub = 0
        if routed.entry or not admit:
            self._proceed(routed)
            return
        dispatcher = None if routed.is_imported else self.dispatchers.get(routed.account)
        outlet = self.client if dispatcher is None else dispatcher.account.client
        message, begin = routed.message, partial(self._admitted, routed)
        if dispatcher is None and not routed.is_imported:
            # A refusal would go to the wrong account.
            message = message._replace(reply=b"")
        self.admission.submit(
            EnteredRequest(*routed.key, found, message, sender, outlet, routed.describe, begin)
        )

    def _admitted(self, routed: RoutedRequest, ticket: EnteredRequest) -> None:
        routed.ticket = ticket
        routed.deadline += self._clock.seconds() - ticket.arrived
        if self.is_closed:
            self.forwarding.end(routed)
        else:
            self.barriers.submit(routed)

    def _refuse(self, routed: RoutedRequest) -> None:
        """Answer a request that has waited too long for its client's creation or deletion."""
        if self.targets.compares(routed):
            self._proceed(routed)
            return
        self.forwarding.end(routed)
        self.admission.refused += 1
        if self._drops.admits(routed.account):
            self._log.warn(
                "A JetStream request for stream {stream!r} of account {account} is refused: its"
                " client's creation or deletion of that stream has not ended",
                stream=routed.key[1][:300],
                account=routed.account,
            )
        if (ticket := routed.ticket) is not None and ticket.reply:
            answer = refusal(routed.row, ApiError(errors.CLUSTER_NOT_AVAIL))
            send_answer(ticket.outlet, routed.row, ticket.reply, answer)

    def _proceed(self, routed: RoutedRequest) -> None:
        routed.number = next(self._numbers)
        if self.is_closed or routed.key in self._held or not self._try(routed):
            self._hold(routed)

    def returned(self, routed: RoutedRequest) -> None:
        """Route a request again that has had no effect. Only its first retry is immediate, since
        the servers may disagree about the leader."""
        routed.retries += 1
        routed.is_refreshed = False
        self._hold(routed)
        if routed.retries == 1 and self._timer is not None:
            self._timer.reset(0)

    def _try(self, routed: RoutedRequest) -> bool:
        """Let a request begin, or leave this server; return False to hold it."""
        if routed.is_refreshing:
            return False
        overdue = self._clock.seconds() - routed.deadline
        is_late = overdue > 0
        if is_late and overdue < _CREATION_GRACE and self.targets.compares(routed):
            is_late = False
            self._adopt(routed)
        # A late read is harmless, so a busy cluster still answers it at the first attempt.
        if is_late and (routed.retries or self.targets.would_change(routed)):
            return self._give_up(routed)
        if (dispatcher := self.dispatchers.get(routed.account)) is None:
            self._fetch(routed.account)
            return is_late and self._drop(routed, "the account has no JetStream on this server")
        target = self.targets.choose(routed, dispatcher.account)
        if target == DROP:
            return self._decline(routed)
        if not isinstance(target, int):
            if not self.forwarding.would_overtake(routed, self._meta.server):
                self._begin(routed, target, dispatcher)
                return True
        elif target == REFRESH:
            self._refresh(routed)
            return False
        elif target != HOLD and routed.entry:
            self.forwarding.give_back(routed, target)
            return True
        elif target != HOLD and self._may_leave(routed) and self.forwarding.send(routed, target):
            return True
        return is_late and self._give_up(routed)

    def _may_leave(self, routed: RoutedRequest) -> bool:
        """A stream that has left returns the requests in its queue only some steps later."""
        last = self._local.get(routed.key)
        return last is None or last.has_begun or self._clock.seconds() > last.routed.deadline

    def _dequeued(self, routed: RoutedRequest) -> None:
        if (last := self._local.get(routed.key)) is not None and last.routed is routed:
            del self._local[routed.key]

    def _ended(self, routed: RoutedRequest) -> None:
        self._dequeued(routed)
        self.forwarding.end(routed)

    def _adopt(self, routed: RoutedRequest) -> None:
        """Route a request from here, since its entry server would not take it back."""
        if routed.entry:
            self.forwarding.end(routed)
            routed.entry = 0

    def _begin(self, routed: RoutedRequest, row: Row, dispatcher: Dispatcher) -> None:
        request = _ClusterRequest(row, dispatcher.account, routed.names, routed.message)
        request.router, request.routed, request.horizon = self, routed, routed.horizon
        request.ended = partial(self._ended, routed)
        if not routed.entry and routed.key[1] in dispatcher.account.streams:
            self._local[routed.key] = request
        if routed.is_imported:
            request.outlet = self.client
        dispatcher.answer(request)

    def _give_up(self, routed: RoutedRequest) -> bool:
        if not routed.entry:
            return self._drop(routed, _TIMEOUT)
        # The deadline here is only a lower bound of the one at the entry server.
        self.forwarding.give_back(routed, 0)
        return True

    def _decline(self, routed: RoutedRequest) -> bool:
        if routed.mandate is not NO_MANDATE:
            return self._drop(routed, _NO_MANDATE)
        self.forwarding.end(routed)
        return True

    def _drop(self, routed: RoutedRequest, reason: str) -> bool:
        self.forwarding.end(routed)
        self.log_drop(routed.account, routed.message.subject, reason)
        return True

    def log_drop(
        self, account: str, subject: bytes, reason: str, fate: str = "gets no response"
    ) -> None:
        """Log a request for which this server has stopped waiting."""
        if not self.is_closed and self._drops.admits(account):
            self._log.warn(
                "JetStream request {subject!r} of account {account} {fate}: {reason}",
                subject=original_subject(subject)[:300].decode(errors="replace"),
                account=account,
                fate=fate,
                reason=reason,
            )

    # holding

    def _hold(self, routed: RoutedRequest) -> None:
        if self._held_bytes >= _MAX_HELD_BYTES or self.is_closed:
            self._drop(routed, "too many requests are waiting")
            return
        self._held_bytes += routed.size
        insort(self._held.setdefault(routed.key, []), routed, key=attrgetter("number"))
        self._poll()

    def _poll(self) -> None:
        if self._held and self._timer is None:
            self._timer = self._clock.callLater(_POLL_INTERVAL, self._retry_all)

    def _retry_all(self) -> None:
        self._timer = None
        for key in [*self._held]:
            self._retry(key)
        self._poll()

    def _retry(self, key: tuple[str, str]) -> None:
        waiting = self._held.get(key, [])
        for routed in [*waiting]:
            # An earlier request may have come back from its handler at once.
            if waiting[0] is not routed or not self._try(routed):
                return
            waiting.remove(routed)
            self._held_bytes -= routed.size
        if not waiting:
            self._held.pop(key, None)

    def _refresh(self, routed: RoutedRequest) -> None:
        """Bring the catalog up to date for a request that is held meanwhile, and for those behind
        it, which have arrived before, too."""
        routed.is_refreshing = True
        covered = [routed, *self._held.get(routed.key, ())]

        def ended(result: Failure | None) -> None:
            routed.is_refreshing = False
            if result is not None:
                result.trap(Unavailable)
                routed.retries += 1
                return
            for each in covered:
                each.is_refreshed = True
            self._clock.callLater(0, self._retry, routed.key)

        self._meta.refresh().addBoth(ended)

    # failures

    def takes_back(self, request: _ClusterRequest, error: object) -> bool:
        """Whether a request that has failed here gets no answer from here; it is routed again if it
        has had no effect."""
        routed = request.routed
        self._dequeued(routed)
        if isinstance(error, Unavailable):
            is_silent = error.is_uncertain or self._meta.leaderless < NO_QUORUM
            reason = _TIMEOUT if request.row.is_reading else f"{_TIMEOUT}; {_UNCERTAIN}"
            return is_silent and self._drop(routed, reason)
        routed.may_be_stale = False
        is_placing = request.row.type == "stream_create" and request.hosted is None
        if is_placing and isinstance(error, (MayBeStale, Misdirected)):
            self._postpone(routed, self._clock.seconds() - request.began)
        if isinstance(error, MayBeStale):
            self._hold(routed)
            return True
        if not isinstance(error, ApiError) or not self._is_void(request, error):
            return isinstance(error, OutcomeUnknown) and self._drop(routed, _UNCERTAIN)
        routed.founder = error.server if isinstance(error, Misdirected) else 0
        self.returned(routed)
        return True

    def _postpone(self, routed: RoutedRequest, seconds: float) -> None:
        """Go on with a creation that has begun in time, and has taken so long here."""
        seconds = min(seconds, _CREATION_GRACE - routed.postponed)
        routed.postponed += seconds
        routed.deadline += seconds
        if seconds > _SLOW_ATTEMPT and self.targets.compares(routed):
            self._adopt(routed)

    def _is_void(self, request: _ClusterRequest, error: ApiError) -> bool:
        """Whether a request has failed as its stream has left, and nothing remains of it."""
        if isinstance(error, Misdirected):
            return True
        is_creation = request.row.type == "stream_create"
        if error.problem == errors.CLUSTER_NO_PEERS:
            # Another stream may have taken the room for which this server was chosen.
            return is_creation and request.cluster is None
        if error.problem == errors.STREAM_NOT_FOUND:
            return is_creation or not request.has_begun
        if not isinstance(error, OutcomeUnknown):
            return False
        if is_creation or request.row.is_reading or not request.has_begun:
            return True
        record, hosted = self._meta.catalog.find(*request.routed.key), request.hosted
        return hosted is not None and (
            record is None or record.created != hosted.stream.store.created
        )

    def close(self) -> None:
        """Take no more requests, and drop those that are held."""
        self.is_closed = True
        self._held.clear()
        self.barriers.close()
        self.forwarding.close()
        self.client.close()
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None
