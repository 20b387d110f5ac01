"""Invariant: a request takes effect at most once, and a change does not begin after its deadline.

The *entry server* is the first JetStream server that gets a request. It owns the request: only it
routes it, unless it passes that role on. Another server answers the request, or returns it without
any effect. A request *begins* when it joins the queue of its stream, where nothing overtakes it; it
can still commit later.

The entry server gives up at the deadline, ``REQUEST_TIMEOUT`` after it has admitted the request, or
earlier when it loses contact with the server that has it. That is logged, and the client gets no
answer from it, as in nats-server. :mod:`.forwarding` fences both at the other server.

So if a leader freezes with a deletion in its socket, the client's retry goes to the next leader.
When the old one wakes, it returns the first attempt if the deadline has passed, or if it has
noticed the loss of contact. Otherwise it may still delete the stream that it knew, but no new one.

Each server has its own :class:`RoutedRequest` for a request, in one of these states:

================  =================================  ===================  ========================
state             it waits for                       container            entered by
================  =================================  ===================  ========================
NEW               nothing                            none                 its constructor
BUFFERED          the next leader                    _Handover.buffer     ChangeHandovers.buffers
EARLY             news of a missing stream           ChangeTakers._early  ChangeTakers._take_early
BEHIND_MESSAGES   its client's messages              MessageBarrier       MessageBarrier.submit
QUEUED            a place in flight                  RequestAdmission     RequestRouter._queue
BEHIND_LIFECYCLE  its client's creation or deletion  LifecycleBarriers    LifecycleBarriers.submit
HELD              a leader, or its turn              StreamQueues.held    RequestRouter.hold
REFRESHING        a read of the catalog              StreamQueues.held    RequestRouter._refresh
FORWARDED         the other server                   StreamQueues.away    RequestRouter.forward
RUNNING           its handler                        Dispatcher._open     RequestRouter._run
CREATING          the servers of a new stream        Dispatcher._open     RequestRouter._run
RETURNED          nothing: it has gone back          none                 RequestRouter._give_back
ENDED             nothing                            none                 RequestRouter.end
================  =================================  ===================  ========================

A request that has never been routed can also be forgotten in its state: if it is a duplicate, if
another taker has it, or if admission refuses it. So are all that wait when the server stops.
"""

from __future__ import annotations

import json
from collections.abc import Callable, Mapping, Sequence
from enum import IntEnum, auto
from typing import TYPE_CHECKING, Any, NamedTuple

from pubsub.jetstream.lifecycle.interfaces import CreationState

if TYPE_CHECKING:
    from pubsub.interfaces import InternalMessage
    from pubsub.jetstream.api.entry import EnteredRequest
    from pubsub.jetstream.api.requests import Row

__all__ = ["NO_MANDATE", "TOO_EARLY", "Mandate", "RequestState", "RoutedRequest"]


class RequestState(IntEnum):
    """Where a request is at this server."""

    NEW = auto()
    BUFFERED = auto()
    EARLY = auto()
    BEHIND_MESSAGES = auto()
    QUEUED = auto()
    BEHIND_LIFECYCLE = auto()
    HELD = auto()
    REFRESHING = auto()
    FORWARDED = auto()
    RUNNING = auto()
    CREATING = auto()
    RETURNED = auto()
    ENDED = auto()


NEW, BUFFERED, EARLY, BEHIND_MESSAGES, QUEUED, BEHIND_LIFECYCLE = [*RequestState][:6]
HELD, REFRESHING, FORWARDED, RUNNING, CREATING, RETURNED, ENDED = [*RequestState][6:]

#: What can become of a request when its target is chosen.
_ROUTED = frozenset({HELD, FORWARDED, RUNNING, CREATING, ENDED})
#: By state, those that can follow. An operator's request is not queued.
_NEXT = {
    NEW: _ROUTED | {BUFFERED, EARLY, BEHIND_MESSAGES, QUEUED, RETURNED},
    BUFFERED: _ROUTED | {EARLY, QUEUED},
    EARLY: _ROUTED | {QUEUED},
    BEHIND_MESSAGES: _ROUTED | {QUEUED, RETURNED},
    QUEUED: _ROUTED | {BEHIND_LIFECYCLE},
    BEHIND_LIFECYCLE: _ROUTED | {BEHIND_LIFECYCLE},
    HELD: _ROUTED | {REFRESHING, RETURNED},
    REFRESHING: {HELD},
    # An attempt leads back to HELD only if a repetition is harmless.
    FORWARDED: {HELD, ENDED},
    RUNNING: {HELD, ENDED},
    CREATING: {HELD, ENDED},
    RETURNED: set(),
    ENDED: set(),
}


class Mandate(NamedTuple):
    """Why this server may run a remote change: see :mod:`.takers`."""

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

    state = NEW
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

    def enter(self, state: RequestState) -> None:
        """Change the state. Only the method that the table names calls this."""
        assert state in _NEXT[self.state], f"{self.state.name} cannot become {state.name}"
        self.state = state

    @property
    def size(self) -> int:
        """About the bytes that it takes while it waits."""
        return len(self.message.payload) + len(self.message.headers) + 1024

    def describe(self) -> Mapping[str, Any]:
        """Return the decoded ``ClientInfo``."""
        described: Mapping[str, Any] = json.loads(self.encode_client().decode())
        return described
