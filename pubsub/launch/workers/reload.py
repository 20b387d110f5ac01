"""A reload of all workers: either all of them apply the new configuration, or none.

::

    supervisor                       each worker
      SIGHUP: prepare        ──▶     reads the configuration, and checks everything that can fail
                             ◀──     prepared, or the reason of its refusal
      apply, or discard      ──▶     uses the new configuration, or keeps the old one
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import TYPE_CHECKING

from pubsub.errors import PubSubError

if TYPE_CHECKING:
    from pubsub.config.options import Options
    from pubsub.launch.workers.channel import Channel

__all__ = ["SharedReload"]

_CHANGED = "the configuration has changed during the reload; reload again"


class SharedReload:
    """The reloads of one server, in its supervisor.

    :param read_options: reads the configuration again. The supervisor itself needs it for workers
        that start later.
    :ivar wanted: a reload has been requested, and has not begun.
    """

    def __init__(self, read_options: Callable[[], Options]) -> None:
        self.wanted = False
        self._read_options = read_options
        self._options: Options | None = None
        self._workers: list[Channel] = []
        self._missing: set[Channel] = set()
        self._refusal = ""

    def begin(self, workers: Iterable[Channel]) -> None:
        """Begin a reload, unless one is running: then it begins afterwards."""
        if self._missing:
            return
        self.wanted = False
        self._workers = list(workers)
        self._missing = set(self._workers)
        self._refusal, self._options = "", None
        try:
            self._options = self._read_options()
        except PubSubError as error:
            self._refusal = str(error)
        for worker in self._workers:
            worker.send({"do": "prepare"})

    def answered(self, worker: Channel, refusal: str, digest: str) -> Options | None:
        """Handle the answer of a worker, or its end.

        :param refusal: why the worker cannot use the configuration, ``""`` if it can.
        :param digest: of the configuration that it has read, ``""`` without a file.
        :returns: the new options, if all workers use them now.
        """
        if worker not in self._missing:
            return None
        self._missing.discard(worker)
        expected = self._options.config_digest if self._options is not None else digest
        if digest and digest != expected:
            refusal = refusal or _CHANGED
        self._refusal = self._refusal or refusal
        if self._missing:
            return None
        for each in self._workers:
            each.send({"do": "discard" if self._refusal else "apply", "refusal": self._refusal})
        return None if self._refusal else self._options
