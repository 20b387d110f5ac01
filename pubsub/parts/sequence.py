"""The parts of a server in their order, taken through their lives together."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from typing import TYPE_CHECKING, Any

from twisted.internet.defer import maybeDeferred
from twisted.logger import Logger

from pubsub.errors import PubSubError
from pubsub.process.outcome import StartInterrupted

if TYPE_CHECKING:
    from pubsub.config.options import Options
    from pubsub.part_interfaces import IServerPart, Reload

__all__ = ["PartSequence", "PreparedParts"]


class PartSequence:
    """Calls the methods of all parts in the order of :class:`~pubsub.part_interfaces.IServerPart`.

    :param parts: in the order in which they open; they close in the opposite one.
    :param clients: the part that stops last, so that clients receive what the other parts send at
        their end.
    """

    _log = Logger()

    def __init__(self, parts: Sequence[IServerPart], clients: IServerPart) -> None:
        self._parts = parts
        self._clients = clients
        self._closing = False

    def __iter__(self) -> Iterator[IServerPart]:
        return iter(self._parts)

    def named(self, name: str) -> IServerPart:
        """Return a part by its name.

        :raises KeyError: no part has this name.
        """
        return {part.name: part for part in self}[name]

    async def open(self, before_start: Callable[[], object]) -> None:
        """Open all parts, and then start them.

        :param before_start: called in between.
        :raises StartInterrupted: :meth:`close` was called while a part waited for something.
        """
        for part in self._parts:
            await self._begin(part.open)
        before_start()
        for part in self._parts:
            await self._begin(part.start)

    async def _begin(self, method: Callable[[], object]) -> None:
        await maybeDeferred(method)
        if self._closing:
            # later parts would use closed sockets, or open ports that are never closed
            raise StartInterrupted("the server was stopped during its start")

    def each(self, method: str) -> None:
        """Call a method of all parts, even if it fails in some of them."""
        for part in self:
            try:
                getattr(part, method)()
            except Exception:  # noqa: BLE001  (third-party code; call the others)
                self._log.failure("{part} failed in {method}", part=part.name, method=method)

    async def close(self) -> None:
        """Stop all parts, and then close them."""
        self._closing = True
        backwards = self._parts[::-1]
        others = [part for part in backwards if part is not self._clients]
        for part in (*others, self._clients):
            await self._end(part, part.stop)
        for part in backwards:
            await self._end(part, part.close)

    async def _end(self, part: IServerPart, method: Callable[[], object]) -> None:
        """Stop or close a part, even if others have failed to."""
        try:
            await maybeDeferred(method)
        except Exception:  # noqa: BLE001  third-party code
            self._log.failure("{part} failed to close", part=part.name)

    def prepare(self, new: Options) -> PreparedParts:
        """Prepare all parts for these options. If one part refuses them, the results of the others
        are discarded.

        :raises PubSubError: a part refuses the options.
        """
        prepared = PreparedParts()
        try:
            for part in self._parts:
                prepared.add(part, part.prepare(new))
        except Exception as error:
            prepared.discard()
            if isinstance(error, PubSubError):
                raise new.places.located(error) from error
            raise
        return prepared


class PreparedParts:
    """The parts of a server that are ready for a reload."""

    def __init__(self) -> None:
        self._prepared: list[tuple[IServerPart, Any]] = []

    def add(self, part: IServerPart, ready: Any) -> None:
        """Add the result of ``part.prepare``."""
        self._prepared.append((part, ready))

    def apply(self, reload: Reload) -> None:
        """Apply the options in all parts."""
        for part, ready in self._prepared:
            part.apply(reload, ready)
        for call in reload.afterwards:
            call()

    def discard(self) -> None:
        """Release everything, because the options will not be used."""
        for part, ready in reversed(self._prepared):
            part.discard(ready)
