"""Compression of the connections between servers: the options, and the names of the modes.

The rules are nats-server's (validateAndNormalizeCompressionOption, selectCompressionMode and
selectS2AutoModeBasedOnRTT in ``server.go``).
"""

from __future__ import annotations

from dataclasses import dataclass

__all__ = [
    "ACCEPT",
    "AUTO",
    "BEST",
    "BETTER",
    "FAST",
    "LEVELS",
    "NOT_SUPPORTED",
    "OFF",
    "UNCOMPRESSED",
    "CompressionOptions",
    "select_mode",
]

#: The servers before 2.10 have no compression; a server with this mode behaves like them.
NOT_SUPPORTED = "not supported"
OFF = "off"
#: Compress if the other server wants to.
ACCEPT = "accept"
#: One of the levels below, according to the round trip.
AUTO = "s2_auto"
#: The format of compressed data, but without compression. The level can change at any time.
UNCOMPRESSED = "s2_uncompressed"
FAST = "s2_fast"
BETTER = "s2_better"
BEST = "s2_best"

_BY_DISTANCE = (UNCOMPRESSED, FAST, BETTER, BEST)
#: The modes of a server that wants compression.
LEVELS = (AUTO, *_BY_DISTANCE)
_KNOWN = (NOT_SUPPORTED, OFF, ACCEPT, *LEVELS)


@dataclass(frozen=True)
class CompressionOptions:
    """``compression`` of routes or leaf nodes."""

    #: one of the constants of this module
    mode: str = OFF
    #: for ``s2_auto``, in seconds: the longest round trip of each level; 0.0 skips a level
    thresholds: tuple[float, ...] = (0.010, 0.050, 0.100)
    #: Do not use the format of compressed data at all for a connection that begins with a round
    #: trip up to the first threshold: even without compression, it takes more time.
    only_distant: bool = False

    @property
    def negotiates(self) -> bool:
        """Whether connections may be compressed."""
        return self.mode not in (NOT_SUPPORTED, OFF)

    def at(self, round_trip: float) -> CompressionOptions:
        """Return the options for a connection that begins with this round trip, in seconds."""
        near = self.only_distant and round_trip <= self.thresholds[0]
        return CompressionOptions(OFF) if near else self

    def level(self, round_trip: float) -> str:
        """Return the level for a round trip in seconds if the mode is ``s2_auto``."""
        for level, threshold in zip(_BY_DISTANCE, self.thresholds, strict=False):
            if round_trip <= threshold:
                return level
        # Without a threshold for the last level, the last one with a threshold applies to all
        # longer round trips, except that the three usual ones mean all levels.
        return BEST if len(self.thresholds) >= 3 else _BY_DISTANCE[len(self.thresholds) - 1]


def select_mode(ours: str, theirs: str) -> str:
    """Return the mode for a connection.

    :param ours: the configured mode of this server, not ``off`` or ``not supported``.
    :param theirs: ``compression`` in the INFO of the other server.
    :raises ValueError: this server does not know the mode.
    """
    if theirs in ("", NOT_SUPPORTED):
        return NOT_SUPPORTED
    if theirs not in _KNOWN:
        raise ValueError(f'unsupported route compression mode "{theirs}"')
    if theirs == OFF or ours == theirs == ACCEPT:
        return OFF
    if ours != ACCEPT:
        return ours
    return FAST if theirs == AUTO else theirs
