"""A server whose clock a test sets."""

from __future__ import annotations

from tests.jetstream.world import SlowClock, World, file_store
from tests.support.disk import TestDisk


class Server(World):
    def __init__(self, disk: TestDisk | None = None, seconds: float = 0, skew: float = 0) -> None:
        self.disk, self.skew, clock = disk or TestDisk(), skew, SlowClock()
        clock.advance(seconds)
        super().__init__(files=lambda clock: file_store(clock, self.disk), clock=clock)

    def restarted(self, after: float = 0, skew: float = 0) -> Server:
        self.close()
        return Server(self.disk, self.clock.seconds() + after, skew)

    def corrected(self, restart: bool) -> Server:
        if restart:
            return self.restarted()
        self.skew = 0
        return self

    def run(self, seconds: int) -> None:
        for _ in range(2 * seconds):
            self.advance(0.5)

    def subjects(self, name: str = "S") -> dict[str, int]:
        state = self.request(f"STREAM.INFO.{name}", {"subjects_filter": ">"})["state"]
        return {subject[2:]: count for subject, count in state.get("subjects", {}).items()}
