"""Completes the deliveries that the router has interrupted, where a handover needs that.

A message with many subscribers is delivered over several turns. A marker in between would separate
its copies, and a stream that changes places with a buffer would get it twice, or not at all.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from twisted.logger import Logger

from pubsub.health.conditions import HANDOVER_FAILED, RecentProblems

if TYPE_CHECKING:
    from twisted.internet.interfaces import IReactorTime

    from pubsub.interfaces import IRouter

__all__ = ["InterruptedDeliveries"]

#: Seconds that this may take in one turn, for all handovers together.
_BUDGET: Final = 0.03
#: Seconds between two warnings.
_QUIET: Final = 10.0


class InterruptedDeliveries:
    """Those of one server; see :meth:`~pubsub.interfaces.IRouter.advance_delivery`."""

    _log = Logger()

    def __init__(
        self, router: IRouter, clock: IReactorTime, recent: RecentProblems | None = None
    ) -> None:
        self._advance = router.advance_delivery
        self._clock, self._recent = clock, recent
        self._spent, self._warned = 0.0, float("-inf")

    def complete(self) -> None:
        """Complete them now. No other delivery begins, so each publisher has at most one."""
        began = self._clock.seconds()
        while self._advance():
            now = self._clock.seconds()
            if not self._spent and now > began:
                self._clock.callLater(0, self._renew)
            self._spent, began = self._spent + max(now - began, 0.0), now
            if self._spent >= _BUDGET:
                self._warn(now)
                return

    def _renew(self) -> None:
        self._spent = 0.0

    def _warn(self, now: float) -> None:
        if now - self._warned >= _QUIET:
            self._warned = now
            text = (
                "Messages with very many subscribers are still being delivered during a stream's"
                " handover. If they are for that stream, it may lose them or store them twice"
            )
            self._log.warn(text)
            if self._recent is not None:
                self._recent.add(HANDOVER_FAILED.problem(text))
