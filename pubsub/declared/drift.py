"""Finds the streams and consumers that differ from their entries. It changes nothing.

An advisory triggers the comparison, since each request shows in the account's statistics and audit.
Advisories can be lost, so all entries are also compared at long intervals.
"""

from __future__ import annotations

import json
from collections.abc import Awaitable, Callable, Collection, Iterator
from typing import TYPE_CHECKING

from twisted.internet.defer import CancelledError, Deferred, ensureDeferred
from twisted.internet.task import LoopingCall, deferLater
from twisted.logger import Logger

from pubsub.declared.changes import BLOCKS
from pubsub.jetstream.responses import ApiCallFailed

if TYPE_CHECKING:
    from twisted.internet.interfaces import IReactorTime
    from twisted.python.failure import Failure

    from pubsub.interfaces import IInternalClient
    from pubsub.jetstream.declarations import ApiFields, DeclaredStream

__all__ = ["MISSING", "DriftWatch"]

#: Seconds for which advisories are collected, until a failed comparison is retried, and between
#: two comparisons of all entries.
_DELAY, _RETRY, _INTERVAL = 0.25, 5.0, 300.0
#: The most characters of a value in a warning: a client chooses it.
_LONGEST = 80
#: For a 0 in these fields, the limits of the server or the account decide.
_FROM_LIMITS = ("duplicate_window", "max_ack_pending", "max_batch")
_UNORDERED = ("subjects", "filter_subjects", "placement.tags")
MISSING = "is declared, but does not exist"


def _differences(entry: ApiFields, wanted: ApiFields, found: ApiFields) -> Iterator[str]:
    """Compare the fields of an entry. Both configurations are as the API shows them."""
    for key, value in entry.items():
        if key in BLOCKS:
            ours, theirs = wanted.get(key, {}), found.get(key, {})
            for member in value:
                if not member.startswith("_nats."):
                    yield from _difference(f"{key}.{member}", ours.get(member), theirs.get(member))
        elif value or key not in _FROM_LIMITS:
            yield from _difference(key, wanted.get(key), found.get(key))


def _difference(field: str, wanted: object, found: object) -> Iterator[str]:
    if field in _UNORDERED and isinstance(wanted, list) and isinstance(found, list):
        wanted, found = sorted(wanted), sorted(found)
    if wanted != found:
        yield f"{field} is {_shown(found)} (declared: {_shown(wanted)})"


def _shown(value: object) -> str:
    text = "unset" if value is None else json.dumps(value)
    return text if len(text) <= _LONGEST else f"{text[:_LONGEST]}..."


class DriftWatch:
    """Compares streams and their consumers with their entries whenever they change.

    :param info: sends a request in an account; the result is ``None`` if its object is missing.
    :param is_shared: whether other servers have the same streams.
    :ivar found: by account and stream, and then by label, how something differs.
    """

    _log = Logger()

    def __init__(
        self, info: Callable[[str, str], Awaitable[ApiFields | None]], is_shared: bool
    ) -> None:
        self.found: dict[tuple[str, str], dict[str, str]] = {}
        self._info = info
        # A queue group prefers its local member. So leaf nodes whose own streams have the same
        # names do not get each other's advisories.
        self._queue = b"" if is_shared else b"pubsub-config"
        self._streams: dict[tuple[str, str], DeclaredStream] = {}
        self._due: set[tuple[str, str]] = set()
        self._work: Deferred[None] | None = None
        self._timer = LoopingCall(lambda: self._plan(*self._streams))

    def start(self, clock: IReactorTime, kept: Collection[tuple[str, str]]) -> None:
        """Begin without streams. Those in ``kept`` keep their warnings until they are compared."""
        self.found = {key: texts for key, texts in self.found.items() if key in kept}
        self._timer.clock = clock
        if not self._timer.running:
            self._timer.start(_INTERVAL, now=False)

    def add(self, stream: DeclaredStream, client: IInternalClient) -> None:
        """Watch a stream, until the client is closed."""
        name = stream.config["name"]
        if (key := (stream.account, name)) in self._streams:
            return
        self._streams[key] = stream
        for action in ("CREATED", "UPDATED", "DELETED"):
            consumers = (f"CONSUMER.{action}.{name}.{each}" for each in stream.consumers)
            for event in (f"STREAM.{action}.{name}", *consumers):
                subject = f"$JS.EVENT.ADVISORY.{event}".encode()
                client.subscribe(subject, lambda _: self._plan(key), self._queue)
        self._plan(key)

    def stop(self) -> None:
        """Forget the streams."""
        self._streams.clear()
        self._due.clear()
        if self._timer.running:
            self._timer.stop()
        if self._work is not None:
            self._work.cancel()

    def _plan(self, *keys: tuple[str, str]) -> None:
        self._due.update(self._streams.keys() & keys)
        if self._due and self._work is None:
            self._work = ensureDeferred(self._run())
            self._work.addBoth(self._ended)

    def _ended(self, failure: Failure | None) -> None:
        self._work = None
        if failure is not None and not failure.check(CancelledError):
            self._log.failure("Cannot compare the streams with their declarations", failure)

    async def _run(self) -> None:
        pause = _DELAY
        while self._due:
            await deferLater(self._timer.clock, pause)
            pause = _DELAY
            for key in sorted(self._due):
                self._due.discard(key)
                try:
                    self._report(key, await self._compare(self._streams[key]))
                except ApiCallFailed:
                    # The servers of an unavailable stream report that themselves.
                    self._due.add(key)
                    pause = _RETRY

    async def _compare(self, stream: DeclaredStream) -> dict[str, str]:
        account, name, found = stream.account, stream.config["name"], {}
        for consumer, entry in {"": stream.config, **stream.consumers}.items():
            label = " > ".join(filter(None, (account, name, consumer)))
            verb = f"CONSUMER.INFO.{name}.{consumer}" if consumer else f"STREAM.INFO.{name}"
            if (info := await self._info(account, verb)) is None:
                found[label] = MISSING
                if not consumer:
                    break
            elif text := ", ".join(_differences(entry, stream.completed(consumer), info["config"])):
                found[label] = f"differs from its declaration: {text}"
        return found

    def _report(self, key: tuple[str, str], found: dict[str, str]) -> None:
        before, self.found[key] = self.found.get(key, {}), found
        for label, text in found.items():
            if text != before.get(label):
                self._log.warn("Configuration: {label} {text}", label=label, text=text)
        if before and not found:
            self._log.info("Configuration: {label} is as declared again", label=" > ".join(key))
