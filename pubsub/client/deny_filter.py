"""Decides when the deny list of a client applies to the messages that it receives.

As in nats-server (``loadMsgDenyFilterIfNeeded``), that is from its first subscription that overlaps
a denied subject. Only the deliveries of consumers show the difference, since they arrive on an
inbox but carry the stored subject. The retained messages of MQTT are always checked.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import lru_cache
from typing import TYPE_CHECKING

from pubsub.auth.permissions import subjects_of
from pubsub.router.subjects import has_wildcard, overlaps

if TYPE_CHECKING:
    from pubsub.auth.permissions import Predicates
    from pubsub.interfaces import ILink

__all__ = ["DenyFilter"]

_Check = Callable[[bytes, bytes], bool]


class DenyFilter:
    """Gives a link one set of permissions that has a deny list.

    :param denied: the entries of that list.
    """

    __slots__ = ("_denied", "_is_needed", "_link", "_predicates")

    def __init__(self, link: ILink, predicates: Predicates, denied: tuple[str, ...]) -> None:
        self._link, self._predicates, self._denied = link, predicates, subjects_of(denied)
        self._is_needed = False
        # until the earlier subscriptions have been checked, any of them may overlap
        self._apply(link.counters().subscriptions > 0)

    def __call__(self, subject: bytes, queue: bytes) -> bool:
        """Whether a subscription is allowed; apply the deny list if it needs that."""
        may_subscribe = self._predicates.subscribe
        if may_subscribe is not None and not may_subscribe(subject, queue):
            return False
        may_overlap = not self._is_needed and (queue or has_wildcard(subject))
        if may_overlap and any(overlaps(subject, each) for each in self._denied):
            self._is_needed = True
            self._apply(True)
        return True

    def all_checked(self) -> None:
        """It was called for each of the earlier subscriptions."""
        self._apply(self._is_needed)

    def _apply(self, to_all: bool) -> None:
        publish, _, deliver, responses = self._predicates
        if not self._link.closed:
            check = deliver if to_all or deliver is None else _for_retained(deliver)
            self._link.set_permissions(publish, self, check, responses)


# The clients of one user share the result, since routers cache decisions by predicate.
@lru_cache(maxsize=4096)
def _for_retained(deliver: _Check) -> _Check:
    return lambda subject, queue: not subject.startswith(b"$MQTT.rmsgs.") or deliver(subject, queue)
