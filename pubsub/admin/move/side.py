"""One of the two systems, through the API that any client has."""

from __future__ import annotations

import asyncio
import json
from collections.abc import AsyncIterator, Callable, Sequence
from contextlib import asynccontextmanager, suppress
from importlib.metadata import version
from itertools import count
from typing import TYPE_CHECKING, Any, NamedTuple, TypeAlias
from urllib.parse import urlsplit

import nats
from nats.aio.client import Client

from pubsub.admin.move.login import Endpoint, connect_arguments
from pubsub.errors import PubSubError
from pubsub.jetstream.errors import STREAM_TOO_MANY_REQUESTS

if TYPE_CHECKING:
    from nats.aio.msg import Msg

    from pubsub.admin.move.marks import CopyMark
    from pubsub.jetstream.store.files.ranges import SequenceRanges

__all__ = ["Fields", "MoveFailed", "Side", "connected"]

Fields: TypeAlias = dict[str, Any]

#: Seconds for an answer or a chunk. A restore answers its last chunk after all its syncs.
_PATIENCE, _LAST_CHUNK = 20.0, 300.0
#: The bytes of a chunk, since a restore may sync each; and the chunks that are under way.
_CHUNK, _WINDOW = 1024 * 1024, 8
#: This version of nats-py never sends credentials without TLS if that was requested.
_CLIENT = [2, 17]
#: Seconds before each retry of a request without responders. In a cluster, an answer can overtake
#: the subscription to the subject that it names.
_RETRIES = (0.01, 0.05, 0.2, 0.5, 1.0)
#: Seconds before each retry of a request that an overloaded server has refused, which has had no
#: effect: five minutes in all.
_BACKOFF = (0.1, 0.2, 0.5, 1.0, *[2.0] * 150)
#: The code of a request that the user may not send, which no retry helps. JetStream has none.
_FORBIDDEN = 403


class MoveFailed(PubSubError):
    """A system has refused a request, or has not answered.

    :ivar code: that of JetStream's error; 0 without one.
    """

    def __init__(self, text: str, code: int = 0) -> None:
        super().__init__(text)
        self.code = code


class _Batch(NamedTuple):
    reply: str
    size: int
    #: by the index of the request
    answers: dict[int, bytes]
    done: asyncio.Event


def _code(answer: Fields) -> int:
    return int(answer.get("error", {}).get("err_code", 0))


class Side:
    """A connection.

    :ivar title: such as ``the source``.
    """

    def __init__(self, title: str, domain: str, api_prefix: str = "") -> None:
        self.title, self.client = title, Client()
        self._prefix = f"$JS.{domain}.API" if domain else api_prefix.rstrip(".") or "$JS.API"
        #: a refused subject shows only here, and its request would just time out
        self._last_error = ""
        #: the requests under way, each with the error that would refuse it
        self._requests: dict[asyncio.Future[Msg], str] = {}
        #: receives the text of each such error
        self.error_observer: Callable[[str], object] = lambda text: None
        self._inbox, self._numbers = "", count()
        self._batch: _Batch | None = None
        #: whether it is the target, and whether the marks of its copies are in files
        self.is_target = self.has_mark_files = False
        #: whether its consumers may repeat messages that were acknowledged at the source
        self.may_redeliver = False
        #: by stream: those whose files could not be written
        self.unsaved_marks: dict[str, CopyMark] = {}
        #: by stream: a state, and the sequences that it had then
        self.sequences: dict[str, tuple[object, SequenceRanges]] = {}

    async def note_error(self, error: Exception) -> None:
        """Keep an error of the connection for the next failure."""
        self._last_error = str(error).removeprefix("nats: ") or type(error).__name__
        self.error_observer(self._last_error)
        for request, refusal in [*self._requests.items()]:
            if self._last_error.lower().startswith(refusal) and request.cancel():
                del self._requests[request]

    def api_subject(self, verb: str) -> str:
        """The subject of an API request."""
        return f"{self._prefix}.{verb}"

    def failure(self, text: str) -> MoveFailed:
        """An error that names this side, and what its connection has reported."""
        cause, self._last_error = self._last_error, ""
        return MoveFailed(f"{self.title} {text}" + f" ({cause})" * bool(cause))

    @property
    def has_archives(self) -> bool:
        """Whether its backups have the format of nats-server 2.15."""
        server = self.client.connected_server_version
        return (server.major, server.minor) >= (2, 15)

    @property
    def is_nats_server(self) -> bool:
        """Whether it is written in Go. The client has no public member for that field."""
        return bool(getattr(self.client, "_server_info", {}).get("go", "go").startswith("go"))

    @property
    def is_clustered(self) -> bool:
        """Whether it is a member of a cluster."""
        return bool(getattr(self.client, "_server_info", {}).get("cluster"))

    @property
    def forgets_origins(self) -> bool:
        """Whether a restored stream reads its sources again from their start: nats-server 2.15
        takes a restored origin for a new one."""
        return self.is_nats_server and self.has_archives

    async def _request_once(self, subject: str, data: bytes, timeout: float) -> bytes:
        request = asyncio.ensure_future(self.client.request(subject, data, timeout))
        self._requests[request] = f'permissions violation for publish to "{subject}"'.lower()
        try:
            return (await request).data
        except asyncio.CancelledError:
            if request in self._requests:
                raise
            self._last_error = ""
            text = f"{self.title}: permissions violation for publish to {subject}"
            raise MoveFailed(text, _FORBIDDEN) from None
        finally:
            self._requests.pop(request, None)

    async def _request(self, subject: str, data: bytes, timeout: float) -> bytes:
        for pause in _RETRIES:
            with suppress(nats.errors.NoRespondersError):
                return await self._request_once(subject, data, timeout)
            await asyncio.sleep(pause)
        return await self._request_once(subject, data, timeout)

    async def send(self, subject: str, data: bytes, timeout: float = _PATIENCE) -> Fields:
        """Send a request, and decode its answer.

        :raises MoveFailed: that is an error, or there is none.
        """
        try:
            answer = json.loads(await self._request(subject, data, timeout) or b"{}")
        except nats.errors.NoRespondersError:
            raise self.failure(f"has no JetStream that answers {subject}") from None
        except TimeoutError, nats.errors.Error, ValueError:
            raise self.failure(f"has not answered {subject}") from None
        return self._checked(answer)

    def _checked(self, answer: Fields) -> Fields:
        if error := answer.get("error"):
            raise MoveFailed(f"{self.title}: {error.get('description')}", error.get("err_code", 0))
        return answer

    async def api(self, verb: str, **fields: object) -> Fields:
        """The same for the API, with retries while that is overloaded."""
        data = json.dumps(fields).encode() if fields else b""
        subject = self.api_subject(verb)
        for pause in _BACKOFF:
            try:
                return await self.send(subject, data)
            except MoveFailed as error:
                if error.code != STREAM_TOO_MANY_REQUESTS.number:
                    raise
            await asyncio.sleep(pause)
        return await self.send(subject, data)

    async def listen(self) -> None:
        """Subscribe for :meth:`api_all`: early, so that all servers of a cluster know it."""
        self._inbox = self.client.new_inbox()
        await self.client.subscribe(f"{self._inbox}.*", cb=self._collect)

    async def _collect(self, message: Msg) -> None:
        reply, _, index = message.subject.rpartition("-")
        if (batch := self._batch) is not None and reply == batch.reply:
            batch.answers[int(index)] = message.data
            if len(batch.answers) == batch.size:
                batch.done.set()

    async def api_all(self, verb: str, bodies: Sequence[bytes], ignored: int) -> list[Fields]:
        """Send requests together; return the answers without those with one error, in any order."""
        answers = await self._send_all(verb, dict(enumerate(bodies)))
        overloaded = STREAM_TOO_MANY_REQUESTS.number
        for pause in _BACKOFF:
            refused = {at: bodies[at] for at, each in answers.items() if _code(each) == overloaded}
            if not refused:
                break
            await asyncio.sleep(pause)
            answers |= await self._send_all(verb, refused)
        return [self._checked(each) for each in answers.values() if _code(each) != ignored]

    async def _send_all(self, verb: str, bodies: dict[int, bytes]) -> dict[int, Fields]:
        subject, reply = self.api_subject(verb), f"{self._inbox}.{next(self._numbers)}"
        self._batch = batch = _Batch(reply, len(bodies), {}, asyncio.Event())
        try:
            for index, body in bodies.items():
                await self.client.publish(subject, body, f"{reply}-{index}")
            await asyncio.wait_for(batch.done.wait(), _PATIENCE)
            return {index: json.loads(answer) for index, answer in batch.answers.items()}
        except TimeoutError, nats.errors.Error, ValueError:
            raise self.failure(f"has not answered {subject}") from None

    async def pages(self, verb: str, member: str) -> list[Any]:
        """All items of a list."""
        items: list[Any] = []
        while True:
            page = await self.api(verb, offset=len(items))
            if missing := [*(page.get("missing") or ()), *(page.get("offline") or ())]:
                raise self.failure(f"cannot describe {', '.join(missing)} at present")
            items += page.get(member) or ()
            if not page.get(member) or len(items) >= page["total"]:
                return items

    @asynccontextmanager
    async def backup(
        self, stream: str, consumers: bool, max_payload: int = _CHUNK, **fields: object
    ) -> AsyncIterator[tuple[Fields, AsyncIterator[bytes]]]:
        """The configuration and state of a stream, and the chunks of its archive. The server sends
        only a few more than were taken."""
        size = min(_CHUNK, max_payload, self.client.max_payload)
        inbox = await self.client.subscribe(self.client.new_inbox())

        async def chunks() -> AsyncIterator[bytes]:
            try:
                while (message := await inbox.next_msg(_PATIENCE)).data:
                    yield message.data
                    if message.reply:
                        await self.client.publish(message.reply)
            except TimeoutError, nats.errors.Error:
                raise self.failure("has not completed its backup") from None
            status = message.headers or {}
            if status.get("Status", "204") != "204":
                raise self.failure(f"has ended its backup: {status.get('Description')}")

        request = {"deliver_subject": inbox.subject, "no_consumers": not consumers, **fields}
        try:
            sizes = {"chunk_size": size, "window_size": size * _WINDOW}
            yield await self.api(f"STREAM.SNAPSHOT.{stream}", **request, **sizes), chunks()
        finally:
            if self.client.is_connected:
                await inbox.unsubscribe()

    async def restore(
        self, config: Fields, state: Fields, chunks: AsyncIterator[bytes], **fields: object
    ) -> Fields:
        """Create a stream from an archive; return the last answer."""
        verb = f"STREAM.RESTORE.{config['name']}"
        begun = await self.api(verb, config=config, state=state, **fields)
        subject, most, is_sent = begun["deliver_subject"], self.client.max_payload, False
        try:
            async for chunk in chunks:
                for start in range(0, len(chunk), most):
                    await self.send(subject, chunk[start : start + most])
            is_sent = True
            return await self.send(subject, b"", _LAST_CHUNK)
        except BaseException as error:
            # A cluster of nats-server keeps the name of a failed restore until it is deleted.
            # Without an answer to the last chunk, the stream may be running.
            has_failed = not is_sent or (isinstance(error, MoveFailed) and error.code)
            if has_failed and self.is_nats_server and self.is_clustered:
                with suppress(MoveFailed):
                    await self.api(f"STREAM.DELETE.{config['name']}")
            raise


async def _connect(title: str, endpoint: Endpoint, command: str) -> Side:
    """Connect to the first server that accepts the login."""
    failures = []
    for url, options in connect_arguments(title, endpoint):
        side = Side(title, endpoint.domain, endpoint.api_prefix)
        try:
            await side.client.connect(
                url,
                name=f"pubsub-admin {command}",
                allow_reconnect=False,
                max_reconnect_attempts=1,
                reconnect_time_wait=0,
                error_cb=side.note_error,
                **options,
            )
        except (TimeoutError, nats.errors.Error, OSError) as error:
            if not isinstance(error, nats.errors.NoServersError):
                await side.note_error(error)
            failures.append(side.failure(f"at {urlsplit(url).netloc} cannot be reached"))
        else:
            return side
    raise MoveFailed("; ".join(map(str, failures)))


@asynccontextmanager
async def connected(title: str, endpoint: Endpoint, command: str = "move") -> AsyncIterator[Side]:
    """Connect to a system. A lost connection is not made again, since chunks would be missing.

    :raises MoveFailed: that fails, or the account has no JetStream.
    """
    if [int(part) for part in version("nats-py").split(".")[:2]] < _CLIENT:
        raise MoveFailed("this needs nats-py 2.17 or later: pip install --upgrade nats-py")
    side = await _connect(title, endpoint, command)
    try:
        await side.listen()
        await side.api("INFO")
        yield side
    finally:
        await side.client.close()
