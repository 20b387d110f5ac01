"""Copies of an old bucket: a restore, a mirror, and the catch-up of new replicas.

The bucket comes from a backup with gaps between its sequences, which is all that a backup shows of
a history. So tens of millions of writes take a second.
"""

from __future__ import annotations

import json
import time
from collections.abc import Callable, Iterator

from bench.clients import wait_for
from bench.old.buckets import BUCKET
from bench.old.site import PATIENCE, STREAM
from bench.old.workload import HOUR, Workload, expect
from pubsub.jetstream.backups.archive import END, MAGIC, ArchiveEntry, pack_entry
from pubsub.wire.s2 import frames

__all__ = ["CatchUp", "Mirror", "Restore"]

_CHUNK = 60_000


class Restore(Workload):
    """The restore itself."""

    calls = 1

    def fill(self) -> Iterator[float]:
        """Make the backup, and restore it."""
        live, apart = self.size.live, self.size.apart
        began, seqs = time.time_ns() - 24 * HOUR, range(1, 1 + live * apart, apart)
        self._state = {"messages": live, "bytes": 0, "first_seq": 1, "last_seq": seqs[-1]}
        entries = [
            ArchiveEntry(b"state.json", began, payload=json.dumps(self._state).encode()),
            *(
                ArchiveEntry(b"S.%d" % key, began + seq, seq, payload=bytes(100))
                for key, seq in enumerate(seqs)
            ),
            END,
        ]
        archive = MAGIC + b"".join(map(pack_entry, entries))
        self._chunks = [
            frames(archive[at : at + _CHUNK], first=not at) for at in range(0, len(archive), _CHUNK)
        ]
        self._restore()
        yield 1

    def _restore(self) -> int:
        api, config = self.site.api, self.site.config(**BUCKET, num_replicas=1)
        answer = api.request(f"STREAM.RESTORE.{STREAM}", config=config, state=self._state)
        for chunk in self._chunks:
            api.publish(b"", answer["deliver_subject"], chunk)
            wait_for([api.client], lambda: bool(api.client.messages), PATIENCE, "no answer")
            expect(api.client.messages.pop().payload, b"", "the answer to a chunk")
        api.publish(b"", answer["deliver_subject"])
        expect(api.answer()["state"]["messages"], self.size.live, "restored messages")
        return self.size.live

    def prepare(self) -> None:
        """Delete the bucket."""
        self.site.api.request(f"STREAM.DELETE.{STREAM}")

    def operations(self) -> dict[str, Callable[[], int]]:
        """A restore."""
        return {"write": self._restore}


class Mirror(Restore):
    """A mirror on the server of its origin."""

    def fill(self) -> Iterator[float]:
        """Restore the origin, and mirror it."""
        yield from super().fill()
        self._mirror()

    def _mirror(self) -> int:
        self.site.api.request("STREAM.CREATE.COPY", name="COPY", mirror={"name": STREAM})
        self.check()
        return self.size.live

    def check(self) -> None:
        """Wait until the mirror is complete."""
        self.site.wait_until_stored(self.size.live, "COPY")

    def prepare(self) -> None:
        """Delete the mirror."""
        self.site.api.request("STREAM.DELETE.COPY")

    def operations(self) -> dict[str, Callable[[], int]]:
        """A new mirror."""
        return {"write": self._mirror}


class CatchUp(Restore):
    """A stream with one replica gets two more."""

    def fill(self) -> Iterator[float]:
        """Restore the bucket, and replicate it."""
        yield from super().fill()
        self._scale(3)

    def _scale(self, replicas: int) -> int:
        config = self.site.config(**BUCKET, num_replicas=replicas)
        self.site.api.request(f"STREAM.UPDATE.{STREAM}", **config)
        # each question about the replicas would add to the CPU time
        self.site.rest(0.5)
        self.site.follow_leader(replicas)
        return self.size.live

    def prepare(self) -> None:
        """Remove two replicas."""
        self._scale(1)

    def operations(self) -> dict[str, Callable[[], int]]:
        """Two new replicas."""
        return {"write": lambda: self._scale(3)}
