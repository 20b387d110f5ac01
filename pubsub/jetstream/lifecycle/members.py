"""Requests to all other servers that have streams of the same catalog."""

from __future__ import annotations

import itertools
from collections import Counter, defaultdict
from collections.abc import Callable, Collection, Mapping, Sequence
from typing import TYPE_CHECKING, Any

from twisted.internet.defer import Deferred
from twisted.internet.task import LoopingCall

from pubsub.jetstream.lifecycle.local import own_infos
from pubsub.jetstream.names import random_name
from pubsub.steps import awaited, collect
from pubsub.wire.gojson import decode_object, go_json
from pubsub.wire.json_pieces import go_json_pieces

if TYPE_CHECKING:
    from twisted.internet.interfaces import IReactorTime

    from pubsub.interfaces import IInternalClient, InternalMessage
    from pubsub.jetstream.interfaces import CatalogParts
    from pubsub.jetstream.lifecycle.account import JetStreamAccount
    from pubsub.jetstream.usage import AccountUsage
    from pubsub.steps import Slices, Steps

__all__ = ["PATIENCE", "CatalogMembers"]

#: Seconds to wait for the answers of the other servers.
PATIENCE = 2.0
#: Seconds between two requests for the space that accounts with limits use on other servers.
INTERVAL = 2.0


class _Gathering:
    """The answers to one request.

    :param waiting: the parts whose servers have not answered yet.
    """

    def __init__(self, waiting: set[int], clock: IReactorTime) -> None:
        self._waiting = waiting
        self._timeout = clock.callLater(PATIENCE, self.end)
        self.answers: list[bytes] = []
        #: fires when all servers have answered
        self.done: Deferred[None] = Deferred()

    def add(self, answer: bytes) -> None:
        """Add an answer, unless the parts have moved and another server has answered for them."""
        numbers, _, rest = answer.partition(b"\n")
        new = self._waiting.intersection(map(int, numbers.split()))
        if new:
            self._waiting -= new
            self.answers += rest.splitlines()
        if not self._waiting:
            self.end()

    def end(self) -> None:
        """Wait no longer."""
        if self._timeout.active():
            self._timeout.cancel()
        if not self.done.called:
            self.done.callback(None)


class CatalogMembers:
    """Sends requests to the other servers, and answers theirs.

    The first line of an answer contains the numbers of the server's parts. Each further line is a
    JSON object.

    :param client: a client of the system account.
    :param accounts: those of this server.
    :param subject: that of the requests.
    :param tick: called as often as the space of accounts is measured.
    :param pattern: matches the subjects of the other servers, if these may differ.
    :ivar actions: what other servers can let this one :meth:`perform`, by name.
    """

    def __init__(
        self,
        client: IInternalClient,
        clock: IReactorTime,
        slices: Slices,
        parts: CatalogParts,
        accounts: Mapping[str, JetStreamAccount],
        subject: bytes,
        tick: Callable[[], object] = lambda: None,
        interval: float = INTERVAL,
        pattern: bytes = b"",
    ) -> None:
        self.actions: dict[str, Callable[[], Deferred[Any]]] = {}
        self._subject = subject
        self._tick = tick
        self._client = client
        self._clock = clock
        self._slices = slices
        self._parts = parts
        self._accounts = accounts
        self._inbox = f"_INBOX.{random_name()}{random_name()}"
        self._numbers = itertools.count()
        self._gathering: dict[bytes, _Gathering] = {}
        client.subscribe(pattern or subject, self._received)
        client.subscribe(f"{self._inbox}.*".encode(), self._answered)
        self._measuring = LoopingCall(self._measure)
        self._measuring.clock = clock
        self._measuring.start(interval, now=False)

    def close(self) -> None:
        """Unsubscribe, and wait for no more answers."""
        self._measuring.stop()
        self._client.close()
        for each in list(self._gathering.values()):
            each.end()

    # answers

    def _received(self, message: InternalMessage) -> None:
        request = decode_object(message.payload)
        is_own = message.reply.startswith(self._inbox.encode())
        if request["database"] == self._parts.database and not is_own:
            self._slices.run(self._answer(request, message.reply))

    def _answer(self, request: Mapping[str, Any], reply: bytes) -> Steps[None]:
        if request.get("action") in self.actions:
            yield from awaited(self.actions[request["action"]]())
        accounts = [self._accounts[name] for name in request["accounts"] if name in self._accounts]
        answer = [" ".join(map(str, self._parts.own_parts())).encode()]
        for account in accounts:
            if "streams" in request:
                infos = yield from own_infos(account, request["streams"])
                for info in infos.values():
                    answer.append(b"".join((yield from go_json_pieces(info))))
            else:
                totals = (
                    account.usage.figures()
                    if "bytes_only" in request
                    else account.homes.own_totals()
                )
                answer.append(go_json({"account": account.name, **totals}))
                yield
        self._client.publish(reply, b"\n".join(answer))

    # requests

    def request(
        self, accounts: Sequence[str], streams: Sequence[str] | None = None
    ) -> Steps[Sequence[Mapping[str, Any]]]:
        """Return the answers of the other servers, in steps. Those of a server that does not answer
        in time are missing.

        :param streams: the names of streams to describe; ``None`` to request the totals of the
            accounts.
        """
        named = {} if streams is None else {"streams": streams}
        return self._gather({"accounts": accounts, **named}, self._parts.other_parts())

    def perform(self, action: str, parts: Collection[int]) -> Steps[object]:
        """Let the other servers do something, and wait for those with these parts."""
        return self._gather({"accounts": [], "action": action}, parts)

    def _gather(
        self, request: Mapping[str, Any], parts: Collection[int]
    ) -> Steps[Sequence[Mapping[str, Any]]]:
        if not parts:
            return []
        inbox = f"{self._inbox}.{next(self._numbers)}".encode()
        gathering = self._gathering[inbox] = _Gathering(set(parts), self._clock)
        encoded = go_json({"database": self._parts.database, **request})
        self._client.publish(self._subject, encoded, inbox)
        yield gathering.done
        del self._gathering[inbox]
        return (yield from collect(map(decode_object, gathering.answers)))

    def _answered(self, message: InternalMessage) -> None:
        gathering = self._gathering.get(message.subject)
        if gathering is not None:
            gathering.add(message.payload)

    # the space of accounts with limits

    def _measure(self) -> None:
        self._tick()
        usages = {
            name: each.usage for name, each in self._accounts.items() if each.usage.is_limited
        }
        if usages:
            self._slices.run(self._measure_all(usages))

    def _measure_all(self, usages: Mapping[str, AccountUsage]) -> Steps[None]:
        arrivals = {name: usage.arrivals for name, usage in usages.items()}
        sums: defaultdict[str, Counter[str]] = defaultdict(Counter)
        request = {"accounts": [*usages], "bytes_only": True}
        for answer in (yield from self._gather(request, self._parts.other_parts())):
            figures = {**answer}
            sums[figures.pop("account")].update(figures)
            yield
        for name, usage in usages.items():
            # otherwise the answers may include a stream that runs here by now
            if usage.arrivals == arrivals[name]:
                usage.set_distant(sums[name])
            yield
