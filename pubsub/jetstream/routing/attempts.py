"""A request in the hands of the dispatcher, and what follows if it fails there.

==============================================  ============================================
the failure                                     what follows
==============================================  ============================================
no effect, since the stream has left            it is routed again
an unknown outcome of a read or a creation      the same, since a repetition is harmless
any other unknown outcome, or an election       no answer: an error would promise no effect
any other                                       the dispatcher answers with the error
==============================================  ============================================
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from functools import partial
from typing import TYPE_CHECKING, Any

from pubsub.jetstream import errors
from pubsub.jetstream.api.requests import ApiRequest
from pubsub.jetstream.catalog.writes import Unavailable
from pubsub.jetstream.errors import ApiError, MayBeStale, Misdirected, OutcomeUnknown
from pubsub.jetstream.replicas.health import NO_QUORUM
from pubsub.jetstream.routing.request import CREATING, ENDED, RUNNING
from pubsub.jetstream.timeouts import GRACE, TRANSIT

if TYPE_CHECKING:
    from pubsub.jetstream.routing.request import RoutedRequest
    from pubsub.jetstream.routing.router import RequestRouter

__all__ = ["NO_LEADER", "Attempt", "CreationAttempt"]

NO_LEADER = "timeout while waiting for a leader"
_UNCERTAIN = "the change may or may not take effect"


class Attempt(ApiRequest):
    """A request whose client may be on another server, and whose stream may leave this one."""

    state = RUNNING
    router: RequestRouter
    routed: RoutedRequest

    def describe_requester(self) -> Mapping[str, Any]:
        """nats-server's ``ClientInfo``, as the entry server has described the requester."""
        return self.routed.describe()

    def is_superseded(self) -> bool:
        """A stream starts again at each change of its leader, which does not make it newer."""
        return super().is_superseded() and (
            self.row.is_of_consumer or not self.router.targets.predates(self.routed)
        )

    def when_stored(self, send: Callable[[], object], lost: Callable[[Any], object]) -> None:
        """Also wait until the client can reach the subscriptions that the request has made."""
        if self.has_subscribed:
            client = self.routed.describe()
            cluster = str(client.get("cluster") or "")
            has_hub = not self.row.is_of_consumer and client.get("kind") != "Client"
            send = partial(self.router.announce, self.account.name, cluster, has_hub, send)
        if self.hosted is None:
            send()
        else:
            self.hosted.stream.context.commits.settle(send, lost, self.commits_before)

    def outlives_dispatcher(self) -> bool:
        """Other servers may complete what has begun. But its work here may never end."""
        if self.has_begun:
            self.router.queues.remove_running(self.routed)
            self.router.free_place(self.routed)
        return self.has_begun

    def is_taken_back(self, error: object) -> bool:
        """Route the request again, or drop it; return False to have the error answered."""
        router, routed = self.router, self.routed
        if routed.state is ENDED:
            # It was refused when its account's JetStream stopped.
            return True
        if isinstance(error, Unavailable):
            if not error.is_uncertain and router.meta.leaderless >= NO_QUORUM:
                return False
            router.drop(routed, NO_LEADER if self.row.is_reading else f"{NO_LEADER}; {_UNCERTAIN}")
            return True
        routed.may_be_stale = False
        if isinstance(error, MayBeStale):
            router.hold(routed)
        elif isinstance(error, Misdirected):
            routed.founder = error.server
            router.returned(routed)
        elif isinstance(error, ApiError) and self._is_void(error):
            routed.founder = 0
            router.returned(routed)
        elif isinstance(error, OutcomeUnknown):
            router.drop(routed, _UNCERTAIN)
        else:
            return False
        return True

    def _is_void(self, error: ApiError) -> bool:
        """Whether it has failed as its stream has left, and nothing remains of it."""
        if not isinstance(error, OutcomeUnknown):
            return error.problem == errors.STREAM_NOT_FOUND and not self.has_begun
        if self.row.is_reading or not self.has_begun:
            return True
        record, hosted = self.router.meta.catalog.find(*self.routed.key), self.hosted
        return hosted is not None and (
            record is None or record.created != hosted.stream.store.created
        )


class CreationAttempt(Attempt):
    """The creation of a stream. It differs from other changes in three ways:

    * A repetition only finds the stream, so it is safe even after an unknown outcome.
    * It begins before its server is chosen, so the time of that work does not count.
    * Once its stream exists, it is no change any more: see ``RequestTargets.compares``. Whichever
      server has it then takes it to the stream, for up to ``GRACE`` after its deadline.
    """

    state = CREATING

    def is_taken_back(self, error: object) -> bool:
        """Postpone the deadline if the request has to go on to be placed."""
        if self.hosted is None and isinstance(error, (MayBeStale, Misdirected)):
            routed = self.routed
            seconds = min(self.account.clock.seconds() - self.began, GRACE - routed.postponed)
            routed.postponed += seconds
            routed.deadline += seconds
            # It might return to its entry server too late.
            if seconds > 2 * TRANSIT and self.router.targets.compares(routed):
                self.router.adopt(routed)
        return super().is_taken_back(error)

    def _is_void(self, error: ApiError) -> bool:
        if error.problem == errors.CLUSTER_NO_PEERS:
            # Another stream may have taken the room for which this server was chosen.
            return self.cluster is None
        return error.problem == errors.STREAM_NOT_FOUND or isinstance(error, OutcomeUnknown)
