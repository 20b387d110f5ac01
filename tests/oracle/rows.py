"""The rows of the tables of differences that are no findings, and what their conditions share."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator
from typing import NamedTuple

from tests.oracle.situation import Situation
from tests.oracle.view import Info
from tests.support.json_differences import MISSING, Difference


class Row(NamedTuple):
    #: a regular expression for the end of the member's path
    path: str
    reason: str
    #: narrows the row to the situation that the reason describes
    applies: Callable[[Difference, Situation], object] = lambda difference, s: True
    #: whether the states differ from then on, which ends the history
    diverges: bool = False
    #: whether nats-server may still catch up, which is waited for
    may_be_late: bool = False

    def covers(self, difference: Difference, s: Situation) -> bool:
        return bool(re.search(f"(?:{self.path})$", difference.path) and self.applies(difference, s))


def consumer_of(d: Difference, s: Situation) -> Info:
    """The consumer that the differing member belongs to, as nats-server describes it."""
    owners = (s.view.owner_of(d.path, depth) for depth in (1, 2))
    return next((owner for owner in owners if "stream_name" in owner), {})


def stream_of(d: Difference, s: Situation) -> tuple[str, str]:
    """The account and the stream of that consumer."""
    return re.split(r"[ .]", d.path.removeprefix("state."))[0], consumer_of(d, s)["stream_name"]


def selected(d: Difference, s: Situation, seq: int) -> Iterator[int]:
    """The messages after ``seq`` that match the filters of that consumer, in nats-server."""
    return s.view.selected(*stream_of(d, s), consumer_of(d, s)["config"], seq)


def is_higher(d: Difference) -> bool:
    return d.theirs is MISSING or (d.only_in_value and d.ours > d.theirs)


def code_of(error: object) -> int:
    return error.get("err_code", 0) if isinstance(error, dict) else 0
