"""Numbers that all workers can read, in shared memory."""

from __future__ import annotations

import mmap

from pubsub.launch.workers.user_connections import SharedUserCounts

__all__ = ["SharedNumbers"]

_BYTES = 8


class SharedNumbers:
    """The numbers of each worker. Only the worker itself writes them.

    Create this before the workers are forked.

    :param workers: the number of workers.
    :ivar clients: the number of open clients, by worker.
    :ivar last_cid: the latest connection id, by worker. It survives the end of a worker, so that
        its successor does not use the same ids.
    :ivar accepting: when each worker last could accept connections, in seconds of the monotonic
        clock. A worker that hangs could not answer a request for that.
    :ivar unchecked: the number of logins that could not be checked again, by worker.
    :ivar users: the connections of each user, by worker.
    """

    def __init__(self, workers: int) -> None:
        # the mapping lives as long as the views
        numbers = memoryview(mmap.mmap(-1, 4 * workers * _BYTES)).cast("q")
        self.clients, self.last_cid = numbers[:workers], numbers[workers : 2 * workers]
        self.accepting = numbers[2 * workers : 3 * workers]
        self.unchecked = numbers[3 * workers :]
        self.users = SharedUserCounts(workers)
