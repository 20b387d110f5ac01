"""Decides when a reader requests its next consumer, and how long it waits for the answer."""

from __future__ import annotations

import random

__all__ = ["RetryPolicy"]

#: Seconds to wait for an answer: for a new consumer, and for an existing one.
_ANSWER, _RESET = 30.0, 5.0
#: The same for the first attempt in a cluster, where an origin is silent while it elects a leader.
#: It doubles with each attempt.
_ELECTION = 2.0
#: Minimum seconds between two requests; more for each failure in a row, up to a maximum.
_PAUSE, _MORE, _LONGEST = 2.0, 10.0, 120.0
#: The longest pause while a message does not arrive, if each attempt costs a window of traffic.
_LONGEST_COSTLY = 900.0
#: Refusals in a row by an overloaded origin that are no error yet. Each adds a ``_PAUSE``.
_BRIEF_OVERLOAD = 3
#: Each delay is longer by a random time in this range, so that many streams do not begin together.
_JITTER = 0.1, 0.2


class RetryPolicy:
    """The retries of one reader. All times are seconds of a monotonic clock.

    :ivar is_interrupted: whether the origin's server has disconnected since the last request.
    :ivar setbacks: the consumers in a row that were given up.
    :ivar stuck_at: the reader's position when the last of them was.
    """

    def __init__(self) -> None:
        self.is_interrupted = False
        self.setbacks, self.stuck_at = 0, -1
        self._requested: float | None = None
        #: the requests in a row that have failed, and those that were repeated early
        self._failures = self._repeated = 0
        #: the refusals by an overloaded origin since the last consumer
        self._overloads = 0
        #: whether the open request has only reached tools that watch the traffic
        self._is_unheard = False

    def delay(self, now: float) -> float:
        """Seconds until the next request."""
        delay = random.uniform(*_JITTER)
        if self._requested is not None:
            delay += max(0.0, self._requested + _PAUSE - now)
            delay += min(_MORE * self._failures, _LONGEST)
        return delay

    def timeout(self, *, is_reset: bool = False, may_elect: bool = False) -> tuple[float, bool]:
        """Seconds to wait for an answer, and whether the request has failed after them."""
        wait, early = _RESET if is_reset else _ANSWER, _ELECTION * (1 << self._repeated)
        return (early, False) if may_elect and early < wait else (wait, True)

    def sent(self, now: float, *, is_unheard: bool) -> None:
        """Record a request."""
        self._requested, self.is_interrupted, self._is_unheard = now, False, is_unheard

    def not_sent(self, now: float) -> float:
        """Record a request without a subscriber, and return the seconds until the next attempt.
        The origin's server may connect before that, and a request needs no pause then."""
        self._requested = now
        delay = self.delay(now)
        self._requested, self.is_interrupted = None, True
        return delay

    def repeat(self) -> bool:
        """Record an early timeout; return whether the previous request had one, too."""
        self._repeated += 1
        return self._repeated > 1

    def answered(self, now: float) -> float:
        """Record an answer, and return the seconds that it has taken."""
        self._repeated, self._is_unheard = 0, False
        return now - (self._requested or now)

    def failed(self) -> None:
        """The request was refused, or has timed out."""
        self._failures += 1

    def overloaded(self) -> tuple[float, bool]:
        """Record a refusal by admission control; return a pause, and whether to report it."""
        self._failures, self._overloads = 0, self._overloads + 1
        longest = _PAUSE * min(self._overloads, _BRIEF_OVERLOAD)
        return random.uniform(0, longest), self._overloads > _BRIEF_OVERLOAD

    def succeeded(self) -> None:
        """The reader has a consumer."""
        self._failures = self._overloads = 0

    def reconnected(self, *, is_new: bool, is_waiting: bool) -> bool:
        """The requests have a subscriber; return whether to start over.

        :param is_new: a subscription was added.
        :param is_waiting: the reader has neither a consumer nor an open request.
        """
        if self.is_interrupted or (is_new and self._is_unheard) or (self._failures and is_waiting):
            self.is_interrupted, self._is_unheard, self._failures = False, False, 0
            return True
        return False

    def back_off(self, *, is_costly: bool) -> float:
        """Give up a consumer, and return a growing pause: the next one sends its window again."""
        pause = _PAUSE * ((1 << min(self.setbacks, 16)) - 1)
        self.setbacks += 1
        return min(pause, _LONGEST_COSTLY if is_costly else _LONGEST)

    def stopped_at(self, position: int) -> bool:
        """Record where a consumer has failed; return whether the last one has failed there, too."""
        before, self.stuck_at = self.stuck_at, position
        if before != position:
            self.setbacks = 0
        return before == position
