"""The connections of each user in all workers, in shared memory.

Each worker has a hash table that only it writes, one word at a time, so nothing needs a lock or a
message. A word has the fingerprint of a user and its count, or is 0. The first words of all buckets
form the first row, and so on: the kernel provides memory only for the rows in use.
"""

from __future__ import annotations

import mmap
import os
from hashlib import blake2b

from pubsub.client.user_connections import UserConnections, UserKey

__all__ = ["SharedUserCounts", "WorkerUserConnections"]

#: With 65,536 users in a worker, a search reads about 35 words.
_BUCKETS = 4096
#: No bucket fills up below 1.5 million users in a worker.
_MAX_ROWS = 512
#: More than the descriptors of a process. It leaves 40 bits of a word for the fingerprint.
_COUNT_MASK = 2**24 - 1
_WORD_BYTES = 8


def _shared_words(count: int) -> memoryview:
    return memoryview(mmap.mmap(-1, count * _WORD_BYTES)).cast("Q")


class SharedUserCounts:
    """The tables of all workers. Create this before they are forked."""

    def __init__(self, workers: int) -> None:
        self._tables = [_shared_words(_MAX_ROWS * _BUCKETS) for _ in range(workers)]
        #: the number of rows that each worker has used
        self._rows = _shared_words(workers)
        # Users choose their names, and must not find one that collides with another.
        self._secret = os.urandom(16)

    def clear(self, worker: int) -> None:
        """Remove the counts of a process that has ended."""
        used, self._rows[worker] = self._rows[worker] * _BUCKETS, 0
        self._tables[worker][:used] = memoryview(bytes(used * _WORD_BYTES)).cast("Q")

    def store(self, worker: int, key: UserKey, count: int) -> None:
        """Set a worker's own count. If the bucket is full, only that worker knows it."""
        bucket, fingerprint = self._hash(key)
        found = [*(word & ~_COUNT_MASK for word in self._words(worker, bucket)), 0]
        row = found.index(fingerprint if fingerprint in found else 0)
        if row < _MAX_ROWS:
            self._tables[worker][row * _BUCKETS + bucket] = fingerprint | count if count else 0
            self._rows[worker] = max(self._rows[worker], row + 1)

    def of_others(self, worker: int, key: UserKey) -> int:
        """Return the sum of the counts of all other workers."""
        bucket, fingerprint = self._hash(key)
        return sum(
            word & _COUNT_MASK
            for other in range(len(self._tables))
            if other != worker
            for word in self._words(other, bucket)
            if word & ~_COUNT_MASK == fingerprint
        )

    def _words(self, worker: int, bucket: int) -> memoryview:
        return self._tables[worker][bucket : self._rows[worker] * _BUCKETS : _BUCKETS]

    def _hash(self, key: UserKey) -> tuple[int, int]:
        """Return the bucket, and a fingerprint that is never 0."""
        digest = blake2b(ascii(key).encode(), digest_size=_WORD_BYTES, key=self._secret).digest()
        number = int.from_bytes(digest, "little")
        return number % _BUCKETS, (number & ~_COUNT_MASK) or _COUNT_MASK + 1


class WorkerUserConnections(UserConnections):
    """Includes the connections of the other workers.

    :param index: the number of this worker.
    """

    def __init__(self, index: int, shared: SharedUserCounts) -> None:
        super().__init__()
        self._index, self._shared = index, shared
        shared.clear(index)

    def _add(self, key: UserKey, change: int) -> None:
        super()._add(key, change)
        self._shared.store(self._index, key, self._counts[key])

    def _total(self, key: UserKey) -> int:
        return self._counts[key] + self._shared.of_others(self._index, key)
