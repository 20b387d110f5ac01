"""Random choices that fit the current state, for all parts of the generator."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from random import Random
from typing import Any, TypeVar

from tests.oracle.steps import FUTURE, PAST
from tests.oracle.view import Info, View

_T = TypeVar("_T")

#: For each field, its values, or a function that chooses one.
Values = Mapping[str, "Sequence[Any] | Callable[[Choices], Any]"]


class Choices:
    """The choices for the next steps, which concern one account and mostly one stream.

    :ivar name: the name of that stream, which may not exist.
    """

    def __init__(self, chance: Random, view: View) -> None:
        self.chance = chance
        self.view = view
        self.account = "A"
        self.name = "S"
        #: the number of the next step
        self.number = 1
        self._favourites: dict[tuple[str, ...], list[str]] = {}

    def one(self, *values: _T) -> _T:
        return self.chance.choice(values)

    def maybe(self, probability: float) -> bool:
        return self.chance.random() < probability

    def fields(self, values: Values, most: int) -> dict[str, Any]:
        """Up to ``most`` fields. Each history prefers a few, so that they meet each other."""
        names = tuple(values)
        favourites = self._favourites.setdefault(names, self.chance.choices(names, k=5))
        count = self.chance.randint(0, most)
        chosen = [self.one(*(favourites if self.maybe(0.6) else names)) for _ in range(count)]
        return {name: self.value(values[name]) for name in chosen}

    def value(self, values: Sequence[Any] | Callable[[Choices], Any]) -> Any:
        return values(self) if callable(values) else self.one(*values)

    @property
    def streams(self) -> Mapping[str, Info]:
        return self.view.streams(self.account)

    @property
    def stream(self) -> Info:
        return self.streams.get(self.name, {"config": {}, "state": {}, "consumers": {}})

    @property
    def prefix(self) -> str:
        """The first tokens of the subjects in the stream; a copy has those of its origin."""
        config = self.stream["config"]
        name = (config.get("mirror") or {}).get("name", self.name)
        if config.get("sources") and (not config.get("subjects") or self.maybe(0.6)):
            name = self.one(*config["sources"])["name"]
        return prefix_of(name)

    def subject(self) -> str:
        return f"{self.prefix}.{self.one('a', 'a', 'a', 'b', 'b', 'c', 'a.x', 'b.x')}"

    def filter(self) -> str:
        if self.maybe(0.55):
            return self.subject()
        wildcards = [f"{self.prefix}.{end}" for end in ("*", ">", "a.*", "*.x", "none")]
        return self.one(*wildcards, ">", "*.a")

    def filters(self) -> list[str]:
        return sorted({self.filter() if self.maybe(0.3) else self.subject() for _ in range(2)})

    def seq(self) -> int:
        """A sequence in the stream, or near it."""
        state = self.stream["state"]
        first, last = state.get("first_seq", 0), state.get("last_seq", 0)
        if self.maybe(0.8) and 0 < first <= last:
            return self.chance.randint(first, last)
        return self.one(0, 1, max(first - 1, 0), last, last + 1, last + 2, last + 50)

    def time(self) -> str:
        if self.maybe(0.75):
            return f"<time {self.chance.randint(1, self.number)}>"
        return self.one(PAST, FUTURE, "1970-01-01T00:00:00Z")

    def consumer(self, wanted: Callable[[Info], object] = bool) -> str:
        """The name of a consumer of the stream, preferably of the wanted kind; not of a copy."""
        names = [
            name
            for name, info in sorted(self.stream["consumers"].items())
            if wanted(info) and info["config"]["ack_policy"] != "flow_control"
        ]
        return self.one(*names) if names and self.maybe(0.95) else self.one("c", "d", "e")

    def consumer_config(self, name: str) -> dict[str, Any]:
        return dict(self.stream["consumers"].get(name, {}).get("config", {}))


def prefix_of(stream: str) -> str:
    return "$KV.b" if stream == "KV_b" else stream.lower()
