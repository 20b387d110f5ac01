"""Random histories of a consumer with turns and priorities, against a small model."""

from __future__ import annotations

from pathlib import Path
from random import Random
from typing import Any

import pytest

from pubsub.jetstream.consumers import keys, lanes, sorted_order
from pubsub.jetstream.consumers.key_progress import KeyProgress
from pubsub.jetstream.consumers.key_rule import LIMIT, ORDER, PRIORITIES, PRIORITY_TOKEN, TOKENS
from pubsub.jetstream.consumers.progress import Progress
from tests.jetstream.consumers.key_histories import History, short_lines
from tests.jetstream.consumers.servers import fetch_together
from tests.jetstream.world import Received
from tests.support.thorough import THOROUGH

__all__ = ["short_lines"]


class SortedHistory(History):
    """The third token is the priority. Updates switch each entry on and off.

    :ivar owed: for each key and priority, the others that have a turn before its next one.
    """

    batches, updates = [1, 1, 2, 3, 5, 100], 3
    subjects = [
        *["S.a.x"] * 3,
        "S.a.y",
        "S.a.z",
        "S.a.w",
        "S.b.x",
        "S.b.y",
        "S.c.x",
        "S.c.z",
        "S.d",
    ]

    def __init__(self, seed: int, directory: Path) -> None:
        self.has_turns, self.priorities = [(True, []), (False, ["y", "x"]), (True, ["x"])][seed % 3]
        self.has_limit = Random(seed).random() < 0.4
        self.owed: dict[str, set[str]] = {}
        super().__init__(seed, directory)

    def metadata(self) -> dict[str, str]:
        self.limit *= self.has_limit
        metadata = {LIMIT: str(self.limit)} if self.limit else {}
        if self.has_turns:
            metadata[ORDER] = "turns"
        if metadata and self.tokens:
            metadata[TOKENS] = self.tokens
        if self.priorities:
            metadata |= {PRIORITIES: ",".join(self.priorities), PRIORITY_TOKEN: "3"}
        return metadata

    def fetch(self, batch: int) -> list[Received]:
        if self.chance.random() < 0.3:
            return super().fetch(batch)
        return fetch_together(self.world, batch)

    def rank(self, seq: int) -> int:
        token = f"{self.stored[seq]}.".split(".")[2]
        return [*self.priorities, token].index(token)

    def lane(self, seq: int) -> str:
        return f"{self.key(seq)} {self.rank(seq)}"

    def with_room(self) -> list[int]:
        held = [*map(self.key, self.pending)]
        return [seq for seq in self.new if held.count(self.key(seq)) < (self.limit or 10**9)]

    def may_deliver(self, seq: int) -> bool:
        if not (self.has_turns or self.priorities):
            return super().may_deliver(seq)
        ready = self.with_room()
        if seq not in ready or len(self.pending) >= self.most:
            return False
        if not self.has_turns:
            return seq == min(ready, key=self.rank)
        is_first = seq == next(each for each in ready if self.lane(each) == self.lane(seq))
        return is_first and self.rank(seq) == min(map(self.rank, ready))

    def review_turns(self) -> None:
        """A key that has no job or no room loses its place."""
        ready = {*map(self.lane, self.with_room())}
        self.owed = {lane: others & ready for lane, others in self.owed.items()}

    def take(self, seq: int) -> None:
        self.review_turns()
        lane, rank = self.lane(seq), self.rank(seq)
        assert not (self.has_turns and self.owed.get(lane)), f"{seq} is out of turn"
        self.owed[lane] = {self.lane(each) for each in self.with_room() if self.rank(each) == rank}
        for others in self.owed.values():
            others.discard(lane)
        super().take(seq)

    def update(self) -> None:
        before = self.limit, self.has_limit, self.has_turns, self.priorities
        had_rule = bool(self.metadata())
        self.limit, self.has_limit = self.chance.choice([0, 0, 1, 2]), True
        self.has_turns = self.chance.random() < 0.6
        self.priorities = self.chance.choice([[], [], ["x"], ["y", "x"], ["z", "y", "w", "x"]])
        self.owed = {}
        try:
            self.configure()
        except AssertionError as error:
            # a limit alone needs lines with its own tokens, unless it was there before
            if had_rule or self.has_turns or self.priorities or "while messages" not in str(error):
                raise
            self.limit, self.has_limit, self.has_turns, self.priorities = before

    def purge(self) -> None:
        super().purge()
        self.owed = {}

    def remove_in_vain(self) -> None:
        super().remove_in_vain()
        self.owed = {}

    def reset(self) -> None:
        super().reset()
        self.owed = {}

    def interrupt(self) -> None:
        super().interrupt()
        self.owed = {}

    def check(self) -> None:
        super().check()
        self.review_turns()
        self.world.advance()
        info = self.world.request("CONSUMER.INFO.S.c")
        if self.has_turns or self.priorities:
            assert info["sorting"] == {"num_unsorted": 0, "at_limit": False}
        if self.has_turns:
            assert info["waiting_keys"]["num_keys"] == len({str(self.key(s)) for s in self.new})
        if self.priorities:
            ranks = [*map(self.rank, self.new)]
            counts = [ranks.count(rank) for rank in range(len(self.priorities) + 1)]
            assert [each["num_pending"] for each in info["priorities"]] == counts


@pytest.fixture(autouse=True)
def short_steps(monkeypatch: pytest.MonkeyPatch) -> None:
    """Let a few messages need searches and steps."""
    for name, value in (("_KNOWN", 3), ("_FEWEST_KNOWN", 2), ("_ALL_KNOWN", 9), ("_TOGETHER", 4)):
        monkeypatch.setattr(sorted_order, name, value)


@pytest.mark.parametrize("seed", range(100 if THOROUGH else 6))
def test_consumer_delivers_what_the_model_allows_and_nothing_less(
    seed: int, tmp_path: Path
) -> None:
    SortedHistory(seed, tmp_path).run(80)


def _all_but_one(*arguments: Any, find: Any = keys.KeyOrder.find_marks) -> Any:
    marks = yield from find(*arguments)
    return dict([*marks.items()][:-1])


@pytest.mark.parametrize(
    ("owner", "name", "broken"),
    [
        (lanes.LaneQueues, "end_turn", lambda queues, line: None),
        (sorted_order, "tokens_within", lambda tokens, outer: 0),
        (lanes.LaneQueues, "review", lambda queues, released: None),
        (Progress, "store_mark", lambda progress, seq: None),
        (KeyProgress, "floor", lambda kept: kept._progress.last()),
        (keys.KeyOrder, "find_marks", _all_but_one),
    ],
    ids=["turns", "priorities", "limit", "marks", "floor", "update"],
)
def test_model_notices_a_fault(
    owner: object, name: str, broken: object, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(owner, name, broken)
    with pytest.raises(AssertionError):  # noqa: PT012
        for seed in range(30):
            SortedHistory(seed, tmp_path / str(seed)).run(80)
