"""Finds the one server of a cluster that answers an API request.

Theory of operation. A request belongs to one server at a time
(:mod:`~pubsub.jetstream.api.forwarding`), which answers it, passes it on, or holds it:

=============================================  =================================================
the request is about                           this server
=============================================  =================================================
a stream that runs here                        answers
all streams, or one that does not exist        brings its catalog up to date, and answers
a stream with a replica here                   passes it to the leader, or holds it for one
another stream                                 passes it to a server of that stream
a stream that is offline, or long leaderless   answers with that error
=============================================  =================================================

So any server answers what nats-server leaves to its meta leader, and has the client's account and
cluster for it. A request that is held too long gets no answer, as in nats-server, and is logged.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Hashable, Mapping
from functools import partial
from typing import TYPE_CHECKING, Any, cast

from twisted.internet.defer import Deferred, succeed
from twisted.logger import Logger

from pubsub.connection.rate_limited_log import RateLimitedLog
from pubsub.gojson import InvalidJson, decode_object, go_json
from pubsub.grants.labels import LABELLED, original_subject
from pubsub.interfaces import PeerKind
from pubsub.jetstream import errors
from pubsub.jetstream.advisories import describe_client
from pubsub.jetstream.api.dispatcher import find_row
from pubsub.jetstream.api.entry import ApiEntry, EnteredRequest
from pubsub.jetstream.api.forwarding import Forwarding
from pubsub.jetstream.api.requests import NO_PAGE, ApiRequest
from pubsub.jetstream.api.streams import with_versions
from pubsub.jetstream.catalog.writes import Unavailable
from pubsub.jetstream.errors import ApiError, MayBeStale, Misdirected, OutcomeUnknown
from pubsub.jetstream.lifecycle.interfaces import Passage
from pubsub.jetstream.replicas.health import NO_QUORUM
from pubsub.jetstream.subscribers import Subscribers
from pubsub.steps import result_of
from pubsub.values.jetstream import API_SUBJECTS
from pubsub.values.levels import LEVEL_4
from pubsub.wire.headers import get_header

if TYPE_CHECKING:
    from twisted.internet.interfaces import IDelayedCall
    from twisted.python.failure import Failure

    from pubsub.interfaces import ILink, ILinkHandler, InternalMessage, IServerAccess
    from pubsub.jetstream.api.dispatcher import Dispatcher
    from pubsub.jetstream.api.requests import Answer, Row
    from pubsub.jetstream.catalog.records import StreamRecord
    from pubsub.jetstream.replicas.assignments import Assignments
    from pubsub.jetstream.replicas.replica import Replica
    from pubsub.steps import Steps

__all__ = ["RequestRouter"]

#: Seconds for which a request is held. Client libraries wait five.
_PATIENCE = 4.5
#: Further seconds in which it may be retried. With slow disks, each attempt can take as long.
_RETRYING = 60.0
#: Seconds between two looks at the held requests.
_PAUSE = 0.01
#: The bytes of held requests above which further ones are dropped; each counts as 1 KiB more.
_MOST_HELD = 64 * 1024 * 1024
#: A request reaches the leader of a new stream within so many hops. After more, the servers
#: disagree about the leader, and each one holds it for a moment.
_HOPS = 3
_TIMEOUT = "timeout while waiting for a leader"
_UNCERTAIN = "the change may or may not take effect"
_NO_GRANTS = errors.CLUSTER_NOT_AVAIL._replace(
    text=f"grants can not be used until all servers are upgraded (cluster level {LEVEL_4})"
)


def _has_entered(requester: object) -> bool:
    """Whether a message has entered the cluster at this server.

    :param requester: the handler of the link that has delivered it.
    """
    link = getattr(requester, "link", None)
    return link is None or link.kind not in (PeerKind.ROUTE, PeerKind.GATEWAY) or link.peer.worker


def _size(passage: Passage) -> int:
    return len(passage.message.payload) + len(passage.message.headers) + 1024


class _RoutedRequest(ApiRequest):
    """A request whose client may be on another server, and whose stream may leave this one."""

    router: RequestRouter
    passage: Passage

    def describe_requester(self) -> Mapping[str, Any]:
        return self.passage.client

    def check(self) -> None:
        super().check()
        if self.names and self.router.is_obsolete(self.passage, self.row, self.names[0]):
            raise Misdirected

    def is_taken_back(self, error: object) -> bool:
        return self.router.takes_back(self, error)

    def when_stored(
        self, send: Callable[[], object], lost: Callable[[Any], object]
    ) -> Deferred[Any]:
        hosted, begun = self.hosted, self.commits_before
        # unlike a single stream, a replicated one can end without knowing the outcome
        stored = succeed(None) if hosted is None else hosted.stream.context.commits.outcome(begun)
        if self.has_subscribed:
            cluster = self.passage.client.get("cluster")
            stored.addCallback(lambda _: self.router.announced(self.account.name, cluster))
        return stored.addCallbacks(lambda _: send(), lambda failure: lost(failure.value))


class RequestRouter:
    """Routes the API requests of all accounts.

    :param prefix: returns that of the subjects of a server.
    :param dispatchers: those of the accounts that have JetStream here.
    :param fetch: asks the resolver for an account.
    :param is_addressed: whether a request from a link's handler is for this JetStream.
    :param announced: see :meth:`pubsub.jetstream.clustered.ClusteredJetStream.announced`.
    """

    _log = Logger()

    def __init__(
        self,
        server: IServerAccess,
        prefix: Callable[[int], bytes],
        homes: Assignments,
        dispatchers: Mapping[str, Dispatcher],
        fetch: Callable[[str], object],
        is_addressed: Callable[[object], bool],
        announced: Callable[[str, object], Deferred[Any]],
        entry: ApiEntry,
    ) -> None:
        self._admission = admission = entry.admission
        self.announced = announced
        self._server = server
        self._clock = server.clock
        self.homes = homes
        self._meta = homes.meta
        self._dispatchers = dispatchers
        self._fetch = fetch
        self._is_addressed = is_addressed
        #: by account and stream, in their order
        self._held: dict[tuple[str, str], deque[Passage]] = {}
        self._held_bytes = 0
        #: By connection id and account, the logins and descriptions of this second's clients.
        self._described: dict[tuple[int, str], tuple[object, Mapping[str, Any]]] = {}
        self._described_at = 0
        self._timer: IDelayedCall | None = None
        self._is_closed = False
        self._has_refused_grants = False
        self._drops = RateLimitedLog(server.clock.seconds, "dropped JetStream requests")
        self._subscribers = Subscribers(server.router, server.clock)
        self._client = client = server.internal_client(server.system_account)
        self._forwarding = Forwarding(
            client, self._clock, prefix, homes, admission.end, self.route, self._lacks_interest
        )
        self._queue = prefix(self._meta.server)
        self._sids: list[bytes] = []

    def _lacks_interest(self, account: str, subject: bytes) -> bool:
        return account in self._dispatchers and not self._subscribers.exist(account, subject)

    def take_imported(self, takes: bool) -> None:
        """Join the queue group for the requests in the system account, or leave it."""
        if takes == bool(self._sids) or self._is_closed:
            return
        while self._sids:
            self._client.unsubscribe(self._sids.pop())
        for subject in API_SUBJECTS if takes else ():
            self._sids.append(self._client.subscribe(subject.encode(), self._imported, self._queue))

    @property
    def is_idle(self) -> bool:
        """Whether this server has no request."""
        is_routed = not self._held and self._forwarding.is_idle and not self._admission.waiting
        return is_routed and all(each.is_idle for each in self._dispatchers.values())

    # where requests begin

    def received(
        self, account: str, message: InternalMessage, is_addressed: Callable[[bytes], bool]
    ) -> None:
        """Take a request in an account, if it has entered here and is for this JetStream."""
        self._forwarding.copy_received(account, message)
        requester = self._server.router.requester()
        if _has_entered(requester) and is_addressed(message.subject):
            client = partial(self._describe, requester, message.headers, account)
            deadline = self._clock.seconds() + _PATIENCE
            passage = Passage(account, message, client, self._meta.cluster, deadline)
            if not self._passes_for_hub(passage, getattr(requester, "link", None)):
                self.route(passage, requester)

    def _describe(self, requester: Any, headers: bytes, account: str) -> Mapping[str, Any]:
        """Describe a client at most once a second, since that costs more than forwarding."""
        server = self._server.server_name
        if headers or not hasattr(requester, "identity"):
            return describe_client(requester, headers, account, server)
        if self._described_at != (second := int(self._clock.seconds())):
            self._described_at, self._described = second, {}
        known = self._described.get(key := (requester.cid, account))
        if known is None or known[0] is not requester.identity:
            described = describe_client(requester, headers, account, server)
            known = self._described[key] = requester.identity, described
        return known[1]

    def _passes_for_hub(self, passage: Passage, link: ILink | None) -> bool:
        """Pass a request from a hub to the server that drops duplicates, unless that is this."""
        if link is None or link.kind != PeerKind.LEAF or not link.peer.spoke:
            return False
        meta = self._meta
        passage.from_hub_at = meta.server
        online = filter(meta.is_online, sorted(meta.catalog.servers))
        first = min(online, key=self._is_avoided, default=meta.server)
        return first != meta.server and self._forwarding.send(passage, first)

    def _imported(self, message: InternalMessage) -> None:
        """Take a request that a server without JetStream has imported into the system account. The
        queue group gives it to one server."""
        requester = self._server.router.requester()
        described = get_header(message.headers, b"Nats-Request-Info")
        if described is None:
            self._of_operator(message, requester)
            return
        try:
            client = decode_object(described)
        except InvalidJson:
            return
        account, cluster = client.get("svc") or client.get("acc"), client.get("cluster", "")
        if not isinstance(account, str) or not isinstance(cluster, str):
            return
        if self._is_addressed(requester):
            shown = {name: value for name, value in client.items() if name not in ("jwt", "alts")}
            deadline = self._clock.seconds() + _PATIENCE
            passage = Passage(account, message, shown.copy, cluster, deadline, is_imported=True)
            # The import has replaced the client's inbox.
            self.route(passage, (str(client.get("server")), str(client.get("id"))))

    def _of_operator(self, message: InternalMessage, requester: ILinkHandler | None) -> None:
        """Take a request of the system account itself, if it names the account of its stream."""
        found = find_row(message.subject)
        if found is None or not found[0].names_account or not self._is_addressed(requester):
            return
        server, account = self._server, found[1][1]
        if account in self._dispatchers or account in self._meta.catalog.accounts:
            client = describe_client(requester, b"", server.system_account, server.server_name)
            deadline = self._clock.seconds() + _PATIENCE
            passage = Passage(account, message, client.copy, "", deadline, is_imported=True)
            # An operator may have to act just when an account is overloaded.
            passage.is_admitted = True
            self.route(passage)
        elif message.reply:
            is_known = server.accounts.find(account) is not None
            error = ApiError(errors.STREAM_NOT_FOUND if is_known else errors.NO_ACCOUNT)
            answer = {"type": found[0].full_type, "error": error.to_json()}
            self._client.publish(message.reply, go_json(answer))

    def refuses(self, requester: object) -> bool:
        """Whether this server tells a client that its account has no JetStream. For the clients of
        servers without JetStream, the meta leader does."""
        if _has_entered(requester):
            return True
        name = getattr(requester, "remote_name", "")
        if not self._meta.leads or cast("Any", requester).link.kind != PeerKind.ROUTE:
            return False
        return all(name != server.name for server in self._meta.catalog.servers.values())

    def answers_operator(self) -> bool:
        """Whether this server answers the current request in the system account, which all servers
        get: the meta leader does, and without one the server at which it has entered."""
        if self._meta.leaderless < NO_QUORUM:
            return self._meta.leads
        return _has_entered(self._server.router.requester())

    # holding

    def route(self, passage: Passage, sender: Hashable = None) -> None:
        """Find the server for a request that this one has, once it is admitted."""
        found = find_row(passage.message.subject)
        if found is None or self._is_closed:
            return
        server, passage.from_hub_at = passage.from_hub_at, 0
        if server and self._forwarding.is_duplicate(passage, server):
            return
        key = passage.account, found[1][0] if found[1] else ""
        passage.incarnation = passage.incarnation or self.homes.incarnation(*key)
        if passage.is_admitted:
            self._proceed(key, passage)
            return
        dispatcher = None if passage.is_imported else self._dispatchers.get(passage.account)
        outlet = self._client if dispatcher is None else dispatcher.account.client
        message, describe = passage.message, passage.describe_client
        if dispatcher is None and not passage.is_imported:
            # A refusal would go to the wrong account.
            message = message._replace(reply=b"")
        begin = partial(self._begin, passage)
        self._admission.submit(
            EnteredRequest(*key, found[0], message, sender, outlet, describe, begin)
        )

    def _begin(self, passage: Passage, ticket: EnteredRequest) -> None:
        passage.is_admitted, passage.ticket = True, ticket
        if not ticket.row.is_destructive:
            # A long burst drains, so the time in the queue does not count where that is safe.
            passage.deadline += self._clock.seconds() - ticket.arrived
        self._proceed((ticket.account, ticket.stream), passage)

    def _proceed(self, key: tuple[str, str], passage: Passage) -> None:
        if self._is_closed or key in self._held or not self._try(passage):
            self._hold(key, passage)

    def _drop(self, passage: Passage, reason: str) -> bool:
        """Log a request that gets no answer; return true."""
        self._forwarding.end(passage)
        if not self._is_closed and self._drops.admits(passage.account):
            self._log.warn(
                "JetStream request {subject!r} of account {account} gets no response: {reason}",
                subject=original_subject(passage.message.subject)[:300].decode(errors="replace"),
                account=passage.account,
                reason=reason,
            )
        return True

    def _hold(self, key: tuple[str, str], passage: Passage) -> None:
        if self._held_bytes >= _MOST_HELD or self._is_closed:
            self._drop(passage, "too many requests are waiting")
            return
        self._held_bytes += _size(passage)
        waiting = self._held.setdefault(key, deque())
        waiting.append(passage)
        if self._timer is None:
            self._timer = self._clock.callLater(_PAUSE, self._retry_all)

    def _retry_all(self) -> None:
        self._timer = None
        for key in [*self._held]:
            self._retry(key)
        if self._held and self._timer is None:
            self._timer = self._clock.callLater(_PAUSE, self._retry_all)

    def _retry(self, key: tuple[str, str]) -> None:
        waiting = self._held.get(key, deque())
        # not those that come back meanwhile
        for _ in range(len(waiting)):
            if not self._try(waiting[0], was_held=True):
                return
            self._held_bytes -= _size(waiting.popleft())
        if not waiting:
            self._held.pop(key, None)

    def _refresh(self, passage: Passage, name: str) -> None:
        """Bring the catalog up to date for a request that is held meanwhile, and for those behind
        it, which have arrived before, too."""
        key = passage.account, name
        passage.is_refreshing = True
        covered = [passage, *self._held.get(key, ())]

        def ended(result: Failure | None) -> None:
            passage.is_refreshing = False
            if result is not None:
                result.trap(Unavailable)
                # not again, if its time is over
                passage.hops += 2 * _HOPS + 1
                return
            for each in covered:
                each.is_refreshed = True
            self._clock.callLater(0, self._retry, key)

        self._meta.refresh().addBoth(ended)

    # deciding

    def is_obsolete(self, passage: Passage, row: Row, name: str) -> bool:
        """Whether a request would change a stream that its client may have created after its
        timeout."""
        if self._clock.seconds() <= passage.deadline or not row.is_destructive:
            return False
        return self.homes.incarnation(passage.account, name) not in (0, passage.incarnation)

    def _try(self, passage: Passage, *, was_held: bool = False) -> bool:
        """Answer a request, pass it on or drop it; return False to hold it."""
        if passage.is_refreshing:
            return False
        found, dispatcher = (
            find_row(passage.message.subject),
            self._dispatchers.get(passage.account),
        )
        assert found is not None, "route has checked that"
        row, name = found[0], found[1][0] if found[1] else ""
        # a request that is only late, as the servers are busy, gets its answer
        is_late = (overdue := self._clock.seconds() - passage.deadline) > 0
        if is_late and (passage.hops > 2 * _HOPS or overdue > _RETRYING):
            return self._drop(passage, _TIMEOUT)
        if is_late and self.is_obsolete(passage, row, name):
            return self._drop(passage, "it is late, and the stream may be newer than the request")
        if dispatcher is None:
            self._fetch(passage.account)
            return is_late and self._drop(passage, "the account has no JetStream on this server")
        verdict = self._decide(passage, row, name, dispatcher)
        if verdict and self._meta.level < LEVEL_4 and passage.message.subject.startswith(LABELLED):
            # An earlier release would drop the request, and would not protect an own consumer.
            verdict = partial(_refuse, _NO_GRANTS)
            if not self._has_refused_grants:
                self._has_refused_grants = True
                self._log.warn("Requests fail: {reason}", reason=_NO_GRANTS.text)
        if isinstance(verdict, int):
            may_pass = bool(verdict) and (was_held or passage.hops < _HOPS)
            if may_pass and self._forwarding.send(passage, verdict):
                return True
            return is_late and not passage.is_refreshing and self._drop(passage, _TIMEOUT)
        if verdict is not row.answer:
            row = row._replace(answer=verdict)
        request = _RoutedRequest(row, dispatcher.account, found[1], passage.message)
        request.router, request.passage, passage.refreshes = self, passage, request.refreshes
        request.ended = partial(self._forwarding.end, passage)
        if passage.is_imported:
            request.outlet = self._client
        dispatcher.answer(request)
        return True

    def _decide(
        self, passage: Passage, row: Row, name: str, dispatcher: Dispatcher
    ) -> Callable[[ApiRequest], Answer] | int:
        """Return the function that answers a request here, or the server to pass it to; 0 to hold
        it."""
        meta, record = self._meta, self._meta.catalog.find(passage.account, name)
        hosted = dispatcher.account.streams.get(name)
        if hosted and record is not None and record.created == hosted.stream.store.created:
            return row.answer
        replica = self.homes.replica(passage.account, name)
        if record is not None and not record.offline and self.homes.is_open:
            target = self._target(record, replica)
            is_leaderless = replica is not None and replica.health.leaderless >= NO_QUORUM
            if target not in (0, meta.server) and not (is_leaderless and passage.hops >= _HOPS):
                return target
            if replica is not None and is_leaderless and not row.is_of_catalog:
                return partial(_without_leader, replica)
        if meta.leaderless >= NO_QUORUM:
            return partial(_refuse, errors.CLUSTER_NOT_AVAIL)
        if not self.homes.is_open or not meta.leader:
            return 0
        if meta.is_slow(meta.server) and not meta.is_slow(meta.leader) and not passage.hops:
            # this server's catalog waits for its disk
            return meta.leader
        is_new = row.type == "stream_create" and record is None and meta.is_current
        # lists and sums do that themselves
        if name and not passage.is_refreshed and not (is_new and passage.may_be_stale):
            self._refresh(passage, name)
            return 0
        if record is None:
            # a deleted stream whose store is still being created is not offline
            home = self.homes.find(passage.account, name) if replica is None else None
            copy = home.copy if home is not None else None
            is_going = copy and meta.catalog.is_deleted(passage.account, name, copy.created)
            return 0 if hosted or is_going else row.answer
        return self._without_server(record, row, replica)

    def _target(self, record: StreamRecord, replica: Replica | None) -> int:
        """The server that is nearer to the leader of a stream, which may be this one; 0 if none is
        online."""
        meta = self._meta
        if record.founding or not record.group:
            candidates = [record.founding or record.present[0]]
        elif replica is not None and replica.group_id == record.group and replica.leader:
            candidates = [replica.leader]
        elif replica is not None and replica.store is not None:
            candidates = []
        else:
            staying = [server for server in record.wanted if server in record.present]
            others = sorted((*staying, *record.present, *record.wanted), key=self._is_avoided)
            candidates = [server for server in others if server != meta.server]
        return next(filter(meta.is_online, candidates), 0)

    def _is_avoided(self, server: int) -> tuple[bool, bool]:
        report = self._meta.reports.get(server)
        return self._meta.is_impaired(server), report is not None and report.is_leaving

    def _without_server(
        self, record: StreamRecord, row: Row, replica: Replica | None
    ) -> Callable[[ApiRequest], Answer] | int:
        """Decide about a stream that exists, and runs nowhere at present."""
        home = self.homes.find(record.account, record.name)
        offline = record.offline or (home.offline if home is not None else "")
        # replicas without a store pass requests to each other, even if no server has a copy
        is_stuck = (
            replica is not None and replica.health.leaderless >= NO_QUORUM and row.is_of_catalog
        )
        if not offline and not is_stuck and self._target(record, replica):
            # it is about to start here
            return 0
        if row.is_of_catalog:
            return row.answer
        if offline:
            return partial(_refuse, errors.STREAM_OFFLINE_REASON, reason=offline)
        if replica is not None or record.founding:
            return 0
        if row.type == "stream_create":
            return partial(_create_again, row)
        is_consumer = row.type == "consumer_info"
        return partial(_refuse, errors.CONSUMER_OFFLINE if is_consumer else errors.STREAM_OFFLINE)

    def takes_back(self, request: _RoutedRequest, error: object) -> bool:
        """Whether a request that has failed here gets no answer from here; it is routed again if it
        has had no effect."""
        passage = request.passage
        if isinstance(error, Unavailable):
            is_silent = error.is_uncertain or self._meta.leaderless < NO_QUORUM
            reason = _TIMEOUT if request.row.is_reading else f"{_TIMEOUT}; {_UNCERTAIN}"
            return is_silent and self._drop(passage, reason)
        passage.may_be_stale = False
        if isinstance(error, MayBeStale):
            self._hold((passage.account, request.names[0]), passage)
            return True
        if isinstance(error, Misdirected) and error.server:
            cluster, passage.cluster = passage.cluster, None
            if self._forwarding.send(passage, error.server):
                return True
            passage.cluster = cluster
        elif not isinstance(error, ApiError) or not self._is_void(request, error):
            return isinstance(error, OutcomeUnknown) and self._drop(passage, _UNCERTAIN)
        elif passage.cluster is None:
            # another stream may have taken the room for which this server was chosen
            passage.cluster = str(passage.client.get("cluster", ""))
        passage.is_refreshed = False
        passage.hops += 1
        self._hold((passage.account, request.names[0] if request.names else ""), passage)
        return True

    def _is_void(self, request: ApiRequest, error: ApiError) -> bool:
        """Whether a request has failed as its stream has left, and nothing remains of it."""
        if isinstance(error, Misdirected):
            return True
        is_creation = request.row.type == "stream_create"
        if error.problem == errors.CLUSTER_NO_PEERS:
            # only the placements with this server were tried
            return is_creation and request.cluster is None
        if error.problem == errors.STREAM_NOT_FOUND:
            return is_creation or not request.has_begun
        if not isinstance(error, OutcomeUnknown):
            return False
        if is_creation or request.row.is_reading or not request.has_begun:
            return True
        record, hosted = (
            self._meta.catalog.find(request.account.name, request.names[0]),
            request.hosted,
        )
        return hosted is not None and (
            record is None or record.created != hosted.stream.store.created
        )

    def close(self) -> None:
        """Take no more requests, and drop those that are held."""
        self._is_closed = True
        self._held.clear()
        self._forwarding.close()
        self._client.close()
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None


def _refuse(problem: errors.Problem, request: ApiRequest, reason: str = "") -> Answer:
    raise ApiError(problem, reason)


def _create_again(row: Row, request: ApiRequest) -> Steps[Any]:
    """Refuse to create a stream that is offline; the catalog knows whether it is another one."""
    try:
        return (yield from result_of(row.answer(request)))
    except Misdirected:
        raise ApiError(errors.STREAM_OFFLINE) from None


def _without_leader(replica: Replica, request: ApiRequest) -> Answer:
    """Show what a follower knows of a stream or a consumer, and refuse other requests."""
    info: dict[str, Any] | None = None
    if request.row.type == "stream_info" and (info := replica.describe()) is not None:
        info = {**NO_PAGE, **info}
    elif request.row.type == "consumer_info" and request.restriction is None:
        info = replica.describe_consumer(request.names[1])
    if info is None:
        raise ApiError(errors.CLUSTER_NOT_AVAIL)
    return {**info, "config": with_versions(info["config"])}
