"""Tools for router tests: handlers that record their calls, and worlds that replay input.

A :class:`World` is one router with named peers. All its calls are recorded in one list, and its
output is stored by peer. :func:`play` feeds one input in one piece, byte by byte, and split at
every position, and checks that the results are equal.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Any

from zope.interface import implementer

from pubsub.errors import ClientFault
from pubsub.interfaces import (
    ILink,
    ILinkHandler,
    IMessageTrace,
    IRouterBackend,
    LinkOptions,
    PeerKind,
    RouterSettings,
)

#: The options that most clients send in CONNECT.
SERVERS = (PeerKind.ROUTE, PeerKind.GATEWAY, PeerKind.LEAF)
QUIET = LinkOptions(verbose=False, pedantic=False, headers=True, no_responders=True)


@implementer(ILinkHandler)
class Recorder:
    """Provides ILinkHandler; records each call, with its peer's name, in one list.

    :ivar on: callbacks by name of a method, called with the arguments of that method.
    """

    link: ILink

    def __init__(self, name: str, log: list[tuple[Any, ...]]) -> None:
        self.name = name
        self.log = log
        self._output: list[bytes] = []
        self.writes: list[bytes] = []
        self.faults: list[ClientFault] = []
        self.on: dict[str, Callable[..., Any]] = {}

    def _call(self, method: str, *arguments: Any) -> Any:
        self.log.append((self.name, method, *arguments))
        react = self.on.get(method)
        return react(*arguments) if react is not None else None

    def connect_received(self, argument: bytes) -> None:
        self._call("connect_received", argument)

    def info_received(self, argument: bytes) -> None:
        self._call("info_received", argument)

    def interest_received(self, verb: bytes, argument: bytes) -> None:
        self._call("interest_received", verb, argument)

    def interest_missing(self, account: str, subject: bytes) -> None:
        self._call("interest_missing", account, subject)

    def error_received(self, argument: bytes) -> None:
        self._call("error_received", argument)

    def operation_before_connect(self) -> bool:
        return bool(self._call("operation_before_connect"))

    def first_ping_received(self) -> None:
        self._call("first_ping_received")

    def pong_received(self) -> None:
        self._call("pong_received")

    def fault(self, fault: ClientFault) -> None:
        """Write the error, and close the link if the error demands it, as the real handler does."""
        self.log.append((self.name, "fault", type(fault).__name__, fault.wire))
        self.faults.append(fault)
        if fault.wire:
            self.link.write(fault.to_bytes())
        if fault.closes:
            self.link.close()
        react = self.on.get("fault")
        if react is not None:
            react(fault)

    @property
    def output(self) -> bytes:
        """Joined on demand, since appending to it would take quadratic time."""
        self._output[:] = [b"".join(self._output)]
        return self._output[0]

    @output.setter
    def output(self, output: bytes) -> None:
        self._output = [output]

    def transmit(self, data: bytes) -> None:
        """Not in the log: the division of output into writes depends on that of the input."""
        assert isinstance(data, bytes)
        self._output.append(data)
        self.writes.append(data)
        react = self.on.get("transmit")
        if react is not None:
            react(data)

    def throttle(self, on: bool) -> None:
        """Not in the log: the amount of work in a turn does not depend on the conversation."""
        self.throttled = on

    def stall(self, seconds: float) -> None:
        self._call("stall", seconds)

    def peer_name(self) -> str:
        return self.name

    def trace_message(self, trace: IMessageTrace, headers: bytes) -> bytes:
        """The stream ``a`` gets the header ``Watched: a``."""
        self._call("trace_message", headers)
        return headers[:-2] + b"Watched: %b\r\n\r\n" % self.name.encode()

    def request_info(self, detailed: bool) -> bytes:
        """``{"who":"a"}``; with ``detailed``, more about the peer, and its location."""
        self._call("request_info", detailed)
        more = b',"more":true,"server":"here"' if detailed else b""
        return b'{"who":"%b"%b}' % (self.name.encode(), more)

    def traced(self, direction: str, operation: str, argument: bytes) -> None:
        self._call("traced", direction, operation, argument)

    def message_received(
        self, sid: bytes, subject: bytes, reply: bytes, headers: bytes, payload: bytes
    ) -> None:
        self._call("message_received", sid, subject, reply, headers, payload)

    def batch_received(self, messages: Sequence[tuple[bytes, bytes, bytes, bytes, bytes]]) -> None:
        """Record one entry for each message: the batches depend on the division of the input."""
        for message in messages:
            self.log.append((self.name, "batch_received", *message))
        self._call_batch(messages)

    def _call_batch(self, messages: Sequence[Any]) -> None:
        react = self.on.get("batch_received")
        if react is not None:
            react(messages)


class World:
    """One router, its peers by name, and a log of all calls to them."""

    def __init__(self, backend: IRouterBackend, settings: RouterSettings | None = None) -> None:
        self.backend = backend
        self.router = backend.create(settings or RouterSettings(seed=1))
        self.log: list[tuple[Any, ...]] = []
        self.peers: dict[str, Recorder] = {}

    def attach(
        self,
        name: str,
        options: LinkOptions = QUIET,
        kind: PeerKind = PeerKind.CLIENT,
        account: str = "$G",
    ) -> ILink:
        """Attach a new peer; its cid is its position among all peers."""
        peer = Recorder(name, self.log)
        self.peers[name] = peer
        peer.link = self.router.attach(peer, kind, len(self.peers), account)
        peer.link.options = options
        return peer.link

    def feed(self, name: str, data: bytes) -> bytes:
        """Feed input from one peer, and flush; return the output to that peer."""
        peer = self.peers[name]
        before = len(peer.output)
        peer.link.feed(data)
        self.router.flush()
        return peer.output[before:]

    def output(self, name: str) -> bytes:
        """The output to a peer since the last call."""
        self.router.flush()
        peer = self.peers[name]
        output, peer.output = peer.output, b""
        return output

    def calls(self) -> list[tuple[Any, ...]]:
        """Return the log, and start a new one."""
        log = self.log[:]
        self.log.clear()
        return log

    def state(self) -> dict[str, Any]:
        """The state of the router that is visible from outside, for comparisons."""
        stats = self.router.stats()
        return {
            "log": list(self.log),
            "output": {name: peer.output for name, peer in self.peers.items()},
            "links": {
                name: (peer.link.counters(), peer.link.closed, list(peer.link.subscriptions()))
                for name, peer in self.peers.items()
            },
            "accounts": [(n, self.router.account_counters(n)) for n in self.router.accounts()],
            "linked": [
                (name, [self.router.linked_counters(name, kind) for kind in SERVERS])
                for name in self.router.accounts()
            ],
            "counters": self.router.counters(),
            "subscriptions": list(self.router.subscriptions()),
            "stats": {
                key: stats[key]
                for key in ("num_subscriptions", "num_inserts", "num_removes", "num_matches")
            },
        }


Setup = Callable[[World], None]


def _run(
    backend: IRouterBackend, pieces: Sequence[bytes], setup: Setup | None, options: LinkOptions,
    settings: RouterSettings | None, kind: PeerKind,
) -> World:  # fmt: skip
    world = World(backend, settings)
    world.attach("a", options, kind)
    if setup is not None:
        setup(world)
    for piece in pieces:
        world.feed("a", piece)
    return world


def play(
    backend: IRouterBackend,
    data: bytes,
    setup: Setup | None = None,
    options: LinkOptions = QUIET,
    settings: RouterSettings | None = None,
    kind: PeerKind = PeerKind.CLIENT,
) -> World:
    """Feed ``data`` to peer ``a``: in one piece, one byte at a time, and split at every position.

    :return: the world that received it in one piece; the others have ended in the same state.
    """
    whole = _run(backend, [data], setup, options, settings, kind)
    expected = whole.state()
    cuts = [[data[at : at + 1] for at in range(len(data))]]
    cuts += [[data[:at], data[at:]] for at in range(1, len(data))]
    for pieces in cuts:
        cut = _run(backend, pieces, setup, options, settings, kind)
        assert cut.state() == expected, f"differs when cut into {pieces!r}"
    return whole
