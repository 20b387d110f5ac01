"""The times and sizes of consensus.

Times are counted in ticks. A tick that is late is not made up for, so a server that has stalled
does not take the others for silent.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import Final

_MIB: Final = 1 << 20

#: seconds
TICK: Final = 0.1
#: The largest body of an entry, a request or an answer. It is the most that another server can make
#: this one collect.
MAX_BODY: Final = 1024 * _MIB


@dataclass(frozen=True)
class HostLimits:
    """What tests make small, and what servers that are far apart make long."""

    #: The ticks after which a silent leader is replaced, and a silent server is out of reach. It is
    #: several times the longest pause that a healthy server has.
    election: int = 15
    #: The bytes of a frame: half of the default ``max_payload``.
    frame: int = _MIB // 2
    #: The bytes on their way to a server, far below the ``max_pending`` that ends its route.
    window: int = 8 * _MIB
    #: The bytes that wait for a sync, above which a follower takes no entries.
    unsynced: int = 32 * _MIB
    #: The bytes of committed entries that wait to be applied, above which it takes none, either.
    backlog: int = 32 * _MIB
    #: The bytes of log that one group keeps for a replica that lags or catches up.
    kept: int = 128 * _MIB
    #: The ticks for which they are kept after the last request of a replica that catches up.
    keep_ticks: int = 300
    #: The entries in the log of one group, which are all loaded in one turn when it opens.
    entries: int = 16384
    #: The bytes of memory for the entries of all groups; see :mod:`pubsub.consensus.budget`.
    memory: int = 96 * _MIB
