"""What the services of both streams have in common."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING

from twisted.internet.defer import Deferred
from twisted.internet.task import LoopingCall
from twisted.logger import Logger

from pubsub.jetstream.fields import render_moment
from pubsub.jetstream.service_rules import stored_conflict
from pubsub.mqtt import names
from pubsub.mqtt.store.sweeper import Sweeper
from pubsub.steps import awaited

if TYPE_CHECKING:
    from twisted.python.failure import Failure

    from pubsub.jetstream.lifecycle.host import HostedStream
    from pubsub.router.internal import Entrance
    from pubsub.steps import Steps
    from pubsub.store_interfaces import StoredMessage

__all__ = ["StreamService"]


class StreamService:
    """Runs while this server runs a stream.

    :param expiry: see :class:`~pubsub.mqtt.store.sweeper.Sweeper`.
    :ivar address: the subject for requests.
    :ivar epoch: a change ends the work of :meth:`run`.
    """

    _log = Logger()
    listens_later = False

    def __init__(self, hosted: HostedStream, expiry: Callable[[StoredMessage], float]) -> None:
        self.stream = stream = hosted.stream.context
        created = render_moment(stream.store.created)
        self.address = names.address(stream.account.domain, stream.config.name, created)
        self.epoch = 0
        self.is_stopped = False
        self._sweeper = Sweeper(stream, expiry)
        self._ticks = LoopingCall(self.tick)
        self._ticks.clock = stream.clock

    def start(self) -> None:
        """Begin."""
        if text := stored_conflict(self.stream.config):
            self._log.error(
                "Stream {account} > {stream}: {text}",
                account=self.stream.account.name,
                stream=self.stream.config.name,
                text=text,
            )
        self._ticks.start(1.0, now=False)

    def entrances(self) -> Sequence[Entrance]:
        """Return none: requests are retried."""
        return ()

    def drained(self) -> Steps[None]:
        """Wait for nothing."""
        yield from ()

    def tick(self) -> None:
        """Do the work of each second."""
        self.run(self._sweeper.sweep())

    def run(self, steps: Steps[None]) -> None:
        """Do work from the next turn on."""
        self.stream.account.slices.run(self.guarded(steps, self.epoch)).addErrback(self.failed)

    def guarded(self, steps: Steps[None], epoch: int) -> Steps[None]:
        """Do the steps while the epoch lasts."""
        while self.epoch == epoch and not self.is_stopped:
            try:
                waiting = next(steps)
            except StopIteration:
                return
            yield waiting
        steps.close()

    def taken_over(self) -> Steps[None]:
        """Wait until a previous leader has stopped answering from its own state.

        :raises StoreFailed: a commit has failed.
        """
        if self.stream.replication is not None:
            done: Deferred[None] = Deferred()
            self.stream.commits.after_takeover(lambda: done.callback(None), done.errback)
            yield from awaited(done)

    def failed(self, failure: Failure) -> None:
        """Handle an error of this server."""
        self._log.failure("MQTT has failed in {name}", failure, name=self.stream.config.name)

    def report_invalid(self, error: ValueError) -> None:
        """Log a request that is none of a server with this version."""
        if self.stream.may_log():
            self._log.warn(
                "Account {account}: a message on {subject} is ignored: {error}",
                account=self.stream.account.name,
                subject=self.address.decode(),
                error=str(error),
            )

    def stop(self) -> None:
        """End all work."""
        self.is_stopped = True
        if self._ticks.running:
            self._ticks.stop()
