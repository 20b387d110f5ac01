"""Plugins that change or use the router in unexpected ways while it calls them.

:class:`Disturbance` counts the calls of handlers, listeners, mappers, predicates and observers, and
disturbs the router at one of them. :func:`furnish` creates links of every kind, and installs such
plugins wherever the router accepts one; :func:`converse` then makes the router call all of them.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from functools import partial
from typing import Any

from zope.interface import implementer

from pubsub.interfaces import (
    IInterestListener,
    IMessageHook,
    IMessageTracer,
    IServiceObserver,
    IServiceTracker,
    IStreamImports,
    ISubjectMapper,
    ISubscriptionListener,
    LinkOptions,
    PeerKind,
    ResponsePermission,
    ResponseType,
    ServiceRoute,
    ShadowSubscription,
)
from pubsub.steps import complete
from tests.router.recording import World
from tests.router.serving import NAMES, gateway, leaf, route
from tests.router.tracing import Trace

METHODS = (
    "connect_received", "info_received", "interest_missing", "error_received",
    "operation_before_connect", "first_ping_received", "pong_received", "fault", "transmit",
    "stall", "request_info", "traced", "message_received", "batch_received",
)  # fmt: skip

#: The kinds of callbacks that :func:`converse` reaches: not ``stall`` and ``mapped``.
REACHED = {
    *(method for method in METHODS if method != "stall"),
    "presumed", "may_publish", "may_subscribe", "may_receive", "Mapper.map", "Streams.shadows",
    "Listener.interest_changed", "Listener.subscription_changed", "Hook.publishing",
    "Observer.requested", "Observer.answered", "Observer.unanswered", "Tracker.requested",
    "Tracker.answered", "MessageTracer.begin", "MessageTrace.exported", "MessageTrace.imported",
    "MessageTrace.continue_in", "MessageTrace.delivered", "MessageTrace.next_hop",
}  # fmt: skip


class Disturbance:
    """Counts the calls of all plugins of a world, from 1, and runs ``deed`` at call ``at``."""

    def __init__(self, world: World, at: int = 0, deed: Callable[[World], None] | None = None):
        self.world = world
        self.at = at
        self.deed = deed
        self.calls = 0
        #: the kind of callback of each call
        self.kinds: list[str] = []

    def __call__(self, kind: str, *arguments: Any) -> bool:
        self.calls += 1
        self.kinds.append(kind)
        if self.calls == self.at and self.deed is not None:
            self.deed(self.world)
        return True


class Plugin:
    """Reports each of its calls to the :class:`Disturbance`."""

    def __init__(self, disturb: Disturbance) -> None:
        self.disturb = disturb


@implementer(ISubjectMapper)
class Mapper(Plugin):
    """Adds a prefix to subjects. Its results must not be cached, so it is called each time."""

    def __init__(self, disturb: Disturbance, prefix: bytes = b"") -> None:
        super().__init__(disturb)
        self.prefix = prefix

    def map(self, subject: bytes) -> tuple[bytes, bool]:
        # A new object, which is freed as soon as the router drops its reference.
        mapped = self.prefix + b"".join([subject[:1], subject[1:]])
        self.disturb("Mapper.map")
        return mapped, False


@implementer(IStreamImports)
class Streams(Plugin):
    """Imports each subject from two other accounts."""

    def shadows(self, subject: bytes) -> Iterator[ShadowSubscription]:  # type: ignore[override]
        for account in ("B", "C"):
            self.disturb("Streams.shadows")
            yield ShadowSubscription(account, subject, Mapper(self.disturb), account == "B")


@implementer(IInterestListener, ISubscriptionListener)
class Listener(Plugin):
    def interest_changed(self, *change: Any) -> None:
        self.disturb("Listener.interest_changed")

    def subscription_changed(self, *change: Any) -> None:
        self.disturb("Listener.subscription_changed")


@implementer(IMessageHook)
class Hook(Plugin):
    def publishing(self, *message: Any) -> bool:
        return self.disturb("Hook.publishing")


@implementer(IServiceObserver)
class Observer(Plugin):
    def requested(self, *request: Any) -> int:
        self.disturb("Observer.requested")
        return 1

    def answered(self, *answer: Any) -> None:
        self.disturb("Observer.answered")

    def unanswered(self, *answer: Any) -> None:
        self.disturb("Observer.unanswered")


@implementer(IServiceTracker)
class Tracker(Plugin):
    mark = b".server.T"

    def requested(self, *request: Any) -> None:
        self.disturb("Tracker.requested")

    def answered(self, *answer: Any) -> None:
        self.disturb("Tracker.answered")


class MessageTrace(Trace):
    """Reports each of its steps."""

    def __init__(self, disturb: Disturbance) -> None:
        super().__init__([], b"t", False)
        for name in ("mapped", "exported", "imported", "continue_in", "delivered", "next_hop"):
            setattr(self, name, partial(self._disturb, disturb, getattr(super(), name)))

    def _disturb(self, disturb: Disturbance, step: Callable[..., Any], *arguments: Any) -> Any:
        disturb(f"MessageTrace.{step.__name__}")
        return step(*arguments)


@implementer(IMessageTracer)
class MessageTracer(Plugin):
    def begin(self, *message: Any) -> MessageTrace:
        self.disturb("MessageTracer.begin")
        return MessageTrace(self.disturb)


# --- a router with all plugins ------------------------------------------------------------


def furnish(world: World, disturb: Disturbance) -> None:
    """Attach links of every kind, and install a plugin wherever the router accepts one."""
    router = world.router
    router.add_interest_listener(Listener(disturb))
    router.add_subscription_listener(Listener(disturb))
    router.set_tracker(Tracker(disturb))
    router.set_message_tracer(MessageTracer(disturb))
    for name, account in (("a", "A"), ("b", "B"), ("c", "C")):
        world.attach(name, LinkOptions(False, False, True, True), account=account)
    world.attach("internal", kind=PeerKind.INTERNAL, account="B")
    world.attach("sink", kind=PeerKind.SINK, account="A")
    route(world, "route")
    leaf(world, "leaf", "A", origin="L")
    leaf(world, "hub", "A", origin="H", spoke=True)

    def presumed(account: str, subject: bytes) -> bool:
        """Not for inboxes: their requests would never lose their subscribers."""
        return disturb("presumed") and not subject.startswith(b"inbox.")

    gateway(world, "gateway", hash=b"OTHERS", presumed=presumed, optimistic=True)
    gateway(world, "far", hash=b"FARFAR", presumed=presumed)
    router.use_gateways(NAMES, [world.peers[name].link for name in ("gateway", "far")])
    for peer in world.peers.values():
        peer.on = {method: partial(disturb, method) for method in METHODS}
    _import(world, disturb)


def _import(world: World, disturb: Disturbance) -> None:
    router = world.router
    router.set_stream_imports("A", Streams(disturb))
    router.set_service_imports(
        "A",
        [
            ServiceRoute(
                b"help", "B", Mapper(disturb, b"real."), ResponseType.STREAM, 1e6, True,
                observer=Observer(disturb), export=object(), allow_trace=True,
            ),
            ServiceRoute(b"end", "B", Mapper(disturb, b"real.")),
        ],
    )  # fmt: skip
    router.set_mapper("B", Mapper(disturb))


def restrict(world: World, disturb: Disturbance) -> None:
    """Give each link its own predicates, and the permission to answer."""
    for name in world.peers:
        world.peers[name].link.set_permissions(
            lambda subject: disturb("may_publish") and not subject.startswith(b"_"),
            partial(disturb, "may_subscribe"),
            partial(disturb, "may_receive"),
            ResponsePermission(2, 0.0),
        )


def _interest(world: World, weight: int) -> None:
    for name, account in (("route", "B"), ("gateway", "B"), ("leaf", "A"), ("hub", "A")):
        link = world.peers[name].link
        origin = link.peer.origin.encode()
        for subject in (b"s.>", b"s.x"):
            for queue in (b"", b"q"):
                link.add_interest(account, subject, queue, weight, origin)


def _requests(world: World) -> None:
    """Send requests to a service, also from another cluster, and answer them."""
    world.feed("a", b"PUB help inbox.1 3\r\nwhy\r\nHPUB help inbox.1 12 12\r\nNATS/1.0\r\n\r\n\r\n")
    world.feed("leaf", b"LMSG help inbox.2 3\r\nwhy\r\n")
    for line in world.peers["b"].output.split(b"\r\n"):
        words = line.split(b" ")
        if words[0][-3:] == b"MSG" and len(words) > 4:
            world.feed("b", b"PUB %b 2\r\nok\r\n" % words[3])
    reply = b"_GR_.OTHERS.THESRV.inbox.3"
    world.feed("gateway", b"RMSG B s.x %b 0\r\n\r\nRMSG B nothing 0\r\n\r\n" % reply)
    world.feed("b", b"PUB inbox.3 2\r\nok\r\n")
    world.feed("route", b"RMSG B s.x _R_.account.token.server.T 0\r\n\r\n")
    world.feed("b", b"PUB _R_.account.token.server.T 2\r\nok\r\n")
    complete(world.router.expire_responses())


def _traced_messages(world: World) -> None:
    headers = b"NATS/1.0\r\nNats-Trace-Dest: t\r\n\r\n"
    for name, subject in (("a", b"help"), ("a", b"end"), ("b", b"s.x")):
        line = b"HPUB %b inbox.1 %d %d\r\n" % (subject, len(headers), len(headers))
        world.feed(name, line + headers + b"\r\n")


def _handshakes(world: World) -> None:
    world.feed("route", b"INFO {}\r\n-ERR 'no'\r\n")
    world.peers["b"].link.announce_first_ping = True
    world.feed("b", b"CONNECT {}\r\nPING\r\n")
    world.peers["c"].link.awaiting_connect = True
    world.feed("c", b"PING\r\n")


def converse(world: World, disturb: Disturbance) -> None:
    """Make the router call every plugin, most of them more than once."""
    a, internal, sink = (world.peers[name].link for name in ("a", "internal", "sink"))
    world.feed("a", b"SUB s.* 1\r\nSUB s.x q 2\r\nSUB inbox.* 3\r\nUNSUB 2 3\r\n")
    world.feed("b", b"SUB real.help 1\r\nSUB s.> 2\r\nSUB inbox.> 3\r\nSUB _R_.> 4\r\n")
    world.feed("c", b"SUB s.> q 2\r\n")
    internal.subscribe(b"s.>", b"", b"1")
    internal.unsubscribe(b"1", 4)
    sink.subscribe(b"s.>", b"q", b"1")
    _interest(world, 1)
    _interest(world, 3)
    for trace in (False, True):
        for name in ("a", "b", "route", "leaf"):
            world.peers[name].link.trace = trace
        for name in "bc":
            world.feed(name, b"PUB s.x 2\r\nhi\r\n" * 3)
        _requests(world)
        _traced_messages(world)
        restrict(world, disturb)
    world.router.set_hook(Hook(disturb))
    world.feed("b", b"PUB s.x 2\r\nhi\r\nPUB s.y 2\r\nhi\r\nSUB s.z q 9\r\nPUB s..x 0\r\n\r\n")
    world.feed("leaf", b"LMSG s.x | q 2\r\nhi\r\nLMSG s.x 2\r\nhi\r\n")
    world.feed("a", b"PING\r\nPONG\r\nPUB _R_.x 0\r\n\r\nUNSUB 1\r\n")
    _import(world, disturb)
    for name in ("a", "leaf"):
        list(world.peers[name].link.subscriptions())
    list(world.router.matching("B", b"s.x"))
    world.peers["leaf"].link.remove_interest("A", b"s.>", b"q", b"L")
    a.clear_subscriptions()
    _handshakes(world)
    world.feed("a", b"CONNECT {}\r\nBAD\r\n")
    internal.close()


# --- the deeds ----------------------------------------------------------------------------


def close_all_links(world: World) -> None:
    for peer in world.peers.values():
        peer.link.close()
    world.router.flush()


def unsubscribe_everything(world: World) -> None:
    for peer in world.peers.values():
        peer.link.clear_subscriptions()


def change_everything(world: World) -> None:
    """Remove all plugins, while one of them is being called."""
    router = world.router
    for peer in world.peers.values():
        peer.link.set_permissions(None, None, None)
        peer.link.forget_request_info()
    for account in ("A", "B", "C"):
        router.set_stream_imports(account, None)
        router.set_service_imports(account, [])
        router.set_mapper(account, None)
    router.set_hook(None)
    router.set_tracker(None)
    router.use_gateways(NAMES, [])
    router.settings = type(router.settings)(seed=1, cache=False)


def move_all_links(world: World) -> None:
    """Move all links to another account, with new subscriptions there."""
    for peer in world.peers.values():
        if not peer.link.closed:
            peer.link.account = "C"
            peer.link.subscribe(b"s.x", b"", b"new")


def use_the_router(world: World) -> None:
    """Call everything that reads or delivers."""
    router = world.router
    for account in ("A", "B", "C"):
        router.publish(account, b"s.x", b"inbox.9", b"", b"again")
        list(router.matching(account, b"s.x"))
    world.peers["c"].link.feed(b"PUB s.x 3\r\nnew\r\nSUB s.x 77\r\nUNSUB 2\r\n")
    list(router.subscriptions())
    router.stats()
    complete(router.expire_responses())
    router.flush()


class PluginFailed(Exception):
    """The error of :func:`fail`."""


def fail(world: World) -> None:
    raise PluginFailed


DEEDS = (
    close_all_links, unsubscribe_everything, change_everything, move_all_links, use_the_router,
    fail,
)  # fmt: skip
