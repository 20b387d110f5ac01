"""Clients that create and delete streams, also under the same name again."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any

from tests.simulation.model import require

if TYPE_CHECKING:
    from tests.jetstream.world import Received
    from tests.simulation.simulation import Simulation

__all__ = ["Lifetimes"]

_NO_STREAM = 10059
#: Seconds after which the clients go on with another name if a request has no answer.
_PATIENCE = 3.0


@dataclass(eq=False)
class _Life:
    """One stream. Its subject tells it from others with its name.

    :ivar stage: ``creating``, ``exists``, ``deleting`` or ``deleted``.
    :ivar since: when that stage began.
    :ivar acknowledged: the payloads by sequence.
    """

    name: str
    subject: str
    since: float
    stage: str = "creating"
    acknowledged: dict[int, bytes] = field(default_factory=dict)


class Lifetimes:
    """Only a deletion removes a stream, and a deleted one never returns.

    A name is used again only after all requests to create and delete it were answered.
    """

    def __init__(self, simulation: Simulation) -> None:
        self._simulation = simulation
        self._chance = simulation.chance
        self.lives: list[_Life] = []

    def actions(self) -> Sequence[Callable[[], object]]:
        """What the clients may do next."""
        return [self._go_on, self._publish, self._publish, self._info]

    def _go_on(self) -> None:
        life = self.lives[-1] if self.lives else None
        if life is not None and life.stage == "deleted":
            self._create(life.name)
        elif life is None or self._simulation.now - life.since > _PATIENCE:
            self._create(f"T{len(self.lives)}")
        elif life.stage == "exists" and self._chance.random() < 0.2:
            self._delete(life)

    def _create(self, name: str) -> None:
        life = _Life(name, f"{name}.{len(self.lives)}", self._simulation.now)
        self.lives.append(life)

        def answered(answer: Any) -> None:
            if "error" not in answer and life.stage == "creating":
                self._simulation.totals["streams created"] += 1
                life.stage, life.since = "exists", self._simulation.now

        config = {"name": name, "subjects": [life.subject], "num_replicas": 3}
        self._simulation.ask(f"STREAM.CREATE.{name}", config, answered)

    def _delete(self, life: _Life) -> None:
        life.stage, life.since = "deleting", self._simulation.now

        def answered(answer: Any) -> None:
            if answer.get("success"):
                self._simulation.totals["streams deleted"] += 1
                life.stage = "deleted"

        self._simulation.ask(f"STREAM.DELETE.{life.name}", None, answered)

    def _publish(self) -> None:
        if not self.lives:
            return
        life = self._chance.choice(self.lives[-2:])
        stage, payload = life.stage, b"%d" % self._simulation.count()

        def got(message: Received) -> None:
            if message.payload and "error" not in (answer := message.json):
                require(stage != "deleted", 5, f"{life.subject} is stored after its deletion")
                before = life.acknowledged.setdefault(answer["seq"], payload)
                require(before == payload, 1, f"{life.subject}: {answer} is given twice")

        self._simulation.send(life.subject, payload, (), got)

    def _info(self) -> None:
        if not self.lives:
            return
        life = self.lives[-1]
        stage = life.stage

        def answered(answer: Any) -> None:
            if answer.get("error", {}).get("err_code") == _NO_STREAM:
                require((stage, life.stage) != ("exists",) * 2, 7, f"{life.name} is not found")
            elif answer.get("cluster", {}).get("leader") and stage == "deleted":
                subjects = answer["config"]["subjects"]
                require(subjects != [life.subject], 5, f"{life.subject} is back: {answer}")

        self._simulation.ask(f"STREAM.INFO.{life.name}", None, answered)

    def finish(self) -> None:
        """Check all streams at the end, when all servers are well."""
        simulation = self._simulation
        names = simulation.insist("STREAM.NAMES")["streams"] or []
        for life in self.lives:
            info = simulation.insist(f"STREAM.INFO.{life.name}") if life.name in names else None
            exists = info is not None and info["config"]["subjects"] == [life.subject]
            require(not exists or life.stage != "deleted", 1, f"{life.subject} is back")
            if life.stage == "exists" or (life.stage == "creating" and life.acknowledged):
                require(exists, 7, f"the stream of {life.subject} is lost")
            if exists:
                store = simulation.leader_store(life.name)
                for seq, payload in life.acknowledged.items():
                    message = store.load(seq)
                    require(message and message.payload == payload, 1, f"{life.subject} {seq}?")
