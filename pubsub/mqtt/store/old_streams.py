"""Reads the streams in which nats-server has kept its sessions, on whichever server runs them."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING, Any

from zope.interface import implementer

from pubsub.jetstream.filters import SubjectFilter
from pubsub.jetstream.interfaces import IStreamService
from pubsub.mqtt import names
from pubsub.mqtt.encoding import decode, encode
from pubsub.mqtt.store.base import StreamService
from pubsub.mqtt.store.reading import load_first
from pubsub.steps import awaited
from pubsub.store_interfaces import StoredMessage, StoreFailed

if TYPE_CHECKING:
    from pubsub.interfaces import InternalMessage
    from pubsub.jetstream.lifecycle.host import HostedStream
    from pubsub.mqtt.publisher import Publisher
    from pubsub.steps import Steps

__all__ = ["OLD_STREAMS", "OldStream", "OldStreamService"]

#: sessions, their messages, PUBRELs to clients, and messages with QoS 2 before PUBREL
OLD_STREAMS = ("$MQTT_sess", "$MQTT_msgs", "$MQTT_out", "$MQTT_qos2in")

_REQUEST = {"search": (str, bytes, int), "load": ([int],)}
#: a problem; sequences, and the one to go on with; messages
_ANSWER = (str, [int], int, [(int, int, bytes, bytes, bytes)])
#: The messages in one answer, and the seconds for it.
_PAGE, _TIMEOUT = 128, 10.0


@implementer(IStreamService)
class OldStreamService(StreamService):
    """Answers the requests of :class:`OldStream`."""

    problem = ""

    def __init__(self, hosted: HostedStream, client: Publisher) -> None:
        super().__init__(hosted, lambda message: 0)
        self.address = names.address(client.domain, hosted.stream.name, "")
        self._client = client
        self._consumers: dict[str, Any] = {}

    def start(self) -> None:
        """Answer requests. There is no work for each second."""
        self._client.subscribe(self.address, self._requested)

    def revert(self) -> None:
        """Forget the consumers."""
        self._consumers = {}

    def stop(self) -> None:
        """Answer no more requests."""
        super().stop()
        self._client.close()

    def _requested(self, request: InternalMessage) -> None:
        try:
            if request.reply and (data := self._client.pieces.join(request.payload)) is not None:
                self.run(self._answer(request.reply, *decode(data, _REQUEST)))
        except ValueError as error:
            self.report_invalid(error)

    def _answer(self, reply: bytes, kind: str, *arguments: Any) -> Steps[None]:
        answer: tuple[object, ...]
        try:
            if kind == "search":
                answer = "", *self._search(*arguments), []
            else:
                seqs = arguments[0][:_PAGE]
                answer = "", [], 0, seqs and (yield from load_first(self.stream.store, seqs))
        except StoreFailed as error:
            answer = str(error), [], 0, []
        self._client.publish_long(reply, encode(answer))

    def _search(self, consumer: str, subject: bytes, seq: int) -> tuple[list[int], int]:
        store, pending = self.stream.store, []
        if consumer:
            self._consumers = self._consumers or {**store.consumers()}
            if consumer not in self._consumers:
                return [], 0
            progress = self._consumers[consumer][1].progress()
            pending, seq = sorted(progress.pending), progress.delivered[1] + 1
        found, seq = store.search(SubjectFilter([subject]), max(seq, 1), _PAGE)
        return [*pending, *found], seq


class OldStream:
    """One of the streams. Its methods raise StoreFailed if it cannot be read."""

    def __init__(self, name: str, client: Publisher) -> None:
        self._name = name
        self._client = client
        self._address = names.address(client.domain, name, "")

    def _request(self, *request: object) -> Steps[list[Any]]:
        call = self._client.call(self._address, encode(request), _TIMEOUT, long=True)
        answer = yield from awaited(call)
        problem, *rest = decode(answer, _ANSWER) if answer else ("no server answers for it",)
        if problem:
            raise StoreFailed(f"{self._name} of nats-server cannot be read: {problem}")
        return rest

    def sequences(self, consumer: str = "", subject: bytes = b">") -> Steps[list[int]]:
        """Those of all messages, or of those that a consumer has not had acknowledged."""
        seqs, seq = [], 1
        while seq:
            found, seq, _ = yield from self._request("search", consumer, subject, seq)
            seqs += found
            consumer = ""
        return seqs

    def each(
        self, seqs: Sequence[int], act: Callable[[StoredMessage], Steps[None] | None]
    ) -> Steps[None]:
        """Pass the messages that exist to a function, which may work in steps."""
        at = 0
        while at < len(seqs):
            *_, messages = yield from self._request("load", seqs[at : at + _PAGE])
            at += len(messages) or 1
            for fields in messages:
                yield from act(StoredMessage(*fields)) or ()
                yield
