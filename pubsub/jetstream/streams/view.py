"""What a reader needs of a stream. A follower has this much, too."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING

from pubsub.health.overloads import OverloadLog
from pubsub.jetstream.store.capabilities import capabilities
from pubsub.jetstream.streams.timeline import Timeline
from pubsub.jetstream.streams.work import StreamWork

if TYPE_CHECKING:
    from pubsub.jetstream.interfaces import IStreamAccount
    from pubsub.jetstream.streams.config import StreamConfig
    from pubsub.router_interfaces import IOutlet
    from pubsub.store_interfaces import IStreamStore, StoreFailed

__all__ = ["StreamView"]


class StreamView:
    """A store with only committed changes, unless a subclass says otherwise.

    :param outlet: publishes in the account of the stream.
    :param now: returns the time in nanoseconds since 1970.
    :ivar config: the current configuration; each update assigns a new object.
    """

    def __init__(
        self,
        config: StreamConfig,
        store: IStreamStore,
        account: IStreamAccount,
        outlet: IOutlet,
        now: Callable[[], int],
    ) -> None:
        self.config = config
        self.store = store
        self.capabilities = capabilities(store)
        self.account = account
        self.outlet = outlet
        self.now = now
        self.work = StreamWork(account.slices)
        #: The last durable sequence: consumers may deliver messages up to here. It rises only when
        #: these messages are durable, and all earlier commits have ended.
        self.visible = store.last_seq
        self.closed = False
        #: Called with sequences in the order of the stream, before their messages are removed. Some
        #: may have no message: the argument can be a huge ``range``. See :meth:`warn_watchers`.
        self.watchers: dict[Callable[[Sequence[int], bool], object], None] = {}
        #: the number of tasks in ``work`` that have removed only a part of their messages so far
        self.purges = self.rollups = 0
        #: Not ``None`` while messages may exist whose time ran out long ago. Nothing is handed out
        #: then: requests wait in ``work``, and consumers leave a function here that wakes them.
        self.expiring: dict[Callable[[], object], None] | None = None
        self.overload = OverloadLog(
            account.slices.seconds,
            f"Stream {account.name} > {config.name}",
            account.overloads,
            account.name,
            config.name,
        )

    def answer(self, send: Callable[[], object], lost: Callable[[StoreFailed], object]) -> None:
        """Send what a direct get has read, as soon as clients may see it.

        :param lost: called instead if the store has lost changes that were read.
        """
        send()

    def seq_at(self, time: int) -> int:
        """The first message that was stored at or after a time, else ``last_seq + 1``.

        :raises NotCached: the search has to be repeated.
        """
        return Timeline(self.store).seq_at(time, self.now())

    def warn_watchers(self, seqs: Sequence[int], replaced: bool = False) -> None:
        """Announce that messages are about to be removed.

        :param replaced: whether later messages may stand for them, so that a backup needs either:
            for the limit of a subject, a rollup or a purge. A follower does not know.
        """
        # a copy, since the garbage collector can end a reader at any time
        for watcher in [*self.watchers]:
            watcher(seqs, replaced)
