"""The state of an API request in a cluster, before it is decoded."""

from __future__ import annotations

import json
from collections.abc import Callable, Mapping, Sequence
from typing import TYPE_CHECKING, Any, NamedTuple

from pubsub.jetstream.lifecycle.interfaces import CreationState

if TYPE_CHECKING:
    from pubsub.interfaces import InternalMessage
    from pubsub.jetstream.api.entry import EnteredRequest
    from pubsub.jetstream.api.requests import Row

__all__ = ["NO_MANDATE", "TOO_EARLY", "Mandate", "RoutedRequest"]


class Mandate(NamedTuple):
    """Why this server may run a remote change: see :mod:`pubsub.jetstream.api.takers`."""

    #: Whether it still may. Otherwise the change can only be refused.
    holds: Callable[[], bool]
    #: Whether that is known only after a read of the catalog.
    needs_read: bool


NO_MANDATE = Mandate(bool, needs_read=False)
#: The change was sent before its stream started, so it does not find that stream.
TOO_EARLY = Mandate(lambda: False, needs_read=False)


class RoutedRequest(CreationState):
    """An API request on its way to the server that answers it. Times are on this server's clock.

    :param encode_client: returns nats-server's ``ClientInfo`` of the requester as JSON, which most
        requests never need.
    :param deadline: when its entry server gives up. The wait for admission postpones it.
    :param is_imported: it comes from a server without JetStream, and its answer goes to the system
        account.
    :ivar horizon: see :class:`~pubsub.jetstream.api.requests.ApiRequest`.
    """

    #: The kind of request, and the names in its subject.
    row: Row
    names: Sequence[str]
    #: The account and the stream, whose requests keep their order.
    key = "", ""
    #: Its position among the requests that this server has routed.
    number = 0
    #: Its place in flight, if it has entered here.
    ticket: EnteredRequest | None = None
    #: Otherwise, the key of its entry server and its number there.
    entry = entry_number = 0
    #: The number of attempts that have failed without an effect.
    retries = 0
    #: The seconds by which attempts at a creation have postponed its deadline.
    postponed = 0.0
    #: Whether it waits for a read of the catalog.
    is_refreshing = False
    #: The server that has received it from a hub, until duplicates are ruled out.
    hub = 0
    #: Only a remote change has one, at its entry server.
    mandate: Mandate | None = None

    def __init__(
        self,
        account: str,
        message: InternalMessage,
        encode_client: Callable[[], bytes],
        cluster: str,
        deadline: float,
        is_imported: bool = False,
    ) -> None:
        self.account, self.message, self.encode_client = account, message, encode_client
        self.cluster, self.is_imported = cluster, is_imported
        self.deadline = self.horizon = deadline

    @property
    def size(self) -> int:
        """About the bytes that it takes while it waits."""
        return len(self.message.payload) + len(self.message.headers) + 1024

    def describe(self) -> Mapping[str, Any]:
        """Return the decoded ``ClientInfo``."""
        described: Mapping[str, Any] = json.loads(self.encode_client().decode())
        return described
