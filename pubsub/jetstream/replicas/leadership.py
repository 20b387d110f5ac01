"""Runs a stream on the store of a replica, for as long as that leads.

Each leadership has a ``Stream`` of its own. It ends in one of two ways::

    drain     unsubscribe, commit the last changes, and answer their clients
    abandon   at once; the clients of uncommitted changes get no answer

Afterwards the stream neither changes the store nor commits, whatever its remaining steps do.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from typing import TYPE_CHECKING, Any

from twisted.internet.defer import Deferred, succeed
from twisted.internet.defer import TimeoutError as TimedOut
from zope.interface import implementer

from pubsub.jetstream import errors
from pubsub.jetstream.errors import ApiError, OutcomeUnknown
from pubsub.jetstream.interfaces import IReplication
from pubsub.jetstream.replicas import info
from pubsub.jetstream.replicas.room import ReplicaBudgets

if TYPE_CHECKING:
    from pubsub.consensus.interfaces import IGroup
    from pubsub.jetstream.lifecycle.account import JetStreamAccount
    from pubsub.jetstream.lifecycle.host import HostedStream
    from pubsub.jetstream.replicas.replica import Replica
    from pubsub.jetstream.store.interfaces import IReplicatedStream
    from pubsub.jetstream.streams.memory_budget import MemoryRoom
    from pubsub.jetstream.streams.notes import MessageNotes
    from pubsub.steps import Steps

__all__ = ["MOST_UNCOMMITTED", "Leadership"]

#: The uncommitted bytes above which publishers wait. A group commits as much in some ten
#: milliseconds, so more would only take memory.
MOST_UNCOMMITTED = 8 * 1024 * 1024
#: Seconds until a read index is requested again that the group has refused.
_RETRY = 0.05
#: Seconds that a hand-over waits for a request, which may depend on a disk that hangs.
_LAST_REQUEST = 0.5
#: Seconds between two looks at the messages that wait. Some megabytes can arrive in that time.
_LOOK = 0.01
#: Seconds for which a description of the replicas is shared.
_MAX_INFO_AGE = 0.01


@implementer(IReplication)
class Leadership:
    """One period in which this server runs a replicated stream.

    :ivar group: confirms this leader. ``None`` while it is founded: then there is no other voter.
    :ivar notes: what the stream has left for the follower, as soon as it is unsubscribed.
    """

    def __init__(
        self,
        replica: Replica,
        account: JetStreamAccount,
        hosted: HostedStream,
        store: IReplicatedStream,
    ) -> None:
        self.account = account
        self.hosted = hosted
        self.group: IGroup | None = None
        self.notes: MessageNotes | None = None
        self._store = store
        self._replica = replica
        self._is_ending = self._is_concealed = False
        self._concealing: list[Deferred[None]] = []
        #: the commits that wait for a read index, and the publishers that wait for commits
        self._unconfirmed: dict[Callable[[], object], None] = {}
        self._congested: Deferred[None] | None = None
        #: fires when the account can run the stream again
        self._released: Deferred[None] = succeed(None)
        self._described: tuple[object, dict[str, Any]] = None, {}
        self._budgets = ReplicaBudgets(replica)
        hosted.stream.replicate(self)

    def start(self, notes: MessageNotes) -> Deferred[None]:
        """Start a stream that was just recovered. Requests about it wait until it has started."""
        stream = self.hosted.stream
        stream.adopt_notes(notes)
        return stream.context.work.run_request(self.account.resume, self.hosted)

    # for the stream (IReplication)

    @property
    def is_congested(self) -> bool:
        """Whether new messages have to wait."""
        return bool(self._store.uncommitted > MOST_UNCOMMITTED) and not self._is_ending

    def drained(self) -> Steps[None]:
        """Wait until new messages can be stored, in steps of a short time."""
        while self.is_congested:
            self._congested = Deferred()
            timer = self.account.clock.callLater(_LOOK, self._go_on)
            yield self._congested
            if timer.active():
                timer.cancel()

    def _go_on(self) -> None:
        waiting, self._congested = self._congested, None
        if waiting is not None:
            waiting.callback(None)

    def confirm(self, done: Callable[[], object]) -> None:
        """Let a quorum confirm this leader."""
        if self.group is None:
            done()
        else:
            self._unconfirmed[done] = None
            self._confirm(done)

    def _confirm(self, done: Callable[[], object]) -> None:
        if done in self._unconfirmed and self.group is not None:
            again = partial(self.account.clock.callLater, _RETRY, self._confirm, done)
            self.group.confirm(partial(self._confirmed, done), again)

    def _confirmed(self, done: Callable[[], object]) -> None:
        if done in self._unconfirmed:
            del self._unconfirmed[done]
            done()

    def describe(self) -> dict[str, Any]:
        """``ClusterInfo``, as answers contain it. Those of one commit round share it, since asking
        the engine costs more than the rest of an info."""
        commits, now = self.hosted.stream.context.commits, self.account.clock.seconds()
        key = commits.begun, commits.ended, now // _MAX_INFO_AGE, self._replica.desired
        if self._described[0] != key:
            self._described = key, info.cluster_info(self._replica)
        return {**self._described[1]}

    def memory_room(self, size: int, with_reserve: bool) -> MemoryRoom:
        """The least room in the memory budgets of the other replicas."""
        return self._budgets.room(size, with_reserve)

    def consumer_added(self, name: str) -> None:
        """Announce the leader of a new consumer."""
        info.advise(self._replica, "LEADER_ELECTED", name)

    # for the replica

    def applied(self) -> None:
        """An entry was committed, so waiting publishers may go on."""
        if self._congested is not None and not self.is_congested:
            self._go_on()

    def _end(self) -> bool:
        """Let no publisher wait any more; return whether this is the first call."""
        was_ending, self._is_ending = self._is_ending, True
        self.applied()
        return not was_ending

    def _unsubscribe(self) -> None:
        if self._end():
            stream = self.hosted.stream
            self._released = self.account.hand_over(stream.name, OutcomeUnknown())
            self.notes = stream.leave_notes()

    def conceal(self) -> Deferred[None]:
        """Before a planned :meth:`drain`, let the messages arrive that other servers have sent.
        Otherwise their publishers would get no answer; later ones get "no responders"."""
        done: Deferred[None] = Deferred()

        def arrived(_: object) -> None:
            waiting, self._concealing = self._concealing, []
            for each in waiting:
                each.callback(None)

        if self._is_concealed and not self._concealing:
            return succeed(None)
        self._concealing.append(done)
        if not self._is_concealed:
            self._is_concealed = True
            concealed = self._replica.site.conceal(self.account, self.hosted)
            concealed.addCallback(self._between_requests).addCallback(arrived)
        return done

    def _between_requests(self, _: object) -> Deferred[None]:
        """A request that has begun would get no answer, while later ones go to the next leader."""
        turn = self.hosted.stream.context.work.run_request(lambda: None)
        turn.addTimeout(_LAST_REQUEST, self.account.clock)
        return turn.addErrback(lambda failure: failure.trap(ApiError, TimedOut) and None)

    def drain(self) -> Deferred[None]:
        """Unsubscribe, and commit all changes. Call :meth:`abandon` when the Deferred fires."""
        if not self._is_ending:
            self.hosted.pullers.hand_over()
        self._unsubscribe()
        return self.hosted.stream.suspend()

    def abandon(self) -> Deferred[None]:
        """Stop the stream at once. The Deferred fires when the account can run it again."""
        self._unconfirmed.clear()
        self.hosted.stream.abandon()
        self._unsubscribe()
        return self._released

    def delete(self) -> Deferred[None]:
        """End the stream and its consumers, as it was deleted. Call :meth:`abandon` then."""
        if not self._end():
            return succeed(None)
        context = self.hosted.stream.context
        context.work.stop(ApiError(errors.STREAM_NOT_FOUND))
        context.commits.abandon()
        return self.account.slices.begin(self.account.end_stream(self.hosted))

    def dissolve(self) -> None:
        """Let the stream go on as a single one, whose store commits by itself."""
        self._end()
        self.hosted.stream.replicate(None)
        for confirmed in [*self._unconfirmed]:
            self._confirmed(confirmed)
