"""The calls for the keys of a bucket. The revision of a value is its ETag."""

from __future__ import annotations

import json
import re
from base64 import b64decode
from typing import TYPE_CHECKING, NamedTuple

from pubsub.http_gateway.answers import HttpAnswer, HttpError, api_answer, json_answer
from pubsub.http_gateway.arguments import message_fields
from pubsub.router.subjects import has_empty_token
from pubsub.wire.headers import build_headers, get_header

if TYPE_CHECKING:
    from pubsub.http_gateway.channel import GatewayRequest

__all__ = ["delete", "get", "put"]

#: the names that the NATS clients allow
_PATH = re.compile(rb"([\w-]+)/([\w/=.-]+)")
_TAGS = re.compile(rb'\*|(?:(?:W/)?"[^"]*"[ \t]*(?:,[ \t,]*|\Z))+')
_REVISION = re.compile(rb'"([1-9][0-9]{0,17})"')
_NO_MESSAGE = 10037
#: How often a conditional write reads the key again, because others have changed it.
_ATTEMPTS = 4
#: The leader answers in base64, which can exceed the ``max_payload`` of a leaf node connection.
#: Values above this part of the limit are at risk.
_LARGE = 0.5
#: The part of the timeout for a direct get that may never be answered.
_FIRST_TRY = 0.25
#: Buckets for which a session remembers a denial, so that the log has it only once.
_REMEMBERED = 64
_EXPECTED = b"Nats-Expected-Last-Subject-Sequence"


class _Entry(NamedTuple):
    """The last message of a key. A deleted key has a revision, but no value."""

    revision: int
    value: bytes | None

    @classmethod
    def of(cls, revision: int, headers: bytes, value: bytes) -> _Entry:
        is_gone = get_header(headers, b"KV-Operation") in (b"DEL", b"PURGE")
        return cls(
            revision, None if is_gone or get_header(headers, b"Nats-Marker-Reason") else value
        )

    def is_among(self, tags: bytes, *, weak: bool) -> bool:
        """Whether the value has one of the tags of a condition."""
        found = re.findall(rb'(W/)?"([^"]*)"', tags)
        named = [tag for is_weak, tag in found if weak or not is_weak]
        return self.value is not None and (tags == b"*" or b"%d" % self.revision in named)


class _Key:
    """A key, and the conditions of a call."""

    def __init__(self, call: GatewayRequest, path: bytes) -> None:
        found = _PATH.fullmatch(path)
        if found is None or has_empty_token(found[2]):
            raise HttpError(400, "a bucket has letters, digits, _ and -; a key also /, = and dots")
        self._call, self._bucket, self._subject = call, found[1], b"$KV.%b.%b" % found.groups()
        self.match, self.none_match = map(self._tags, (b"If-Match", b"If-None-Match"))

    def _tags(self, name: bytes) -> bytes:
        values = self._call.requestHeaders.getRawHeaders(name)
        if values is not None and not _TAGS.fullmatch(b",".join(values)):
            raise HttpError(400, f'{name.decode()} must be * or tags in quotes, such as "7"')
        return b",".join(values or ())

    def check_match(self, entry: _Entry) -> None:
        """Raise the error of ``If-Match``."""
        if self.match and not entry.is_among(self.match, weak=False):
            raise HttpError(412, "the key has another revision, or no value")

    async def read(self) -> _Entry:
        """Ask the leader, since a replica may lack a write that was just acknowledged. A user whose
        permissions name single keys may only ask any replica."""
        session, bucket = await self._call.session(), self._bucket
        if bucket not in session.reads_directly:
            try:
                return await self._read_latest()
            except HttpError as error:
                if error.status != 403:
                    raise
        try:
            entry = await self._ask_replica(self._call.timeout)
        except HttpError as error:
            if error.status != 403 or bucket not in session.reads_directly:
                raise
            # a reload may have changed the permissions
            session.reads_directly.remove(bucket)
            return await self.read()
        session.reads_directly.add(bucket)
        return entry

    async def _read_latest(self) -> _Entry:
        """Without direct gets, a bucket may be silent. That must not delay every read."""
        silent, timeout = self._call.gateway.silent_buckets, self._call.timeout
        if self._bucket not in silent and (large := await self._read_large(timeout * _FIRST_TRY)):
            return large
        try:
            return await self._ask_leader(last_by_subj=self._subject.decode())
        except HttpError as error:
            if error.status == 504 and self._bucket in silent:
                silent.remove(self._bucket)
                if large := await self._read_large(timeout):
                    return large
            raise

    async def _read_large(self, timeout: float) -> _Entry | None:
        """Return a large value from a replica, if the leader has no later one."""
        session, options = await self._call.session(), self._call.gateway.options
        has_leaves = options.leafnodes.remotes or options.leafnodes.port
        if not has_leaves or self._bucket in session.reads_from_leader:
            return None
        try:
            entry = await self._ask_replica(timeout)
        except HttpError as error:
            if error.status == 403 and len(session.reads_from_leader) < _REMEMBERED:
                session.reads_from_leader.add(self._bucket)
            elif error.status == 504 and self._bucket not in self._call.gateway.silent_buckets:
                self._call.gateway.silent_buckets.append(self._bucket)
            return None
        if len(entry.value or b"") < options.max_payload * _LARGE:
            return None
        later = await self._ask_leader(seq=entry.revision + 1, next_by_subj=self._subject.decode())
        return None if later.revision else entry

    async def _ask_leader(self, **query: object) -> _Entry:
        session, api = await self._call.session(), b"$JS.API.STREAM.MSG.GET.KV_" + self._bucket
        reply = await session.request(api, b"", json.dumps(query).encode(), self._call.timeout)
        try:
            message = api_answer(reply.payload, "message")["message"]
        except HttpError as error:
            if error.err_code == _NO_MESSAGE:
                return _Entry(0, None)
            if error.status == 404 and self._call.gateway.declares(session, b"KV_" + self._bucket):
                raise HttpError(503, "the declared bucket does not exist yet") from None
            raise
        headers, value = (b64decode(message.get(name, "")) for name in ("hdrs", "data"))
        return _Entry.of(message["seq"], headers, value)

    async def _ask_replica(self, timeout: float) -> _Entry:
        api = b"$JS.API.DIRECT.GET.KV_%b.%b" % (self._bucket, self._subject)
        reply = await (await self._call.session()).request(api, b"", b"", timeout)
        reply.check_available()
        if reply.status == b"404":
            return _Entry(0, None)
        # the last one: a stored message may have this header, too
        revision = dict(reply.fields()).get(b"Nats-Sequence", b"")
        if reply.status or not revision.isdigit():
            raise HttpError(502, "the answer is not that of a stream")
        return _Entry.of(int(revision), reply.headers, reply.payload)

    async def write(self, fields: list[tuple[bytes, bytes]], value: bytes) -> int:
        """Store a message if the conditions hold, and return its revision."""
        given = message_fields(self._call.header_lines, {})
        for name, _ in given:
            if name == b"KV-Operation" or (name == _EXPECTED and (self.match or self.none_match)):
                raise HttpError(400, f"the call itself sets {name.decode()}")
        fields = [*fields, *given]
        if not self.none_match and (not self.match or _REVISION.fullmatch(self.match)):
            return await self._store(fields, value, self.match[1:-1])
        # A new key needs no permission to read.
        entry = _Entry(0, None) if self.none_match == b"*" and not self.match else await self.read()
        for _ in range(_ATTEMPTS):
            self.check_match(entry)
            if entry.is_among(self.none_match, weak=True):
                raise HttpError(412, "the key has a value that If-None-Match names")
            try:
                return await self._store(fields, value, b"%d" % entry.revision)
            except HttpError as error:
                if error.status != 412:
                    raise
            entry = await self.read()
        raise HttpError(503, "others keep changing the key")

    async def _store(self, fields: list[tuple[bytes, bytes]], value: bytes, expected: bytes) -> int:
        if expected:
            fields = [*fields, (_EXPECTED, expected)]
        session, headers = await self._call.session(), build_headers(fields) if fields else b""
        try:
            reply = await session.request(self._subject, headers, value, self._call.timeout)
        except HttpError as error:
            if error.status == 503 and session.is_open:
                await self._check_bucket()
            raise
        reply.check_available()
        return int(api_answer(reply.payload, "seq")["seq"])

    async def _check_bucket(self) -> None:
        """Tell a bucket that does not exist from one without a leader."""
        try:
            await self.read()
        except HttpError as error:
            if error.status == 404:
                raise


async def get(call: GatewayRequest, path: bytes) -> HttpAnswer:
    """Answer with the value."""
    key = _Key(call, path)
    entry = await key.read()
    if entry.value is None:
        raise HttpError(404, "key not found")
    key.check_match(entry)
    headers = [(b"ETag", b'"%d"' % entry.revision)]
    if entry.is_among(key.none_match, weak=True):
        return HttpAnswer(304, b"", headers)
    return HttpAnswer(200, entry.value, headers)


async def put(call: GatewayRequest, path: bytes) -> HttpAnswer:
    """Store the body as the value."""
    revision = await _Key(call, path).write([], call.body)
    return json_answer({"revision": revision}, ETag=f'"{revision}"')


async def delete(call: GatewayRequest, path: bytes) -> HttpAnswer:
    """Mark the key as deleted; its history stays."""
    await _Key(call, path).write([(b"KV-Operation", b"DEL")], b"")
    return HttpAnswer(204)
