"""Completes routers, links and handlers of other packages that lack optional members.

The server calls all members without asking. A complete object is used as it is, so only the others
pay for an adapter.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from itertools import chain, islice
from typing import TYPE_CHECKING, Any, cast

from pubsub.router.subjects import has_wildcard, is_subset
from pubsub.router_interfaces import ILinkExtras, ILinkHandlerExtras, IRouterExtras

if TYPE_CHECKING:
    from pubsub.interfaces import (
        GatewayNames,
        IInterestListener,
        ILink,
        ILinkHandler,
        IRouter,
        PeerKind,
        SubscriptionInfo,
    )
    from pubsub.steps import Steps

__all__ = ["complete_handler", "complete_router", "missing_members"]

_HANDLER_EXTRAS = tuple(ILinkHandlerExtras.names())
_LINK_EXTRAS = tuple(ILinkExtras.names())
#: The subscriptions that are compared with a subject, in a millisecond; more count as interest.
_COMPARED = 256


def missing_members(router: object) -> list[str]:
    """The optional members that a router does not have."""
    return sorted(name for name in IRouterExtras.names() if not hasattr(router, name))


def complete_router(router: IRouter) -> IRouter:
    """Return a router that has all optional members, and whose links have them."""
    return cast("IRouter", _Router(router)) if missing_members(router) else router


def complete_handler(handler: ILinkHandler) -> ILinkHandler:
    """Return a handler that has all optional members."""
    for name in _HANDLER_EXTRAS:
        if not hasattr(handler, name):
            return cast("ILinkHandler", _Handler(handler))
    return handler


class _Adapter:
    """Has the members of an object, and for each one that it lacks the method ``_without_NAME``.

    It equals that object, since a router passes its own links to listeners and hooks.
    """

    inner: Any

    def __init__(self, inner: object) -> None:
        vars(self)["inner"] = inner

    def __getattr__(self, name: str) -> Any:
        try:
            return getattr(self.inner, name)
        except AttributeError:
            if not hasattr(type(self), f"_without_{name}"):
                raise
            return getattr(self, f"_without_{name}")

    def __setattr__(self, name: str, value: object) -> None:
        setattr(self.inner, name, value)

    def __eq__(self, other: object) -> bool:
        return self.inner is _own(other)

    def __hash__(self) -> int:
        return hash(self.inner)


def _own(value: object) -> object:
    return value.inner if isinstance(value, _Adapter) else value


class _Handler(_Adapter):
    def _without_throttle(self, on: bool) -> None:
        """The link keeps the input that does not fit into a turn."""

    def _without_peer_name(self) -> str:
        return ""

    def _without_trace_message(self, trace: object, headers: bytes) -> bytes:
        return headers


class _Link(_Adapter):
    def _without_each_subscription(self) -> Iterator[SubscriptionInfo]:
        return iter(self.inner.subscriptions())

    def _without_add_interest(self, *interest: object) -> bool:
        return bool(self.inner.hear(*interest))

    def _without_remove_interest(self, *interest: object) -> None:
        self.inner.unhear(*interest)


class _Listener:
    """Passes changes on until it is removed, for a router that cannot remove listeners."""

    def __init__(self, listener: IInterestListener) -> None:
        self.listener: IInterestListener | None = listener

    def interest_changed(self, account: str, subject: bytes, queue: bytes, members: int) -> None:
        if self.listener is not None:
            self.listener.interest_changed(account, subject, queue, members)


class _Router(_Adapter):
    _listeners: list[_Listener]
    _gateways: list[ILink]

    def __init__(self, inner: object) -> None:
        super().__init__(inner)
        vars(self).update(_listeners=[], _gateways=[])

    def attach(self, handler: ILinkHandler, kind: PeerKind, cid: int, account: str) -> object:
        link = self.inner.attach(handler, kind, cid, account)
        return link if all(hasattr(link, name) for name in _LINK_EXTRAS) else _Link(link)

    def use_gateways(self, names: GatewayNames, links: Sequence[ILink]) -> None:
        self._gateways[:] = links
        self.inner.use_gateways(names, [_own(link) for link in links])

    def expire_responses(self) -> Steps[int]:
        """A router may do that at once, and return the number."""
        result = self.inner.expire_responses()
        return result if isinstance(result, int) else (yield from result)

    def add_interest_listener(self, listener: IInterestListener) -> None:
        self._listeners.append(_Listener(listener))
        self.inner.add_interest_listener(self._listeners[-1])

    def remove_interest_listener(self, listener: IInterestListener) -> None:
        for each in self._listeners:
            if each.listener is listener:
                each.listener = None

    def _without_few_matching(
        self, account: str, subject: bytes, most: int
    ) -> Sequence[SubscriptionInfo] | None:
        found: Sequence[SubscriptionInfo] = self.inner.matching(account, subject)
        return found if len(found) <= most else None

    def _without_has_interest(
        self, account: str, subject: bytes, queue: bytes = b"", services: bool = True
    ) -> bool:
        """Imported services cannot be seen, and the requesters behind them count as present."""
        found = self._subjects(account, subject, queue)
        return found is None or bool(found)

    def _without_wildcard_interest(
        self, account: str, subject: bytes, queue: bytes = b""
    ) -> list[tuple[bytes, bytes]] | None:
        """Shadows cannot be told from other subscriptions."""
        if not self.has_interest(account, subject, queue):
            return []
        found = self._subjects(account, subject, queue)
        if not found or not all(map(has_wildcard, found)):
            return None
        return [(each, b"") for each in found]

    def _subjects(self, account: str, subject: bytes, queue: bytes) -> list[bytes] | None:
        """Those of the matching subscriptions; ``None`` if there may be others."""
        near = self.few_matching(account, subject, _COMPARED)
        if near is None:
            return None
        links = [link for link in self._gateways if not link.closed]
        presumptions = filter(None, (link.peer.presumed for link in links))
        if subject.startswith(b"_R_.") or any(each(account, subject) for each in presumptions):
            return None
        far = [*islice(chain.from_iterable(link.each_subscription() for link in links), _COMPARED)]
        if len(far) == _COMPARED:
            return None
        far = [each for each in far if each.account == account and is_subset(subject, each.subject)]
        return [each.subject for each in chain(near, far) if queue in (b"", each.queue)]

    def _without_relay(self, link: ILink, data: bytes, messages: int, size: int) -> None:
        link.write(data)

    def _without_waiting_messages(self, account: str) -> range:
        return range(0)

    def _without_pending_answers(self, account: str, limit: int) -> Sequence[object]:
        return ()

    def _without_requester(self) -> None:
        """Audit events do not describe the client."""

    def _without_share_turns(self, *arguments: object) -> None:
        """The router does all work at once."""

    def _without_set_message_tracer(self, tracer: object) -> None:
        """No message is traced."""

    def _without_use_traceparent(self, account: str, on: bool) -> None:
        """No message is traced."""
