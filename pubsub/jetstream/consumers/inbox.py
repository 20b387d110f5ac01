"""Receives client messages for the consumers: pull requests, acknowledgements, flow control."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Container
from types import GeneratorType
from typing import TYPE_CHECKING, cast

from twisted.logger import Logger

from pubsub.interfaces import InternalMessage
from pubsub.jetstream.extensions import COMPILED
from pubsub.router.internal import BatchClient
from pubsub.router_interfaces import Batch

if TYPE_CHECKING:
    from twisted.internet.interfaces import IReactorTime

    from pubsub.interfaces import IRouter
    from pubsub.steps import Slices, Steps

if COMPILED:
    from pubsub.jetstream.native.acks import dispatch

__all__ = ["ConsumerInbox"]

#: The most pull requests that wait for the acknowledgements behind them.
_PULLS = 64

#: Gets a pull request, and whether an equal one follows at once. Returns true if it has left its
#: work to that one.
PullCallback = Callable[[InternalMessage, bool], bool]


class ConsumerInbox(BatchClient):
    """Receives all messages of one reactor turn together.

    Workers send acknowledgements and pull requests in turn. Both are cheaper in runs, so a request
    lets the acknowledgements behind it pass. Apart from that, all keep their order.
    """

    _log = Logger()

    def __init__(self, router: IRouter, account: str, clock: IReactorTime, slices: Slices) -> None:
        super().__init__(router, account, clock, slices)
        self._pulls: dict[bytes, PullCallback] = {}
        self._requests: deque[tuple[bytes, InternalMessage]] = deque()

    def subscribe_pulls(self, subject: bytes, callback: PullCallback) -> bytes:
        """Like :meth:`subscribe`, for pull requests."""
        sid = self.subscribe(subject, bool)
        self._pulls[sid] = callback
        return sid

    def unsubscribe(self, sid: bytes) -> None:
        """Remove a subscription of either kind."""
        self._pulls.pop(sid, None)
        super().unsubscribe(sid)

    def _process(self, batch: Batch, end: float) -> Steps[None] | None:
        """Dispatch the first messages of a batch."""
        self.flush_later()
        seconds, pulls, requests = self._clock.seconds, self._pulls, self._requests
        collect = dispatch if COMPILED and not isinstance(batch, deque) else _dispatch
        while True:
            work = collect(
                batch, self._callbacks, self.deliver, seconds, end, pulls, requests, _PULLS
            )
            if requests:
                self._serve_pulls(end)
            if requests:
                return self._serve_later(work)
            if work is not None or not batch or seconds() >= end:
                return work

    def _serve_pulls(self, end: float) -> None:
        """Pass on the first of the collected requests, and further ones until a time."""
        requests = self._requests
        while requests:
            sid, message = requests.popleft()
            if (callback := self._pulls.get(sid)) is None:
                continue
            other, following = requests[0] if requests else (b"", message)
            is_followed = other == sid and following.reply != b"" and following[2:] == message[2:]
            try:
                if callback(message, is_followed):
                    continue
            except Exception:  # noqa: BLE001
                self._log.failure("A consumer failed on {subject}", subject=message.subject)
            if requests and self._clock.seconds() >= end:
                return

    def _serve_later(self, work: Steps[None] | None) -> Steps[None]:
        while self._requests:
            yield
            self._serve_pulls(self._clock.seconds() + self._piece)
        if work is not None:
            yield from work

    def deliver(self, sid: bytes, message: InternalMessage) -> Steps[None] | None:
        """Call the subscribed consumer; log its exceptions, so that other messages are handled.

        :return: work that the next message has to wait for.
        """
        callback = self._callbacks.get(sid)
        if callback is None:
            return None
        try:
            work = callback(message)
        except Exception:  # noqa: BLE001
            self._log.failure("A consumer failed on {subject}", subject=message.subject)
            return None
        return cast("Steps[None]", work) if type(work) is GeneratorType else None


def _dispatch(
    batch: Batch,
    callbacks: object,
    deliver: Callable[[bytes, InternalMessage], Steps[None] | None],
    seconds: Callable[[], float],
    end: float,
    pulls: Container[bytes],
    requests: deque[tuple[bytes, InternalMessage]],
    most: int,
) -> Steps[None] | None:
    """See ``dispatch`` in ``native/acks.pyx``."""
    while batch and len(requests) < most:
        sid, *message = batch.popleft()
        if sid in pulls:
            requests.append((sid, InternalMessage(*message)))
        elif (work := deliver(sid, InternalMessage(*message))) is not None or seconds() >= end:
            return work
    return None
