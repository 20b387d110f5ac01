"""Streams in which a limit removes the messages: buckets, and a ring."""

from __future__ import annotations

import itertools
import random
from collections.abc import Callable, Iterator

from bench.clients import wait_for
from bench.old.site import PATIENCE, STREAM, Site
from bench.old.workload import BATCH, VALUE, Size, Workload, expect, frame

__all__ = ["BUCKET", "Even", "Expiring", "HotAndCold", "Log", "Ring"]

#: What the clients configure for a key-value bucket.
BUCKET = {
    "max_msgs_per_subject": 1,
    "discard": "new",
    "allow_direct": True,
    "allow_rollup_hdrs": True,
    "deny_delete": True,
}
#: Writes between two reports of progress.
_STEP = 100_000


class _Limited(Workload):
    """A history that is a sequence of publishes."""

    config: dict[str, object] = BUCKET

    def __init__(self, site: Site, size: Size) -> None:
        super().__init__(site, size)
        self._random = random.Random(1)
        self._written = 0

    def _history(self) -> Iterator[bytes]:
        raise NotImplementedError

    def _batch(self) -> list[bytes]:
        raise NotImplementedError

    def _key(self) -> bytes:
        """Return the subject of a random live message."""
        return b"S.%d" % self._random.randrange(self.size.live)

    def _store(self, frames: list[bytes]) -> int:
        self._written += len(frames)
        expect(self.site.store(frames), self._written, "the last sequence")
        return len(frames)

    def fill(self) -> Iterator[float]:
        self.site.add_stream(**self.config)
        history = self._history()
        while frames := list(itertools.islice(history, _STEP)):
            self._store(frames)
            yield self._written / self.size.written

    def operations(self) -> dict[str, Callable[[], int]]:
        return {"write": lambda: self._store(self._batch()), "read": self._read}

    def _read(self) -> int:
        client = self.site.api.client
        request = b"PUB $JS.API.DIRECT.GET.%s.%%s %s 0\r\n\r\n" % (
            STREAM.encode(),
            self.site.api.inbox.encode(),
        )
        client.send(b"".join(request % self._key() for _ in range(BATCH)))
        wait_for([client], lambda: len(client.messages) >= BATCH, PATIENCE, "no values")
        expect({each.payload[: len(VALUE)] for each in client.messages}, {VALUE}, "values")
        client.messages.clear()
        return BATCH


class HotAndCold(_Limited):
    """One key gets nearly all writes. The others are written once between them, two at a time,
    and half of those once more at the end."""

    _HOT = frame(b"S.hot")

    def _history(self) -> Iterator[bytes]:
        busy = [self._HOT] * max(2 * self.size.apart - 2, 0)
        yield self._HOT
        for key in range(self.size.live):
            if key % 2 == 0:
                yield from busy
            yield frame(b"S.%d" % key)
        for key in range(0, self.size.live, 2):
            yield frame(b"S.%d" % key)

    def check(self) -> None:
        """The hot key remains, too."""
        self.site.wait_until_stored(self.size.live + 1)

    def _batch(self) -> list[bytes]:
        return [frame(self._key()), *[self._HOT] * (BATCH - 1)]


class Even(_Limited):
    """All keys are overwritten, in random order."""

    def _history(self) -> Iterator[bytes]:
        frames = [frame(b"S.%d" % key) for key in range(self.size.live)]
        yield from frames
        for _ in range(self.size.apart - 1):
            yield from self._random.choices(frames, k=len(frames))

    def _batch(self) -> list[bytes]:
        return [frame(self._key()) for _ in range(BATCH)]


def _with_ttl(subject: bytes, ttl: bytes) -> bytes:
    headers = b"NATS/1.0\r\nNats-TTL: %s\r\n\r\n" % ttl
    sizes = len(headers), len(headers) + len(VALUE)
    return b"HPUB %s %d %d\r\n%s%s\r\n" % (subject, *sizes, headers, VALUE)


class Expiring(_Limited):
    """Sessions renew their keys some times, and then let them expire. A few keys last a day."""

    config = {**BUCKET, "allow_msg_ttl": True}
    _RENEWALS = 32

    def _history(self) -> Iterator[bytes]:
        sessions = itertools.count()
        for key in range(self.size.live):
            group = itertools.islice(sessions, self.size.apart // self._RENEWALS)
            yield from [_with_ttl(b"S.s%d" % each, b"1s") for each in group] * self._RENEWALS
            yield _with_ttl(b"S.%d" % key, b"24h")

    def _batch(self) -> list[bytes]:
        return [_with_ttl(self._key(), b"24h") for _ in range(BATCH)]


class Ring(_Limited):
    """``max_msgs`` removes the oldest message for each new one. Subjects take turns."""

    def __init__(self, site: Site, size: Size) -> None:
        super().__init__(site, size)
        self.config = {"max_msgs": size.live, "allow_direct": True}
        self._subjects = min(size.live, 1000)
        self._frames = itertools.cycle(
            [frame(b"S.%d" % each, VALUE * 8) for each in range(self._subjects)]
        )

    def _history(self) -> Iterator[bytes]:
        return itertools.islice(self._frames, self.size.written)

    def _key(self) -> bytes:
        return b"S.%d" % self._random.randrange(self._subjects)

    def _batch(self) -> list[bytes]:
        return list(itertools.islice(self._frames, BATCH))


class Log(_Limited):
    """A stream that keeps all its messages, which have a thousand subjects."""

    config = {}

    def _history(self) -> Iterator[bytes]:
        frames = [frame(b"S.%d" % each) for each in range(1000)]
        return itertools.islice(itertools.cycle(frames), self.size.live)

    def operations(self) -> dict[str, Callable[[], int]]:
        """None, since a write would add to the live data."""
        return {}
