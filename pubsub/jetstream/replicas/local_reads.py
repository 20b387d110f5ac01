"""Lets a follower answer direct gets, if its stream has opted in with ``pubsub.reads: "local"``.

A follower's store has only committed changes, so its answers can be stale, but are never undone.
It is in the queue group for the gets only while it is current and hears its leader. The router
prefers that member on the client's own server.
"""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING, Final, cast

from pubsub.jetstream.origins.mirror import divergence
from pubsub.jetstream.origins.positions import diverged_at
from pubsub.jetstream.streams.direct import DirectGet, get_subjects, queue_group
from pubsub.jetstream.streams.view import StreamView

if TYPE_CHECKING:
    from twisted.internet.interfaces import IDelayedCall

    from pubsub.interfaces import InternalMessage
    from pubsub.jetstream.replicas.replica import Replica
    from pubsub.jetstream.store.replicated import ReplicatedStream
    from pubsub.router.internal import InternalClient

__all__ = ["LocalReads"]

#: Seconds of silence after which a leader counts as lost. Servers send heartbeats thrice as often.
_SILENT: Final = 1.0
#: Seconds between two looks at a follower that is not current: no event says when it is again.
_AGAIN: Final = 0.1


class LocalReads:
    """The direct gets of one replica.

    :ivar is_wanted: whether it is subscribed, or waits to be.
    """

    def __init__(self, replica: Replica) -> None:
        self._replica = replica
        self.is_wanted = False
        #: whether the replica follows with a sound store
        self._is_following = False
        #: exactly while it is subscribed
        self._view: StreamView | None = None
        self._sids: list[bytes] = []
        self._timer: IDelayedCall | None = None

    def update(self, *, is_following: bool) -> None:
        """Notice a change of the replica's state, account, store or configuration."""
        replica, view, self._is_following = self._replica, self._view, is_following
        account, store, config = replica.account, replica.store, replica.config
        if view is not None:
            is_same = view.account is account and view.store is store and view.config is config
            if is_following and is_same:
                view.visible = view.store.last_seq
                return
            self._unsubscribe(view)
        self.is_wanted = is_following and bool(account and config and config.has_local_reads)
        if self._timer is not None:
            if not self.is_wanted:
                self._timer.cancel()
                self._timer = None
        elif self.is_wanted and self._is_current():
            self._subscribe()
        elif self.is_wanted:
            self._timer = replica.site.clock.callLater(_AGAIN, self._look_again)

    def _subscribe(self) -> None:
        replica = self._replica
        account, store, config = replica.account, replica.store, replica.config
        assert account is not None
        assert store is not None
        assert config is not None
        view = self._view = StreamView(config, store, account, account.client, replica.site.now)
        store.on_removal = view.warn_watchers
        client, subjects = cast("InternalClient", account.client), get_subjects(config.name)
        get = partial(self._get, view, DirectGet(view), len(subjects[0]) + 1)
        group = queue_group(account.domain)
        self._sids = [client.subscribe_near(each, get, group) for each in subjects]

    def _look_again(self) -> None:
        self._timer = None
        self.update(is_following=self._is_following)

    def _is_current(self) -> bool:
        replica = self._replica
        group, store = replica.group, replica.store
        if group is None or store is None or not group.is_current:
            return False
        silence = replica.site.host.silence(replica.leader)
        # after a copy, the store is that of no single index for a while
        is_whole = group.applied.index >= store.ahead_until
        return is_whole and silence is not None and 0 <= silence < _SILENT

    def _get(
        self, view: StreamView, direct: DirectGet, start: int, message: InternalMessage
    ) -> None:
        subject, reply, headers, payload = message
        if self._is_current():
            if view.config.mirror is not None and (seq := diverged_at(view.store)):
                direct.refuse(reply, divergence(seq))
            else:
                direct.answer(subject[start:], reply, payload, headers)
            return
        self._unsubscribe(view)
        self.update(is_following=self._is_following)
        # another member of the group gets it
        view.outlet.publish(subject, payload, reply, headers)

    def _unsubscribe(self, view: StreamView) -> None:
        view.closed, self._view = True, None
        cast("ReplicatedStream", view.store).on_removal = None
        while self._sids:
            cast("InternalClient", view.outlet).unsubscribe(self._sids.pop())
