"""Decides whether the consumer of an origin is alive, from the times at which messages arrive.

On a narrow link, silence may be a long transfer, also of other traffic or to another server of this
cluster. So the reader first sends a *probe*: an invalid request, whose refusal queues behind the
deliveries. The consumer is gone only if the refusal arrives before any of them.
"""

from __future__ import annotations

__all__ = ["OriginLiveness"]

#: Seconds without any message after which the consumer is created again, and the number of missing
#: heartbeats if these take longer.
_SILENCE, _MISSING = 10.0, 3
#: How often the silence doubles for consumers that have sent nothing.
_DOUBLINGS = 4
#: Minimum seconds between two probes, and the seconds after which a missing answer is an error.
_PROBE_PAUSE, _CONGESTED = 2.0, 30.0
#: The number of heartbeats after which a missing flow control answer is an error.
_STALLED = 3
#: Seconds within which heartbeats count as one.
_BURST = 0.5


class OriginLiveness:
    """The liveness of one reader's consumers. All times are seconds of a monotonic clock.

    :ivar last_seen: when the origin has last sent anything; ``None`` for never.
    """

    def __init__(self) -> None:
        self.last_seen: float | None = None
        #: seconds without any message after which the consumer is created again
        self._silence = _SILENCE
        #: since when a message is due in spite of rare heartbeats, and since when it is probed
        self._doubted: float | None = None
        self._probed: float | None = None
        #: the consumers in a row that have sent nothing
        self._timeouts = 0
        #: a flow control request that was answered, in how many heartbeats it came again, and when
        self._stalled, self._stalls, self._stalled_at = b"", 0, 0.0

    def begin(self, now: float, heartbeat: float) -> None:
        """Watch a new consumer, which has that interval between its heartbeats."""
        self.last_seen = self._doubted = now
        self._probed = None
        self._silence = max(_SILENCE, _MISSING * heartbeat)
        self.flows()

    def received(self, now: float) -> None:
        """A delivery or a heartbeat has arrived."""
        self.last_seen, self._doubted, self._probed, self._timeouts = now, None, None, 0

    def doubt(self, now: float) -> bool:
        """Expect a message soon, even if heartbeats are rare; return whether that is new."""
        if is_new := self._doubted is None:
            self._doubted = now
        return is_new

    def deadline(self, rare: float) -> float:
        """When the consumer counts as silent.

        :param rare: the interval of rare heartbeats; 0.0 for the usual ones.
        """
        since = (self.last_seen or 0.0) + 2 * rare if self._doubted is None else self._doubted
        return since + self._silence * (1 << self._timeouts)

    @property
    def is_probing(self) -> bool:
        """Whether a probe was sent, and no message has arrived since."""
        return self._probed is not None

    def is_congested(self, now: float) -> bool:
        """Whether the probes have had no answer for a long time."""
        return self._probed is not None and now - self._probed >= _CONGESTED

    def probe(self, now: float) -> float:
        """Record a probe, and return the seconds until the next one."""
        if self._probed is None:
            self._probed = now
        return min(max(now - self._probed, _PROBE_PAUSE), _SILENCE)

    def give_up(self) -> bool:
        """End a silent consumer; return False if its next rare heartbeat was not due yet."""
        has_sent = self._doubted != self.last_seen
        self._timeouts = 0 if has_sent else min(self._timeouts + 1, _DOUBLINGS)
        return self._doubted is None or not has_sent

    def stall(self, request: bytes, now: float, latency: float) -> bool:
        """Record that the origin waits for a flow control answer; return whether to send one."""
        is_again = request == self._stalled
        if is_again and now < self._stalled_at + max(_BURST, latency):
            # sent before the last answer could arrive: heartbeats queue up on a narrow link
            return False
        self._stalled, self._stalled_at = request, now
        self._stalls = self._stalls + 1 if is_again else 1
        return True

    @property
    def is_stalled(self) -> bool:
        """Whether the answers do not reach the origin."""
        return self._stalls >= _STALLED

    def flows(self) -> None:
        """The origin waits for no answer."""
        self._stalled, self._stalls = b"", 0
