"""Refuses servers at unknown addresses, on a port that has no other way to tell them from members.

The addresses are those that this server dials. Their names are looked up for that anyway, so a
stranger causes no lookup. A member whose new address is not known yet tries again a second later.

Only a connection that opens is checked: neither a reload nor DNS closes a link for its address.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from ipaddress import ip_address

from pubsub.health.conditions import STRANGER_REFUSED, HealthProblem
from pubsub.health.recent_events import RecentEvents

__all__ = ["Strangers"]

#: Not all of 127.0.0.0/8: the proxy of a service mesh forwards other machines from 127.0.0.6.
_LOOPBACK = ("127.0.0.1", "::1")
#: More addresses would not help the reader of ``/healthz``.
_MOST_WARNINGS = 10


class Strangers:
    """The refusals of one port.

    :param seconds: returns the time in seconds.
    :param listed: returns the hosts that may connect; names among them are ignored.
    """

    def __init__(self, seconds: Callable[[], float], listed: Callable[[], Iterable[str]]) -> None:
        self._listed = listed
        self._refused: RecentEvents[str, str] = RecentEvents(seconds, most=_MOST_WARNINGS)

    def refusal(self, noun: str, peer: str, own: str) -> str:
        """Return why a connection is refused, ``""`` if it may open.

        :param own: the address that it has reached, from which a peer on this machine comes.
        """
        peer = _canonical(peer)
        if peer in (*_LOOPBACK, _canonical(own)) or self._is_listed(peer):
            return ""
        text = f"a {noun} from {peer} was refused, since that address is not listed"
        self._refused.put(peer, text)
        return f"{text}. {STRANGER_REFUSED.remedy}"

    def warnings(self) -> list[HealthProblem]:
        """The addresses that were refused in the last minute, unless they are listed by now."""
        texts = [text for peer, text in self._refused.items() if not self._is_listed(peer)]
        return [STRANGER_REFUSED.problem(text) for text in texts]

    def _is_listed(self, peer: str) -> bool:
        return peer in map(_canonical, self._listed())


def _canonical(host: str) -> str:
    """A socket for IPv6 shows a peer with IPv4 as ``::ffff:192.0.2.1``."""
    try:
        address = ip_address(host.partition("%")[0])
    except ValueError:
        return host
    return str(getattr(address, "ipv4_mapped", None) or address)
