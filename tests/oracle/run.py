"""Performs steps on both servers in lockstep, and compares what follows from each.

After a step, the state of all streams and consumers and the messages that the clients have received
are read again and again, until both servers agree and are at rest. A difference counts when it is
still there at a deadline, or at once if it is in a message that both servers have sent.
"""

from __future__ import annotations

import json
import re
import tempfile
import time
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import Any, NamedTuple

from pubsub.testing.child import OWN_COMMAND, ServerFailed
from tests.oracle.avoided import is_avoided
from tests.oracle.clustered import CLUSTERED
from tests.oracle.incomparable import INCOMPARABLE
from tests.oracle.intended import INTENDED
from tests.oracle.rows import Row
from tests.oracle.setups import Setup, Site
from tests.oracle.side import Side
from tests.oracle.situation import Situation
from tests.oracle.steps import Step
from tests.oracle.symbols import Timeline, Unresolved
from tests.oracle.view import View
from tests.support.json_differences import MISSING, Difference, differences

#: Maximum seconds for a timer that a step waits for, or until a mirror or source has found its
#: origin: nats-server tries again after 2 to 15 seconds.
_REST_TIMEOUT = 20.0


class Programs(NamedTuple):
    """The commands that start the servers."""

    theirs: Sequence[str]
    ours: Sequence[str] = OWN_COMMAND


class Mismatch(NamedTuple):
    """The differences after one step."""

    step: Step
    differences: Sequence[Difference]

    @property
    def kind(self) -> str:
        """What mismatches with the same cause probably have in common."""
        first = self.differences[0]
        path = re.sub(r"^state\.\w+\.\w+(\.consumers)?(?(1)\.[^.]+)", r"state\1", first.path)
        words = re.findall(
            r"\b[A-Z]{3,}\b|<ack", "".join(m.subject for m in self.step.messages[:1])
        )
        action = ".".join(words).removeprefix("API.") or self.step.action
        codes = re.findall(r"\b10\d\d\d\b", " ".join(map(str, self.differences)))
        return " ".join([action, re.sub(r"\b[AB] |[-\d]+", "", path), *sorted(set(codes))])


class Run:
    """Two running servers.

    :param patience: seconds after which a difference counts.
    """

    def __init__(self, site: Site, timeline: Timeline, sides: Sequence[Side], patience: float):
        self._site = site
        self._timeline = timeline
        self._ours, self._theirs = self._sides = sides
        self._patience = patience
        self.view = View(site, self._theirs)
        #: why the history has ended early: the states differ as intended, or both servers stay busy
        self.ended = ""
        #: by step, the streams (``A.S``) whose state or consumers it has changed
        self.effects: dict[int, set[str]] = {}

    def perform(self, step: Step) -> Mismatch | None:
        """Perform a step, unless it is avoided or refers to a step that is missing."""
        situation = Situation(step, self.view)
        if self.ended or is_avoided(situation):
            return None
        self._timeline.begin(step.number)
        if step.action == "grant":
            self._site.grant(step.account, step.argument)
        try:
            getattr(self._theirs, step.action)(step)
        except Unresolved:
            return None
        except (ConnectionError, TimeoutError, ServerFailed) as error:
            self.view.begin(step)
            return Mismatch(step, [Difference("nats-server failed", MISSING, str(error))])
        self.view.begin(step)
        before = self.view.state
        try:
            getattr(self._ours, step.action)(step)
            found = self._settle(situation)
        except (ConnectionError, TimeoutError, ServerFailed, Unresolved) as error:
            found = [Difference("failure", f"{error}\n{self._ours.servers.log}", MISSING)]
        self.effects[step.number] = {
            f"{account}.{name}"
            for account, streams in self.view.state.items()
            for name in streams.keys() | before.get(account, {}).keys()
            if streams.get(name) != before.get(account, {}).get(name)
        }
        return Mismatch(step, found) if found else None

    def finish(self) -> Mismatch | None:
        """Stop our server, which must not have logged an exception."""
        try:
            self._ours.servers.stop()
        except ServerFailed as error:
            return Mismatch(Step("restart"), [Difference("failure", str(error), MISSING)])
        return None

    def _settle(self, situation: Situation) -> list[Difference]:
        """Observe the servers until they agree or differ for good; return the findings."""
        began = changed = time.monotonic()
        previous, pause = None, 0.0005
        while True:
            # ours first: it is at rest sooner, so the other has to reach its final state to agree
            ours, theirs = (self._observe(side) for side in self._sides)
            self.view.seen, self.view.state = theirs, theirs["state"]
            now = time.monotonic()
            overdue = now > began + _REST_TIMEOUT
            if (ours, theirs) != previous and not overdue:
                previous, changed = (ours, theirs), now
                continue
            found = _compare(situation, ours, theirs)
            busy = any(self.view.is_busy(situation.step, seen["state"]) for seen in (ours, theirs))
            if any(_is_final(difference) for difference, _ in found):
                break
            diverged = any(row and row.diverges for _, row in found)
            if (overdue or diverged or not busy) and (not found or now > changed + self._patience):
                break
            time.sleep(pause)
            pause = min(pause * 2, 0.1)
        for side in self._sides:
            side.messages.clear()
        reasons = [row.reason for _, row in found if row and row.diverges]
        self.ended = reasons[0] if reasons else "both servers stay busy" if busy else ""
        return [] if reasons else [difference for difference, row in found if not row]

    @staticmethod
    def _observe(side: Side) -> dict[str, Any]:
        seen: dict[str, Any] = {"state": side.observe()}
        for channel, messages in side.messages.items():
            described = [side.symbols.describe(message) for message in messages]
            if channel.endswith(" events"):
                # different goroutines send them
                for event in sorted(described, key=lambda event: json.dumps(event, sort_keys=True)):
                    name = event["subject"].removeprefix("$JS.EVENT.").replace(".", " ")
                    seen.setdefault(f"{channel} {name}", []).append(event["body"])
            else:
                seen[channel] = described
        return seen


def _compare(situation: Situation, ours: Any, theirs: Any) -> list[tuple[Difference, Row | None]]:
    """The differences that are worth waiting for, the most telling first, each with its row."""
    if ours == theirs:
        return []
    found = sorted(
        differences(_indexed(ours, theirs), _indexed(theirs, ours)),
        key=lambda each: (not _is_final(each), each.path.startswith("state"), each.path),
    )
    rows = ((each, _row(each, situation)) for each in found)
    return [(each, row) for each, row in rows if not row or row.diverges or row.may_be_late]


def _row(difference: Difference, situation: Situation) -> Row | None:
    rows = [*INCOMPARABLE, *INTENDED]
    rows += CLUSTERED if situation.view.setup.servers > 1 else ()
    return next((row for row in rows if row.covers(difference, situation)), None)


def _is_final(difference: Difference) -> bool:
    """Whether the difference is within a message that both servers have sent."""
    return bool(re.match(r"\w+ (answers|pushed|republished)[^.]*\.\d+\.", difference.path))


def _indexed(value: Any, other: Any) -> Any:
    """Turn lists into objects, so that their order counts. Leave out what both have."""
    if type(value) is not type(other):
        return value
    if isinstance(value, list):
        value, other = ({str(n): item for n, item in enumerate(each)} for each in (value, other))
    if isinstance(value, dict):
        pairs = ((key, item, other.get(key, MISSING)) for key, item in value.items())
        return {key: _indexed(item, theirs) for key, item, theirs in pairs if item != theirs}
    return value


@contextmanager
def running(programs: Programs, setup: Setup, patience: float) -> Iterator[Run]:
    """Start both servers without streams."""
    site, timeline = Site(setup), Timeline()
    with ExitStack() as stack:
        directory = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="oracle-")))
        sides = [
            Side(programs.ours, directory / "ours", site, timeline, ours=True),
            Side(programs.theirs, directory / "theirs", site, timeline, ours=False),
        ]
        for side in sides:
            stack.callback(side.servers.kill)
            stack.callback(side.disconnect)
            side.servers.start_all()
        yield Run(site, timeline, sides, patience)
