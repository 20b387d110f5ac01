"""The entries of an index: subscriptions of links, and those of the router itself."""

from __future__ import annotations

from abc import ABC, abstractmethod
from operator import length_hint
from typing import TYPE_CHECKING, Any

from pubsub.interfaces import SubscriptionInfo
from pubsub.router.python.index import Entry
from pubsub.values.links import CALLED_BACK, LIMITED, SUPERCLUSTER

if TYPE_CHECKING:
    from pubsub.router.python.account import Account
    from pubsub.router.python.mapping import Mapping
    from pubsub.router.python.message import Message
    from pubsub.router.python.state import Link, Router

__all__ = ["EndingSubscriptions", "Forwarder", "RemoteKey", "RemoteSubscription", "Subscription"]

#: Origin, account, subject, queue group.
RemoteKey = tuple[bytes, str, bytes, bytes]


class Subscription(Entry):
    """A subscription of a link, or its shadow in an account that exports a stream.

    :ivar home: the account whose index has it.
    :ivar mapping: the mapping of the published subject to the delivered one.
    :ivar primary: the subscription that this is a shadow of, else ``None``.
    :ivar allow_trace: of a shadow: whether message traces continue in the importing account.
    :ivar shadows: its shadows.
    """

    __slots__ = (
        "allow_trace", "delivered", "home", "link", "mapping", "max", "primary", "shadows", "sid",
    )  # fmt: skip

    def __init__(
        self,
        link: Link,
        home: Account,
        subject: bytes,
        queue: bytes,
        sid: bytes,
        serial: int,
    ) -> None:
        super().__init__(subject, queue, serial)
        self.link = link
        self.home = home
        self.sid = sid
        self.delivered = 0
        self.max = 0
        self.allow_trace = False
        self.mapping: Mapping | None = None
        self.primary: Subscription | None = None
        self.shadows: tuple[Subscription, ...] = ()

    @property
    def local(self) -> bool:
        """Whether a client of its account has it, here or at a leaf node; False for shadows."""
        link = self.link
        if self.primary is not None or link.capabilities & SUPERCLUSTER:
            return False
        return not link.peer.spoke

    @property
    def is_of_client(self) -> bool:
        """Whether a client of this server has subscribed."""
        return bool(self.link.capabilities & LIMITED)

    @property
    def is_of_server(self) -> bool:
        """Whether a server of this cluster or another one has subscribed, without an import."""
        return self.primary is None and bool(self.link.capabilities & (CALLED_BACK | SUPERCLUSTER))

    @property
    def total(self) -> int:
        """The deliveries to a subscription and its shadows, as UNSUB counts them."""
        if self.primary is not None:
            return self.primary.total
        return self.delivered + sum(shadow.delivered for shadow in self.shadows)

    def info(self) -> SubscriptionInfo:
        """The description for /connz and /subsz."""
        return SubscriptionInfo(
            self.home.name, self.link.cid, self.sid, self.subject, self.queue, self.total, self.max
        )

    def limit(self, maximum: int) -> None:
        """Set the maximum number of deliveries, as UNSUB does."""
        self.max = maximum
        for shadow in self.shadows:
            shadow.max = maximum


class RemoteSubscription(Subscription):
    """A subscription of another server, or its shadow for a leaf node.

    :ivar key: identifies it on its link: origin, account, subject, queue.
    :ivar weight: the number of members of the queue group there; 1 without a queue group.
    :ivar origin: the cluster of the leaf node behind that server that it is for.
    """

    __slots__ = ("key", "origin", "weight")

    uncounted = True
    remote = True

    def __init__(self, link: Link, home: Account, key: RemoteKey, weight: int, serial: int) -> None:
        super().__init__(link, home, key[2], key[3], b"", serial)
        self.key = key
        self.weight = weight
        self.origin = key[0]

    def info(self) -> SubscriptionInfo:
        """The description for /routez."""
        return super().info()._replace(origin=self.origin)


class Forwarder(Entry, ABC):
    """A subscription of the router itself that forwards messages to another account.

    :ivar home: the account whose index has it.
    """

    __slots__ = ("home",)

    def __init__(self, home: Account, subject: bytes, queue: bytes, serial: int) -> None:
        super().__init__(subject, queue, serial)
        self.home = home

    @abstractmethod
    def forward(
        self, router: Router, publisher: Link | None, message: Message, payload: bytes
    ) -> int:
        """Publish a message in the other account; the number of deliveries there."""


class EndingSubscriptions:
    """Subscriptions that are removed one by one, the oldest first.

    :param subs: taken over, since copying or emptying a large dictionary would delay all clients.
    """

    __slots__ = ("_keys", "_subs")

    def __init__(self, subs: dict[Any, Any]) -> None:
        self._subs = subs
        self._keys = iter(subs)

    def __len__(self) -> int:
        return length_hint(self._keys)

    def pop(self) -> Subscription:
        """Return the oldest subscription, and forget it."""
        key = next(self._keys)
        sub: Subscription = self._subs[key]
        # Otherwise all would be freed at once, at the end.
        self._subs[key] = None
        return sub
