"""The policy for the JetStream requests of a user that has subject permissions, but no grants.

Such a request must not take the user past its permissions: by having messages sent to a stream's
subject to which it may not publish, or by reading the subjects of its subscribe deny list.

The user's own server decides, from the request and the outlines of the streams. It refuses the
whole request: a consumer that withheld single messages would stall ``keys()`` and watches.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable, Iterator, Mapping
from typing import TYPE_CHECKING, Any

from pubsub.grants.consumers import DEAD_LETTERS
from pubsub.grants.patterns import PatternSet
from pubsub.grants.rights import NotGranted, bucket_subjects
from pubsub.router.guards import SCHEDULE_SOURCE, api_request
from pubsub.router.stream_outlines import StreamOutline, outline_of
from pubsub.router.subjects import intersection, is_valid_pattern
from pubsub.wire.gojson import InvalidJson, JsonObject, decode, fold
from pubsub.wire.headers import get_header

if TYPE_CHECKING:
    from pubsub.router.guards import StoredSubjects

__all__ = ["READING", "SENDING", "RequestPolicy"]

_SNAPSHOT, _DIRECT_GET, _RESTORE = b"STREAM.SNAPSHOT.", b"DIRECT.GET.", b"STREAM.RESTORE."
_CONSUMERS = (b"CONSUMER.CREATE.", b"CONSUMER.DURABLE.CREATE.")
_GETS = (_DIRECT_GET, b"STREAM.MSG.GET.")
#: The requests that name a destination, by what lies between ``$JS.API.`` and the stream.
SENDING = (*_CONSUMERS, _SNAPSHOT)
#: Those that can lead to a stored message. A pull uses a consumer that was allowed before.
READING = (*_GETS, *SENDING, b"STREAM.CREATE.", b"STREAM.UPDATE.", _RESTORE)

#: The commas and braces in a request, and the comparisons of subjects for it: each limit stands for
#: about 20 ms.
_MAX_VALUES = _MAX_COMPARISONS = 20_000
#: The fields of a request lie less deep than this.
_DEPTH = 7
#: The start of a destination that no longer says how many tokens follow, and one that is any token.
_ANY_TOKENS = re.compile(rb"(?is)(?<![^.])[^.]*\{\{\s*(?:split|slice).*")
_ANY_TOKEN = re.compile(rb"(?<![^.])(?:\$\d+|[^.]*\{\{[^.]*)(?![^.])")


class RequestPolicy:
    """The policy for one set of permissions in one account.

    :param may_publish: ``None`` allows all.
    :param hidden: the valid patterns that the user must not read.
    :param find: returns the outline of a stream, if this server knows it.
    """

    def __init__(
        self,
        may_publish: Callable[[bytes], bool] | None,
        hidden: Iterable[bytes],
        stored: StoredSubjects,
        find: Callable[[str], StreamOutline | None],
    ) -> None:
        self._may_publish, self._stored, self._find = may_publish, stored, find
        self._hidden = PatternSet(hidden)
        self._comparisons = 0
        self.requests = READING if self._hidden else SENDING

    def check(self, subject: bytes, headers: bytes, payload: bytes) -> None:
        """Check any message, apart from its subject and its reply subject.

        :raises NotGranted: the user may not send it.
        """
        self._comparisons = 0
        if headers and (source := get_header(headers, SCHEDULE_SOURCE)):
            self._check_subjects([source])
        request = api_request(subject)
        kind = next(filter(request.startswith, self.requests), None)
        if kind is None:
            return
        name, _, key = request[len(kind) :].partition(b".")
        stream = name.decode(errors="replace")
        try:
            if kind == _DIRECT_GET and key:
                self._check_read(stream, [key])
            else:
                self._check_body(kind, stream, _read(payload))
        except TypeError, AttributeError:
            raise NotGranted("the request cannot be checked: a field has a wrong type") from None

    def check_destination(self, subject: bytes, field: str) -> None:
        """Raise :class:`NotGranted` unless the user may have messages sent to a subject."""
        allows = self._may_publish
        if (
            subject
            and allows is not None
            and self._stored.includes(subject)
            and not allows(subject)
        ):
            raise NotGranted(f"missing permission to publish to {_text(subject)}, the {field}")

    def _check_body(self, kind: bytes, stream: str, body: Mapping[str, Any]) -> None:
        if kind in _CONSUMERS or kind == _RESTORE:
            body = body.get("config") or {}
        if kind in SENDING:
            self.check_destination(_bytes(body.get("deliver_subject")), "deliver_subject")
        if kind in _CONSUMERS:
            target = (body.get("metadata") or {}).get(DEAD_LETTERS)
            self.check_destination(_bytes(target), DEAD_LETTERS)
            self._check_read(stream, _filters(body, body.get("filter_subjects"), "filter_subject"))
        elif kind in _GETS:
            # The leader's get ignores ``multi_last``, and then reads by sequence or time.
            several = body.get("multi_last") if kind == _DIRECT_GET else None
            self._check_read(stream, _filters(body, several, "last_by_subj", "next_by_subj"))
        elif kind == _SNAPSHOT:
            self._check_read(stream, [b">"])
        else:
            self._check_stream(stream, outline_of(stream, body))

    def _check_stream(self, stream: str, outline: StreamOutline) -> None:
        known = self._find(stream)
        # Applications repeat the configuration at each start, and may change its limits.
        if outline == known:
            return
        if known is not None:
            # Its messages would stay, but the new outline would not show them.
            self._check_read(stream, [b">"])
        self._check_subjects(map(_bytes, outline.subjects))
        for origin in outline.origins:
            self._check_read(origin.stream, [_bytes(origin.filter)])

    def _check_subjects(self, patterns: Iterable[bytes]) -> None:
        for pattern in patterns:
            for denied, _ in self._denied_parts(pattern):
                raise NotGranted(f"the subscribe deny list covers {_text(denied)}")

    def _check_read(self, stream: str, filters: Iterable[bytes]) -> None:
        for pattern in filters if self._hidden else ():
            for denied, part in self._denied_parts(pattern):
                # That needs no outline: the stream may be elsewhere, or have had other subjects.
                if part == pattern or self._may_have(stream, part):
                    raise NotGranted(
                        f"the request would read {_text(denied)} from stream {stream[:256]}, which"
                        " the subscribe deny list covers: use a filter that leaves it out"
                    )

    def _denied_parts(self, pattern: bytes) -> Iterator[tuple[bytes, bytes]]:
        """Yield each hidden pattern that overlaps this one, and their intersection."""
        pattern = pattern if is_valid_pattern(pattern) else b">"
        self._spend(len(self._hidden.shapes) // 2)
        for denied in self._hidden.candidates(pattern):
            if part := self._common(pattern, denied):
                yield denied, part

    def _may_have(self, stream: str, pattern: bytes) -> bool:
        """Whether a stream stores subjects that match a pattern, or copies them from others."""
        waiting, seen = [(stream, pattern)], {(stream, pattern)}
        while waiting:
            name, wanted = waiting.pop()
            outline = self._find(name)
            self._spend(2)
            if any(self._common(wanted, each) for each in _own_subjects(name, outline)):
                return True
            for origin in outline.origins if outline is not None else ():
                part = b"" if origin.dest else self._common(wanted, _bytes(origin.filter))
                if part and (origin.stream, part) not in seen:
                    seen.add((origin.stream, part))
                    waiting.append((origin.stream, part))
        return False

    def _common(self, one: bytes, other: bytes) -> bytes:
        self._spend(1 + (len(one) + len(other)) // 128)
        return intersection(one, other)

    def _spend(self, comparisons: int) -> None:
        self._comparisons += comparisons
        if self._comparisons > _MAX_COMPARISONS:
            raise NotGranted("the request cannot be checked: it concerns too many subjects")


def _own_subjects(name: str, outline: StreamOutline | None) -> Iterator[bytes]:
    """Yield the patterns for a stream's messages, except copies that keep their subjects."""
    if outline is None:
        if name.startswith(("KV_", "OBJ_")):
            yield bucket_subjects(_bytes(name))
        return
    yield from map(_bytes, outline.subjects)
    for dest in filter(None, (outline.dest, *(origin.dest for origin in outline.origins))):
        yield _ANY_TOKEN.sub(b"*", _ANY_TOKENS.sub(b">", _bytes(dest)))


def _filters(body: Mapping[str, Any], several: list[str] | None, *single: str) -> list[bytes]:
    filters = [*(several or ()), *filter(None, map(body.get, single))]
    return [*map(_bytes, filters)] or [b">"]


def _read(payload: bytes) -> Any:
    """Decode a request, with the names of its fields in lower case."""
    # An object, such as a source, takes as long as several plain values.
    if payload.count(b",") + payload.count(b"[") + 5 * payload.count(b"{") > _MAX_VALUES:
        raise NotGranted("the request cannot be checked: it has too many values")
    try:
        return _folded(decode(payload.strip() or b"{}"), _DEPTH) or {}
    except InvalidJson as error:
        raise NotGranted(f"the request cannot be checked: {error}") from None


def _folded(value: Any, depth: int) -> Any:
    if depth and isinstance(value, list):
        return [_folded(each, depth - 1) for each in value]
    if not (depth and isinstance(value, JsonObject)):
        return value
    fields = {fold(name): each for name, each in value.members}
    metadata = fields.get("metadata")
    if len(fields) < len(value.members) or (
        isinstance(metadata, JsonObject) and len(metadata) < len(metadata.members)
    ):
        # Servers differ in which one applies.
        raise InvalidJson("it repeats a field")
    return {
        name: each if name == "metadata" else _folded(each, depth - 1)
        for name, each in fields.items()
    }


def _bytes(text: str | None) -> bytes:
    return (text or "").encode(errors="replace")


def _text(subject: bytes) -> str:
    """A subject from JSON may have line breaks, which must not reach a status line."""
    return ascii(subject[:256].decode(errors="replace"))[1:-1]
