"""Requests to the system account about the server.

``$SYS.REQ.SERVER.PING.<type>`` is a request to all servers, ``$SYS.REQ.SERVER.<id>.<type>`` to this
one. The answer is in an envelope with the server's identity: ``{"server": …, "data": …}`` or
``{"server": …, "error": {"code": …, "description": …}}`` (``zReq`` in nats-server's ``events.go``).
Requests about accounts and users are in :mod:`pubsub.system.account_requests`.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from functools import partial
from typing import TYPE_CHECKING, Any
from weakref import WeakValueDictionary

from twisted.logger import Logger

from pubsub.client import control
from pubsub.errors import BadMonitorQuery, PubSubError
from pubsub.health.overloads import OverloadLog, overloads_of
from pubsub.health.work_queue import WorkQueue
from pubsub.state.interfaces import IServerState, PageRequest
from pubsub.steps import Slices, Steps, discard, gzipped, result_of
from pubsub.system.request_options import RequestError, is_for_this_server, read_options
from pubsub.wire.gojson import go_json
from pubsub.wire.headers import build_headers, get_header
from pubsub.wire.json_pieces import go_json_pieces

if TYPE_CHECKING:
    from pubsub.client.context import ClientContext
    from pubsub.interfaces import InternalMessage
    from pubsub.system.bus import SystemBus
    from pubsub.system.statsz import Statsz

__all__ = ["ServerRequests", "SkipRequest", "ZRequests", "accepted_encoding"]

_CID: Mapping[str, str] = {"cid": "uint64"}

_BAD_REQUEST = 400
_SERVER_ERROR = 500
_OVERLOADED = {"error": {"code": 429, "description": "too many requests"}}
#: The requests on one subject that are answered at a time. Each may hold a page of megabytes, and
#: more than one is only of use while they wait for workers or a disk.
_MAX_RUNNING = 8


class SkipRequest(Exception):
    """Raised to leave a request without an answer."""


class ZRequests:
    """Answers requests in envelopes.

    :param context: its ``info`` and ``options`` determine which requests are for this server.
    :ivar slices: runs long work in steps.
    """

    _log = Logger()

    def __init__(self, bus: SystemBus, context: ClientContext) -> None:
        self.bus = bus
        self.context = context
        self.slices = Slices(bus.server.clock)
        #: By subject, so that a flood affects neither other accounts nor other kinds of requests.
        #: The running requests keep their queue alive.
        self._queues: WeakValueDictionary[str, WorkQueue] = WeakValueDictionary()
        self._overload = OverloadLog(
            bus.server.clock.seconds, "The server", overloads_of(bus.server)
        )

    def answer(
        self,
        message: InternalMessage,
        struct: str,
        fields: Mapping[str, str],
        make: Callable[[Mapping[str, Any]], Any],
        *,
        shows: bool = True,
    ) -> None:
        """Answer ``message`` with the result of ``make`` for its options; this may take several
        turns.

        ``make`` may raise :class:`SkipRequest` for no answer, and :class:`PubSubError` for an
        error; ``None`` is an empty answer.

        :param shows: the answer normally contains data; in this case, nats-server adds
            ``"data":null`` to errors.
        """
        if message.reply:
            self.begin(message, self._answer(message, struct, fields, make, shows))

    def _answer(
        self,
        message: InternalMessage,
        struct: str,
        fields: Mapping[str, str],
        make: Callable[[Mapping[str, Any]], Any],
        shows: bool,
    ) -> Steps[None]:
        # a reload or a kick must not run within the router's delivery
        yield
        body: dict[str, Any]
        code = _BAD_REQUEST
        try:
            request = yield from read_options(message.payload, fields, struct)
            if not is_for_this_server(request, self.context.info.info, self.context.options):
                return
            code = _SERVER_ERROR
            data = yield from result_of(make(request))
        except SkipRequest:
            return
        except (RequestError, PubSubError) as error:
            nothing = {"data": None} if shows and code == _SERVER_ERROR else {}
            body = {**nothing, "error": {"code": code, "description": str(error)}}
        except Exception:  # noqa: BLE001  the answer only says that it failed
            self._log.failure("Error answering {subject}", subject=message.subject.decode())
            body = {"error": {"code": _SERVER_ERROR, "description": "internal server error"}}
        else:
            body = {} if data is None else {"data": data}
        encoding = accepted_encoding(message.headers) if "error" not in body else b""
        pieces = yield from go_json_pieces({"server": self.bus.stamp(), **body})
        yield from discard(body)
        if encoding == b"gzip":
            pieces = yield from gzipped(pieces)
        headers = build_headers([(b"Content-Encoding", encoding)]) if encoding else b""
        self.bus.answer(message.reply, b"".join(pieces), headers)

    def begin(
        self, message: InternalMessage, answer: Steps[None], *, has_envelope: bool = True
    ) -> None:
        """Start to answer a request in its turn, or refuse it if the server is overloaded.

        :param has_envelope: false if the answer has no place for an error; a refusal is silent.
        """
        name = self._queue_name(message.subject)
        if (queue := self._queues.get(name)) is None:
            queue = self._queues[name] = WorkQueue(self.slices, _MAX_RUNNING)
        sender = self.bus.server.router.requester()
        refuse = partial(self._refuse, message, name, has_envelope, sender)
        queue.add(answer, sum(map(len, message)), refuse)

    def _queue_name(self, subject: bytes) -> str:
        """The subject, with ``*`` for an unknown account, since a request can name any."""
        name = subject.decode(errors="replace")
        match name.split("."):
            case [_, _, "ACCOUNT" | "USER" as scope, account, kind]:
                if account != "PING" and self.bus.server.accounts.find(account) is None:
                    return f"$SYS.REQ.{scope}.*.{kind}"
        return name

    def _refuse(
        self, message: InternalMessage, name: str, has_envelope: bool, sender: object
    ) -> None:
        self._overload.add("system_requests", f"it refuses requests on {name}", sender=sender)
        if message.reply and has_envelope:
            self.respond(message, _OVERLOADED)

    def respond(self, message: InternalMessage, body: Mapping[str, Any]) -> None:
        """Send a short ``body`` in an envelope, at once."""
        self.bus.answer(message.reply, go_json({"server": self.bus.stamp(), **body}))


def accepted_encoding(headers: bytes) -> bytes:
    """Return the encoding of the answer: ``b""`` if the request names none.

    nats-server also supports snappy. If the requester accepts only that, the answer is not
    compressed, and its header says so.
    """
    if not headers:
        return b""
    accepted = (get_header(headers, b"Accept-Encoding") or b"").lower()
    if not accepted:
        return b""
    return b"gzip" if b"gzip" in accepted else b"identity"


class ServerRequests:
    """The requests about the server itself.

    :param pages: the monitoring pages by the last token of their subject (``CONNZ``).
    :param reload: reads the configuration again, possibly in steps; raises :class:`PubSubError`.
    :param state: the server, whose clients may be connected to several workers.
    """

    def __init__(
        self,
        requests: ZRequests,
        statsz: Statsz,
        pages: Mapping[str, PageRequest],
        reload: Callable[[], Steps[None] | None],
        state: IServerState,
    ) -> None:
        self._requests = requests
        self._state = state
        self._statsz = statsz
        self._pages = pages
        self._reload = reload

    def start(self) -> None:
        """Subscribe to the requests."""
        bus = self._requests.bus
        own = f"$SYS.REQ.SERVER.{bus.server.server_id}"
        bus.client.subscribe(b"$SYS.REQ.SERVER.PING", self._statsz_requested)
        answers: dict[str, Callable[[InternalMessage], None]] = {
            "IDZ": self._idz,
            "STATSZ": self._statsz_requested,
            **{name: self._page(page) for name, page in self._pages.items()},
        }
        for name, answer in answers.items():
            bus.client.subscribe(f"$SYS.REQ.SERVER.PING.{name}".encode(), answer)
            bus.client.subscribe(f"{own}.{name}".encode(), answer)
        bus.client.subscribe(f"{own}.RELOAD".encode(), self._reload_requested)
        bus.client.subscribe(f"{own}.KICK".encode(), self._kick_requested)
        bus.client.subscribe(f"{own}.LDM".encode(), self._lame_duck_requested)

    def stop(self) -> None:
        """Release what the pages keep."""
        for page in self._pages.values():
            page.stop()

    def _page(self, page: PageRequest) -> Callable[[InternalMessage], None]:
        def make(request: Mapping[str, Any]) -> Any:
            if page.is_for_another_server(request):
                raise SkipRequest
            return page.answer(request)

        def answer(message: InternalMessage) -> None:
            self._requests.answer(message, page.struct, page.fields, make)

        return answer

    def _idz(self, message: InternalMessage) -> None:
        if not message.reply:
            return
        info = self._requests.context.info.info
        about = {"name": info.server_name, "host": info.host, "id": info.server_id}
        self._requests.bus.answer(message.reply, go_json(about))

    def _statsz_requested(self, message: InternalMessage) -> None:
        """Send the statistics as an answer, or publish them as an event if there is no reply
        subject."""
        self._requests.begin(message, self._answer_statsz(message))

    def _answer_statsz(self, message: InternalMessage) -> Steps[None]:
        context = self._requests.context
        try:
            request = yield from read_options(message.payload, {}, "StatszEventOptions")
        except RequestError as error:
            if message.reply:
                body = {"error": {"code": _BAD_REQUEST, "description": str(error)}}
                self._requests.respond(message, body)
            return
        if not is_for_this_server(request, context.info.info, context.options):
            return
        if message.reply:
            self._statsz.send(message.reply.decode("utf-8", "surrogateescape"))
        else:
            self._statsz.send_at_once()

    def _reload_requested(self, message: InternalMessage) -> None:
        self._requests.answer(
            message, "EventFilterOptions", {}, lambda request: self._reload(), shows=False
        )

    def _kick_requested(self, message: InternalMessage) -> None:
        """Close one connection."""

        def kick(request: Mapping[str, Any]) -> Steps[None]:
            cid, workers = request.get("cid", 0), self._state.workers
            kicked = control.kick(self._requests.context, cid)
            if not kicked and workers is not None:
                kicked = yield from workers.combine("kick", cid)
            if not kicked:
                raise BadMonitorQuery("no such client or leafnode id")

        self._requests.answer(message, "KickClientReq", _CID, kick, shows=False)

    def _lame_duck_requested(self, message: InternalMessage) -> None:
        """Ask one client to connect to another server."""

        def lame_duck(request: Mapping[str, Any]) -> Steps[None]:
            cid, context = request.get("cid", 0), self._requests.context
            known, notified = cid in context.registry.open, control.lame_duck_one(context, cid)
            if not known and self._state.workers is not None:
                known, notified = yield from self._state.workers.combine("lame_duck_one", cid)
            if not known:
                raise BadMonitorQuery("no such client id")
            if not notified:
                raise BadMonitorQuery(
                    "client does not support Lame Duck Mode or is not ready to receive the"
                    " notification"
                )

        self._requests.answer(message, "LDMClientReq", _CID, lame_duck, shows=False)
