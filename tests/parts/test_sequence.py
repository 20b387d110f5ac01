"""All parts of a server are taken through their lives in order, even if some fail."""

from __future__ import annotations

from functools import partial
from typing import Any

import pytest
from twisted.internet.defer import Deferred, ensureDeferred

from pubsub.config.options import Options
from pubsub.errors import InvalidOption
from pubsub.part_interfaces import Reload
from pubsub.parts.part import ServerPart
from pubsub.parts.sequence import PartSequence


class Recorded(ServerPart):
    """A part that records its calls, and fails in one of them."""

    def __init__(self, name: str, events: list[str], fails: str = "") -> None:
        self.name = name
        for method in (
            "open", "start", "tick", "enter_lame_duck", "prepare", "apply", "discard", "stop",
            "close",
        ):  # fmt: skip
            setattr(self, method, partial(self._note, events, method, method == fails))

    def _note(self, events: list[str], method: str, fails: bool, *arguments: Any) -> None:
        events.append(f"{self.name} {method}")
        if fails:
            raise InvalidOption(f"{self.name} failed to {method}")


def sequence(events: list[str], fails: str = "") -> PartSequence:
    """Three parts; the second one has the clients, and the last one fails."""
    parts = [Recorded("a", events), Recorded("clients", events), Recorded("c", events, fails)]
    return PartSequence(parts, parts[1])


def failure(work: Any) -> str:
    """Return the text of the error of a coroutine."""
    errors: list[str] = []
    Deferred.fromCoroutine(work).addErrback(lambda error: errors.append(str(error.value)))
    return "".join(errors)


def test_parts_open_in_order_and_start_afterwards() -> None:
    events: list[str] = []
    ensureDeferred(sequence(events).open(lambda: events.append("between")))
    assert events == [
        "a open", "clients open", "c open", "between", "a start", "clients start", "c start",
    ]  # fmt: skip


def test_part_that_cannot_open_stops_the_start() -> None:
    events: list[str] = []
    assert failure(sequence(events, "open").open(lambda: None)) == "c failed to open"
    assert events == ["a open", "clients open", "c open"]


@pytest.mark.parametrize("method", ["open", "start"])
def test_start_does_not_go_on_after_the_close(method: str) -> None:
    events: list[str] = []
    parts, waiting = sequence(events), Deferred[None]()
    setattr(parts.named("a"), method, lambda: waiting)
    errors: list[str] = []
    ensureDeferred(parts.open(lambda: None)).addErrback(lambda why: errors.append(str(why.value)))
    ensureDeferred(parts.close())
    events.clear()
    waiting.callback(None)
    assert (events, errors) == ([], ["the server was stopped during its start"])


def test_clients_are_stopped_last(logged_failures: Any) -> None:
    events: list[str] = []
    ensureDeferred(sequence(events, "stop").close())
    assert events == [
        "c stop", "a stop", "clients stop", "c close", "clients close", "a close",
    ]  # fmt: skip
    assert len(logged_failures.flush(InvalidOption)) == 1


def test_failure_of_a_part_does_not_affect_the_others(logged_failures: Any) -> None:
    events: list[str] = []
    parts = [Recorded("a", events, "tick"), Recorded("b", events)]
    PartSequence(parts, parts[1]).each("tick")
    assert events == ["a tick", "b tick"]
    assert len(logged_failures.flush(InvalidOption)) == 1


def test_reload_applies_all_or_nothing() -> None:
    events: list[str] = []
    with pytest.raises(InvalidOption, match="c failed to prepare"):
        sequence(events, "prepare").prepare(Options())
    assert events == ["a prepare", "clients prepare", "c prepare", "clients discard", "a discard"]
    events.clear()
    prepared = sequence(events).prepare(Options())
    prepared.apply(Reload(Options(), Options(), [lambda: events.append("afterwards")]))
    assert events[3:] == ["a apply", "clients apply", "c apply", "afterwards"]
    events.clear()
    prepared.discard()
    assert events == ["c discard", "clients discard", "a discard"]


def test_parts_are_found_by_name() -> None:
    parts = sequence([])
    assert parts.named("c").name == "c"
    with pytest.raises(KeyError):
        parts.named("d")
