"""The time budget of a reactor turn: no link delays the others for long.

Parsing stops between two operations, a long delivery between two steps, and flushing between two
links, when the slice of the turn that a link may have is over. The rest of the work stays with the
link, which waits in a list until a later turn. Nothing more is read from it meanwhile. The native
backend does the same, with a longer explanation in ``native/turns.pyx``.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable
from typing import TYPE_CHECKING

from pubsub.router.python.index import UNLIMITED
from pubsub.values.links import TURN

if TYPE_CHECKING:
    from twisted.internet.interfaces import IReactorTime

    from pubsub.router.python.interfaces import Waiting


__all__ = ["Turns"]

#: A turn has at most this number of slices, however many links wait: with shorter ones, too much
#: time would be spent on switching between links.
_MOST_SLICES = 16
#: A message is delivered to this number of subscribers without interruption. They take less than
#: half a millisecond.
_AT_ONCE = 128
#: Deliveries between two flushes for which no slice sets a limit: about two milliseconds.
_BUDGET = 1024


class Turns:
    """The links that wait for a later turn, and the end of the current slice.

    :param monotonic: seconds that never go back.
    :param go_on: called in the next turn if work is left.

    :ivar waiting: links with work left, the one that has waited longest first.
    :ivar at_once: the subscriptions that a message is matched with, or delivered to, without
        interruption.
    :ivar left_at_once: the deliveries that callers who cannot be interrupted may cause until the
        next flush.
    """

    __slots__ = (
        "_go_on",
        "_monotonic",
        "_scheduler",
        "_slice_end",
        "_turn",
        "_turn_planned",
        "at_once",
        "left_at_once",
        "waiting",
    )

    def __init__(self, monotonic: Callable[[], float], go_on: Callable[[], None]) -> None:
        self._monotonic = monotonic
        self._go_on = go_on
        self._scheduler: IReactorTime | None = None
        self._turn = TURN
        self._slice_end = 0.0
        self._turn_planned = False
        self.at_once = self.left_at_once = UNLIMITED
        self.waiting: deque[Waiting] = deque()

    def share(self, scheduler: IReactorTime | None, turn: float) -> None:
        """See :meth:`IRouter.share_turns <pubsub.interfaces.IRouter.share_turns>`."""
        self._scheduler = scheduler
        self._turn = turn
        if scheduler is None:
            self.at_once = UNLIMITED
        else:
            self.at_once = 1 if self.single_steps else _AT_ONCE
        self.renew_budget()

    def renew_budget(self) -> None:
        """Set :attr:`left_at_once` to its full value."""
        if self._scheduler is None:
            self.left_at_once = UNLIMITED
        else:
            self.left_at_once = _AT_ONCE if self.single_steps else _BUDGET

    def spend_at_once(self, work: int) -> None:
        """Subtract from :attr:`left_at_once`."""
        if self._scheduler is not None:
            self.left_at_once -= work

    @property
    def single_steps(self) -> bool:
        """Whether each operation ends a slice; for tests."""
        return self._scheduler is not None and not self._turn

    def begin_slice(self) -> None:
        """Begin a slice for the next link."""
        if self._scheduler is not None:
            slices = min(2 + len(self.waiting), _MOST_SLICES)
            self._slice_end = self._monotonic() + self._turn / slices

    def end_slice(self) -> None:
        """End the slice after the current operation."""
        self._slice_end = float("-inf")

    def slice_over(self) -> bool:
        """Whether the slice is over."""
        return self._scheduler is not None and self._monotonic() >= self._slice_end

    def wait_for_turn(self, link: Waiting) -> None:
        """Serve ``link`` in a later turn."""
        if not link.waiting:
            link.waiting = True
            self.waiting.append(link)
            self.plan_turn()

    def plan_turn(self) -> None:
        """Have the reactor continue the remaining work in its next turn."""
        if not self._turn_planned and self._scheduler is not None:
            self._turn_planned = True
            self._scheduler.callLater(0, self._run)

    def _run(self) -> None:
        self._turn_planned = False
        self._go_on()

    def serve(self) -> None:
        """Serve each waiting link for a slice, until the turn is over."""
        end = self._monotonic() + self._turn
        for _ in range(len(self.waiting)):
            link = self.waiting.popleft()
            link.waiting = False
            try:
                link.serve()
            except Exception:  # noqa: BLE001 (the other links still need their turns)
                link.serving_failed()
            if self._monotonic() >= end:
                break
        if self.waiting:
            self.plan_turn()
