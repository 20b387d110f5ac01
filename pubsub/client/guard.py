"""Applies the policy of :mod:`pubsub.grants.guarded` to the messages of a client."""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING, Any

from zope.interface import implementer

from pubsub.auth.permissions import hidden_from_streams, predicates
from pubsub.errors import GrantViolation
from pubsub.grants.guarded import RequestPolicy
from pubsub.grants.publishing import refusal
from pubsub.grants.rights import NotGranted, is_restricted
from pubsub.interfaces import IPublishGuard
from pubsub.router.guards import header_destinations
from pubsub.router.restrictions import without_domain

if TYPE_CHECKING:
    from pubsub.interfaces import Permissions
    from pubsub.router.stream_outlines import StreamOutlines

__all__ = ["PublishGuard"]


@implementer(IPublishGuard)
class PublishGuard:
    """The guard for one set of permissions in one account, which connections share."""

    __slots__ = ("__weakref__", "_policy", "requests", "stored")

    def __init__(self, permissions: Permissions, account: str, streams: StreamOutlines) -> None:
        self.stored = streams.stored(account)
        self._policy = RequestPolicy(
            predicates(permissions).publish,
            hidden_from_streams(permissions),
            self.stored,
            partial(streams.find, account),
        )
        # Grants have their own rules for requests.
        self.requests = () if is_restricted(permissions) else self._policy.requests

    def admit(
        self, sender: Any, subject: bytes, reply: bytes, headers: bytes, payload: bytes
    ) -> bool:
        """Decide about a message (IPublishGuard)."""
        try:
            self._policy.check(subject, headers, payload)
        except NotGranted as denied:
            fault, link = GrantViolation(subject, str(denied)), sender.link
            status, answer = refusal(without_domain(subject), denied)
            # An MQTT client learns of it from its acknowledgement.
            if (
                link is None
                or not reply
                or sender.client_id
                or (status and not link.options.headers)
            ):
                sender.fault(fault)
            else:
                sender.log(*sender.describe_fault(fault))
                sender.table.count(fault)
                sender.context.router.publish(link.account, reply, b"", status, answer)
            return False
        return True

    def allows_will(self, subject: bytes, headers: bytes, payload: bytes) -> bool:
        """Check an MQTT client's will, which the server will publish in its own name."""
        try:
            self._policy.check(subject, headers, payload)
            for destination in header_destinations(headers):
                self._policy.check_destination(destination, "destination of the will")
        except NotGranted:
            return False
        return True
