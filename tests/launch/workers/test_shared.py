"""Numbers in shared memory."""

from __future__ import annotations

import os

from pubsub.launch.workers.shared import SharedNumbers


def test_other_processes_see_the_numbers() -> None:
    shared = SharedNumbers(2)
    pid = os.fork()
    if not pid:
        shared.clients[1], shared.last_cid[1] = 5, 2**40
        os._exit(0)
    os.waitpid(pid, 0)
    assert (list(shared.clients), list(shared.last_cid)) == ([0, 5], [0, 2**40])
