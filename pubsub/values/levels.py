"""The levels of a JetStream cluster, which say what its servers may send to each other.

A release has a level, and reads all that belongs to this level or a lower one. A cluster has the
lowest level of its members; see :mod:`pubsub.jetstream.catalog.upgrade`. The meta group and each
account have it as ``level``.

Compare it before you send or store something new, never before you accept it: servers learn of a
higher level at different times, and one that has restarted may assume a lower one for a while.
Such a comparison lasts for one minor release, until ``OLDEST`` has reached its level.
"""

from __future__ import annotations

from typing import Final

__all__ = ["LEVEL", "LEVEL_1", "LEVEL_2", "LEVEL_6", "LEVEL_7", "OLDEST"]

#: The releases that announce no level.
LEVEL_1: Final = 1
#: The catalog checks the room for each request. Entries of level 1 have to replay without that.
LEVEL_2: Final = 2
#: Only a leader takes a change from a hub, or from a server without JetStream.
#: In a planned handover, its successor buffers such changes.
LEVEL_6: Final = 6
#: Consumers can have turns and priorities, which an earlier leader would ignore.
#: A deletion can have a time.
LEVEL_7: Final = 7
#: That of this release.
LEVEL: Final = LEVEL_7
#: That of the previous minor release. No stream runs below it.
OLDEST: Final = LEVEL_6
