"""Requests to imported services that have no answer yet, and their expiry.

A request is found in two ways: in the exporting account by the reply subject that the service
received, and in the importing account by the requester's reply subject, since the request can be
dropped when that has no subscriber any more. (nats-server: ``checkForReverseEntry``.)
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from twisted.logger import Logger

from pubsub.router.python.reach import reaches

if TYPE_CHECKING:
    from pubsub.router.python.account import Account, PendingRequest
    from pubsub.router.python.state import Router
    from pubsub.steps import Steps

__all__ = [
    "PendingRequest",
    "abandon_expired",
    "abandon",
    "abandon_unsubscribed",
    "add_pending",
    "pop_pending",
]

_log = Logger()

#: the reason for the end of a request without an answer, other than the time limit
INTEREST_LOST = "interest lost"

#: Maximum number of requests that are checked when a subscription with wildcards ends, as in
#: nats-server; and of those that are abandoned for one reply subject. The others are checked within
#: a second.
MAX_CHECKED = 64
#: Pending requests that are checked in one step.
_CHECKED_AT_ONCE = 16


def add_pending(pending: PendingRequest, service_reply: bytes) -> None:
    """Store a request that waits for an answer on ``service_reply``."""
    requests = pending.importer.requests
    pending.service_reply = service_reply
    pending.exporter.waiting[service_reply] = pending
    pending.older = requests.get(pending.reply)
    if pending.older is not None:
        pending.older.newer = pending
    requests[pending.reply] = pending


def pop_pending(exporter: Account, service_reply: bytes) -> PendingRequest | None:
    """Remove and return the request that waits for an answer there; ``None`` if there is none."""
    pending = exporter.waiting.pop(service_reply, None)
    if pending is None:
        return None
    older, newer, requests = pending.older, pending.newer, pending.importer.requests
    if older is not None:
        older.newer = newer
    if newer is not None:
        newer.older = older
    elif older is not None:
        requests[pending.reply] = older
    else:
        del requests[pending.reply]
    pending.older = pending.newer = None
    return pending


def abandon(exporter: Account, service_reply: bytes, reason: str) -> None:
    """Forget a request, if it still waits for an answer."""
    pending = pop_pending(exporter, service_reply)
    if pending is None:
        return
    token, pending.token = pending.token, None
    if token is not None and pending.route.observer is not None:
        try:
            pending.route.observer.unanswered(token, reason)
        except Exception:  # noqa: BLE001 (others wait to be forgotten, too)
            _log.failure("Measuring no answer on {reply!r} failed", reply=pending.reply)
    if reason == INTEREST_LOST:
        _abandon_all(exporter, service_reply)


def _abandon_all(importer: Account, reply: bytes) -> None:
    """Forget the request with this reply subject, and those that its service has sent."""
    for _ in range(MAX_CHECKED):
        pending = importer.requests.get(reply)
        if pending is None:
            return
        abandon(pending.exporter, pending.service_reply, INTEREST_LOST)


def abandon_expired(router: Router, exporter: Account) -> Steps[int]:
    """Forget the requests that are too old or without a subscriber; return their number."""
    count = 0
    for number, service_reply in enumerate(list(exporter.waiting), 1):
        pending = exporter.waiting.get(service_reply)
        if pending is not None and pending.is_late(router.monotonic()):
            abandon(exporter, service_reply, "timeout")
            count += 1
        elif pending is not None and not reaches(router, pending.importer, pending.reply):
            abandon(exporter, service_reply, INTEREST_LOST)
            count += 1
        if number % _CHECKED_AT_ONCE == 0:
            yield
    return count


def abandon_unsubscribed(router: Router, account: Account, subject: bytes) -> None:
    """Forget the requests whose answers have no subscriber, after a subscription has ended."""
    requests = account.requests
    if subject in requests:
        replies = [subject]
    elif (b"*" not in subject and b">" not in subject) or len(requests) > MAX_CHECKED:
        return
    else:
        replies = list(requests)
    for reply in replies:
        if not reaches(router, account, reply):
            _abandon_all(account, reply)
