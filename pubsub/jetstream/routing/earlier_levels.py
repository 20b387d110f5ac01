"""What only a cluster below level 6 needs, while its servers are upgraded one at a time.

=====  ==========================================================================================
below
=====  ==========================================================================================
4      A request with grants is refused. An earlier release would drop it, and would not protect
       a user's own consumer.
5      A server sends no tokens. It exchanges single requests, and their receiver becomes their
       entry server, with the time that was left when they were sent.
6      A remote change has no taker, and goes the way of a read: through the queue group of the
       system account, or past :mod:`.duplicates`.
=====  ==========================================================================================
"""

from __future__ import annotations

import json
from collections.abc import Callable
from functools import partial
from io import BytesIO
from typing import TYPE_CHECKING

from twisted.logger import Logger

from pubsub.gojson import go_json
from pubsub.interfaces import InternalMessage
from pubsub.jetstream import errors
from pubsub.jetstream.api.labelled import is_change
from pubsub.jetstream.routing.forwarding import UNREADABLE
from pubsub.jetstream.routing.request import Mandate, RoutedRequest
from pubsub.values.levels import LEVEL_4, LEVEL_6

if TYPE_CHECKING:
    from twisted.internet.interfaces import IReactorTime

    from pubsub.interfaces import IInternalClient
    from pubsub.jetstream.catalog.meta import MetaGroup

__all__ = ["EarlierLevels"]

_NO_GRANTS = errors.CLUSTER_NOT_AVAIL._replace(
    text=f"grants can not be used until all servers are upgraded (cluster level {LEVEL_4})"
)


class EarlierLevels:
    """The rules and messages of the table. The parameters are those of ``Forwarding``."""

    _log = Logger()

    def __init__(
        self,
        clock: IReactorTime,
        client: IInternalClient,
        subject: Callable[[int], bytes],
        meta: MetaGroup,
        received: Callable[[RoutedRequest], object],
    ) -> None:
        self._clock, self._client, self._subject = clock, client, subject
        self._meta, self._received, self._has_refused_grants = meta, received, False
        client.subscribe(subject(meta.server), self._single_received)

    def refuse_grants(self) -> errors.Problem | None:
        """The error for a request with grants, if the present level lacks them."""
        if self._meta.level >= LEVEL_4:
            return None
        if not self._has_refused_grants:
            self._has_refused_grants = True
            self._log.warn("Requests fail: {reason}", reason=_NO_GRANTS.text)
        return _NO_GRANTS

    def mandate(self, routed: RoutedRequest) -> Mandate | None:
        """That of a remote request without a taker. Other servers may know of level 6 already, and
        one of them then takes a change."""
        if not is_change(routed.row):
            return None
        return Mandate(lambda: self._meta.level < LEVEL_6, needs_read=True)

    def send(self, routed: RoutedRequest, server: int) -> bool:
        """Send a request to a server without tokens; return whether it is there."""
        record = self._meta.catalog.find(*routed.key)
        head = (
            routed.account,
            routed.describe(),
            None if routed.founder else routed.cluster,
            routed.deadline - self._clock.seconds(),
            routed.is_imported,
            routed.retries + 1,
            [*map(len, routed.message[:3])],
            routed.failed,
            routed.hub,
            record.created if record is not None else 0,
        )
        payload = b"".join([go_json(head), b"\n", *routed.message])
        return bool(self._client.publish(self._subject(server), payload))

    def _single_received(self, carrier: InternalMessage) -> None:
        source = BytesIO(carrier.payload)
        try:
            fields = json.loads(source.readline())
            account, client, cluster, left, is_imported, hops, sizes, failed, *more = fields
            message = InternalMessage(*map(source.read, [*sizes, -1]))
            encode, deadline = partial(go_json, {**client}), self._clock.seconds() + left
            founder = self._meta.server if cluster is None else 0
            cluster = str(client.get("cluster", "") if founder else cluster)
            routed = RoutedRequest(str(account), message, encode, cluster, deadline, is_imported)
            routed.retries, routed.failed = int(hops), (*map(int, failed),)
            routed.founder, routed.hub = founder, int(next(iter(more), 0))
        except (ValueError, TypeError, OverflowError, RecursionError):
            self._log.warn(UNREADABLE)
            return
        self._received(routed)
