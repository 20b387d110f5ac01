"""Whatever clients do to a live stream, its entries give a follower the same state."""

from __future__ import annotations

from typing import Any

import pytest
from hypothesis import Phase, given, settings

from pubsub.consensus.interfaces import Position
from pubsub.jetstream.store.files.store import FileStore
from pubsub.jetstream.store.memory import MemoryStore
from tests.jetstream.store.files import replaying
from tests.jetstream.store.files.following import Follower, Scene
from tests.jetstream.store.replicas import FIRST, GROUP, results_of, state_of
from tests.jetstream.store.stores import Files
from tests.support.thorough import THOROUGH, rounds

pytestmark = pytest.mark.usefixtures("backend")

FEATURES = ("allow_rollup_hdrs", "allow_msg_ttl", "allow_atomic", "allow_batched")


class Replicated(Scene):
    """A server whose streams lead groups, in which an entry takes a millisecond.

    :ivar copies: the follower of each store.
    """

    def __init__(self, storage: str, patch: pytest.MonkeyPatch) -> None:
        super().__init__(Follower)
        self.storage = storage
        self.copies: dict[Any, Any] = {}
        self.other = Files()
        kind, other = FileStore, self.other.store
        if storage == "memory":
            kind, other = MemoryStore, MemoryStore()
        create = kind.create

        def create_and_lead(store: Any, *arguments: Any) -> Any:
            stream = create(store, *arguments)
            self.copies[stream] = create(other, *arguments)
            for each in (stream, self.copies[stream]):
                # this fails while writes do, which are repeated
                results_of(each.set_position(GROUP, FIRST))
            stream.lead(lambda body: self.world.clock.callLater(0.001, self.apply, stream, body))
            return stream

        patch.setattr(kind, "create", create_and_lead)

    def apply(self, stream: Any, body: bytes) -> None:
        if stream.uncommitted:
            position = Position(stream.applied.index + 1, 1, FIRST.members)
            self.copies[stream].apply(position, body)
            stream.apply(position, body)
            self.other.clock.advance(0)

    def create(self, name: str, config: dict[str, Any]) -> None:
        super().create(name, {**config, "storage": self.storage})

    def wait(self, seconds: float = 0.0) -> None:
        super().wait(seconds)
        for _ in range(3):
            self.world.advance(0.001)

    def check(self) -> None:
        """Do nothing: the followers compare their totals with each entry."""

    def compare(self) -> None:
        self.wait(0.1)
        for hosted in self._hosted().values():
            stream = hosted.stream.store
            hosted.stream.context.commits.changed()
            hosted.stream.context.commits.flush()
            state = state_of(stream)
            for entry in [*stream.commit_queue.commits]:
                if entry.body:
                    self.apply(stream, entry.body)
            assert state_of(self.copies[stream]) == state
        assert any(copy.applied != FIRST for copy in self.copies.values())


@settings(
    max_examples=rounds(8, 200),
    derandomize=not THOROUGH,
    phases=[Phase.reuse, Phase.generate],
)
@given(replaying._CONFIGS, replaying._CONSUMERS, replaying._HISTORIES)
def any_history(storage: str, config: dict[str, Any], consumer: Any, history: list[Any]) -> None:
    with pytest.MonkeyPatch.context() as patch:
        live = Replicated(storage, patch)
        features = dict.fromkeys((*FEATURES, "allow_msg_schedules"), True)
        live.create("S", {"subjects": ["S.*"], **features, **config, "compression": "none"})
        replaying.play(live, [("consumer", "c", consumer)])
        for (name, *arguments), turns in history:
            # these need a replica around the store
            if name not in ("restart", "fail_sync") and arguments != ["STREAM.DELETE.M"]:
                getattr(live, name)(*arguments)
            live.world.advance(0.001 * (turns or 0))
        live.compare()


@pytest.mark.parametrize("storage", ["file", "memory"])
def test_follower_has_the_state_of_its_leader_after_any_history(storage: str) -> None:
    # pytest-twisted cannot run a test of Hypothesis once for each backend
    any_history(storage)
