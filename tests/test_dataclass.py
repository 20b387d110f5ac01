"""The dataclasses of this package, which compile ``__init__`` when a class has many instances,
behave like the standard ones."""

from __future__ import annotations

import copy
import dataclasses
import pickle
from collections.abc import Callable
from dataclasses import FrozenInstanceError, field
from typing import Any

import pytest

from pubsub.dataclass import dataclass


def point(decorate: Any) -> Any:
    """A class with every kind of field that is in use."""

    @decorate
    class Point:
        x: int
        label: str = "none"
        tags: dict[str, int] = field(default_factory=dict)
        secret: str = field(default="s", repr=False)
        note: str = field(default="", compare=False)

    return Point


def counter(decorate: Any) -> Any:
    """A class with fields that are not arguments of ``__init__``."""

    @decorate
    class Counter:
        start: int
        seen: list[int] = field(init=False, default_factory=list)
        total: int = field(init=False, default=0)

        def __post_init__(self) -> None:
            self.seen.append(self.start)

    return Counter


def outcome(call: Callable[[], object]) -> object:
    """Return the result of a call: a value, or the type of its exception."""
    try:
        return call()
    except Exception as error:  # noqa: BLE001
        return type(error)


USES: dict[str, Callable[[Any], object]] = {
    "positions": lambda made: repr(made(1, "a", {"t": 2})),
    "names": lambda made: repr(made(label="a", x=1, secret="t", note="n")),
    "a missing value": lambda made: made(),
    "too many values": lambda made: made(1, 2, 3, 4, 5, 6),
    "an unknown name": lambda made: made(1, nothing=2),
    "a name twice": lambda made: made(1, x=1),
    "equal": lambda made: made(1) == made(1, note="is not compared"),
    "not equal": lambda made: made(1) == made(1, secret="other"),
    "another type": lambda made: made(1) == (1, "none", {}, "s"),
    "own dictionaries": lambda made: made(1).tags is made(1).tags,
    "replace": lambda made: repr(dataclasses.replace(made(1), label="b")),
    "asdict": lambda made: dataclasses.asdict(made(1)),
    "fields": lambda made: [one.name for one in dataclasses.fields(made)],
    "hash of what has none": lambda made: type(hash(made(1))),
    "hash": lambda made: len({made(1, tags=()), made(1, tags=(), note="is not compared")}),
    "set": lambda made: setattr(made(1), "x", 2),
    "set what is no field": lambda made: isinstance(
        # with slots, this raises TypeError
        outcome(lambda: setattr(made(1), "y", 2)),
        type,
    ),
    "delete": lambda made: delattr(made(1), "x"),
    "copy": lambda made: repr(copy.copy(made(1))),
    "slots": lambda made: hasattr(made(x=1), "__dict__"),
    "match": lambda made: made.__match_args__,
}


@pytest.mark.parametrize("use", USES.values(), ids=USES.keys())
@pytest.mark.parametrize(
    "options",
    [
        {},
        {"frozen": True},
        {"eq": False},
        {"frozen": True, "kw_only": True},
        {"frozen": True, "slots": True},
    ],
    ids=str,
)
def test_dataclass_behaves_like_the_standard_one(
    options: dict[str, Any], use: Callable[[Any], object]
) -> None:
    ours, theirs = point(dataclass(**options)), point(dataclasses.dataclass(**options))
    expected = outcome(lambda: use(theirs))
    assert outcome(lambda: use(ours)) == expected
    # repeated, since __init__ is compiled at some point
    for _ in range(20):
        assert outcome(lambda: use(ours)) == expected


def test_default_factories_run_before_post_init() -> None:
    for made in (counter(dataclass), counter(dataclasses.dataclass)):
        for _ in range(20):
            one, other = made(3), made(4)
            assert (one.seen, one.total, other.seen) == ([3], 0, [4])
        assert outcome(lambda made=made: made(1, seen=[])) is TypeError


@dataclass(frozen=True)
class Pickled:
    """At the top level, as pickle requires."""

    x: int = 0


def test_pickled_value_is_equal() -> None:
    assert pickle.loads(pickle.dumps(Pickled(3))) == Pickled(3)


def test_class_may_define_its_own_methods() -> None:
    @dataclass(frozen=True)
    class Shown:
        x: int

        def __repr__(self) -> str:
            return f"<{self.x}>"

    assert repr(Shown(2)) == "<2>"
    with pytest.raises(FrozenInstanceError, match="cannot assign to field 'x'"):
        Shown(2).x = 3  # type: ignore[misc]


def test_a_field_may_have_the_name_of_a_helper_of_the_compiled_method() -> None:
    @dataclass
    class Shop:
        store: int

    assert [Shop(number).store for number in range(40)] == list(range(40))
