"""The levels of a JetStream cluster, which say what its servers may send to each other.

A release has a level, and reads all that belongs to this level or a lower one. A cluster has the
lowest level of its members; see :mod:`pubsub.jetstream.catalog.upgrade`. The meta group, the Raft
host and each account have it as ``level``.

Compare it before you send or store something new, never before you accept it: servers learn of a
higher level at different times, and one that has restarted may assume a lower one for a while.
"""

from __future__ import annotations

from typing import Final

__all__ = ["LEVEL", "LEVEL_1", "LEVEL_2", "LEVEL_3", "LEVEL_4", "LEVEL_5", "LEVEL_6"]

#: The releases that announce no level.
LEVEL_1: Final = 1
#: The catalog has its level, and checks the room for each request.
#: Copies of a stream have summaries, and pass their consumers on in ``offered``.
#: A replica requests more pieces at a time.
#: The times of messages may go back; consumers store their last activity and ``longest_delay``.
#: Records of streams have ``founder``, ``reserved`` and ``chosen_term``.
LEVEL_2: Final = 2
#: The successor of a leader buffers the traffic of its stream during a handover.
#: A stream goes on without removed servers: ``copies`` can mark one as gone, and the standing of a
#: replica has its last term.
LEVEL_3: Final = 3
#: Streams have epochs, and the records of mirrors and sources name them.
#: Consumers have retry delays and move dead letters; stored times tell the waiting messages.
#: Streams can be protected.
#: The digests of a handover cover all headers, and its markers cross leaf connections.
#: MQTT sessions keep their channels when the session store changes its leader.
#: They reserve the message ids of QoS 2, and clean members of shared subscriptions have records.
LEVEL_4: Final = 4
#: Each server reports the end of an API request to the server that has admitted it.
#: Streams have quotas for subject prefixes.
#: The digests of a handover name the server of a route even without its marker.
#: Own consumers store the filters that their user has requested, and follow its grants.
#: Consumers record the exhausted messages for which they still owe dead letters.
LEVEL_5: Final = 5
#: Only a leader takes a change from a hub, or from a server without JetStream.
#: In a planned handover, its successor buffers such changes.
LEVEL_6: Final = 6
#: That of this release.
LEVEL: Final = LEVEL_6
