"""Keeps the server's :class:`~pubsub.router.stream_outlines.StreamOutlines` in line with the
catalog: that of a cluster or a database, and the streams that run here."""

from __future__ import annotations

import json
from collections.abc import Callable, Iterable, Mapping
from typing import TYPE_CHECKING

from pubsub.router.stream_outlines import StreamOutline, StreamOutlines, outline_of

if TYPE_CHECKING:
    from pubsub.interfaces import IServerAccess
    from pubsub.jetstream.catalog.meta import MetaGroup
    from pubsub.jetstream.lifecycle.account import JetStreamAccount
    from pubsub.jetstream.shards.catalog import Shards
    from pubsub.steps import Slices, Steps

__all__ = ["OutlineUpdates"]

#: The streams that are read in one step, which takes a few milliseconds.
_AT_ONCE = 128


class OutlineUpdates:
    """Reports the streams of one JetStream.

    :param accounts: those that have JetStream here.
    """

    def __init__(
        self,
        server: IServerAccess,
        accounts: Mapping[str, JetStreamAccount],
        slices: Slices,
        shards: Shards | None,
    ) -> None:
        # an optional member of the accounts
        self._outlines = getattr(server.accounts, "outlines", None) or StreamOutlines(server.clock)
        self._accounts, self._slices = accounts, slices
        self._is_closed = False
        #: returns a configuration from the catalog of several servers; ``None`` if it has none
        self._recorded: Callable[[str, str], bytes | None] = lambda account, name: None
        if shards is not None:
            self._recorded = lambda account, name: shards.known(account).records.get(name)
            shards.changed = self.changed

    def follow(self, meta: MetaGroup) -> None:
        """Use the catalog of a cluster from now on."""
        seen = None

        def recorded(account: str, name: str) -> bytes | None:
            record = meta.catalog.find(account, name)
            return None if record is None or record.offline else record.config

        def compare() -> None:
            # A catalog that is read from the disk, or founded, reports no single streams.
            nonlocal seen
            if meta.catalog is not seen:
                seen = meta.catalog
                listed = [(each.account, each.name) for each in seen.streams()]
                steps = self._update({*listed, *self._outlines})
                if next(steps, False) is None:
                    self._slices.run(steps)

        self._recorded = recorded
        meta.listen(self.changed)
        meta.watch(compare)
        compare()

    def _update(self, streams: Iterable[tuple[str, str]]) -> Steps[None]:
        for number, (account, name) in enumerate(streams, 1):
            self.changed(account, name)
            if number % _AT_ONCE == 0:
                yield

    def changed(self, account: str, name: str) -> None:
        """Read a stream again that may have been created, changed or deleted."""
        if not self._is_closed:
            self._outlines.put(account, name, self._outline(account, name))

    def _outline(self, account: str, name: str) -> StreamOutline | None:
        if record := self._recorded(account, name):
            try:
                return outline_of(name, json.loads(record.decode(errors="replace")))
            except ValueError, TypeError, AttributeError:
                # No server runs a stream whose configuration is damaged.
                return None
        known = self._accounts.get(account)
        hosted = known.streams.get(name) if known is not None else None
        return None if hosted is None else outline_of(name, hosted.stream.config.to_json())

    def close(self) -> None:
        """Remove all streams, and report no more."""
        if not self._is_closed:
            self._is_closed = True
            self._outlines.clear()
