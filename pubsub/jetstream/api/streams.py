"""``$JS.API.STREAM.…``: create, update, list, purge and delete streams."""

from __future__ import annotations

import base64
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from functools import partial
from typing import TYPE_CHECKING, Any, ClassVar

from twisted.logger import Logger

from pubsub._release import NATS_VERSION
from pubsub.jetstream import errors
from pubsub.jetstream import fields as f
from pubsub.jetstream.api import precedence
from pubsub.jetstream.api.lists import encode_list
from pubsub.jetstream.api.requests import (
    NO_PAGE,
    Answer,
    ApiRequest,
    Audit,
    Body,
    EncodedAnswer,
    Page,
    Row,
    check_file_name,
    page,
)
from pubsub.jetstream.api.required_levels import required_level, with_level
from pubsub.jetstream.errors import ApiError
from pubsub.jetstream.fields import JsonFields, render_moment
from pubsub.jetstream.lifecycle.host import HostedStream
from pubsub.jetstream.lifecycle.operations import update_stream
from pubsub.jetstream.limits import API_LEVEL
from pubsub.jetstream.own_metadata import warn_of_unknown_keys
from pubsub.jetstream.streams import protection
from pubsub.jetstream.streams.config import StreamConfig
from pubsub.jetstream.streams.direct import GetRequest
from pubsub.jetstream.streams.fetching import (
    NotCached,
    first_time_fetched,
    load_now,
    retrying,
    time_now,
)
from pubsub.jetstream.streams.search import (
    deleted,
    last_message,
    next_message,
)
from pubsub.jetstream.streams.text_search import SEARCH, TextSearch
from pubsub.router.subjects import is_subset
from pubsub.steps import Hurried, awaited
from pubsub.wire.gojson import go_json, omit_empty
from pubsub.wire.headers import get_header

if TYPE_CHECKING:
    from twisted.internet.defer import Deferred

    from pubsub.jetstream.streams.context import StreamContext
    from pubsub.jetstream.streams.stream import Stream
    from pubsub.steps import Steps
    from pubsub.store_interfaces import StoreFailed

__all__ = [
    "ROWS",
    "confirm_lookup",
    "describe_stream",
    "required_level",
    "stores_all",
    "with_level",
    "with_versions",
]

_MOST_NAMES = 1024
_MOST_STREAMS = 256
_MOST_SUBJECTS = 100_000
#: The number of sources from which on a stream is described in steps.
_MANY_SOURCES = 64
_DEFAULTS = StreamConfig()
#: The fields of ``ClientInfo`` that identify a client in the log.
_CLIENT_FIELDS = ("acc", "user", "name", "host", "id", "server")

_log = Logger()


@dataclass(frozen=True, eq=False, repr=False)
class _StreamRequest(StreamConfig):
    """A stream configuration with the ``pedantic`` flag of the request."""

    go_name: ClassVar[str] = "StreamConfigRequest"
    pedantic: bool = f.flag("pedantic")


@dataclass(eq=False, repr=False)
class _ListRequest(JsonFields):
    go_name: ClassVar[str] = "JSApiStreamListRequest"
    offset: int = f.integer("offset")
    subject: str = f.subject("subject")


@dataclass(eq=False, repr=False)
class _InfoRequest(JsonFields):
    go_name: ClassVar[str] = "JSApiStreamInfoRequest"
    offset: int = f.integer("offset")
    deleted_details: bool = f.flag("deleted_details")
    subjects_filter: str = f.subject("subjects_filter")


@dataclass(eq=False, repr=False)
class _PurgeRequest(JsonFields):
    go_name: ClassVar[str] = "JSApiStreamPurgeRequest"
    seq: int = f.integer("seq", kind="uint64")
    filter: str = f.subject("filter")
    keep: int = f.integer("keep", kind="uint64")


@dataclass(eq=False, repr=False)
class _DeleteRequest(JsonFields):
    go_name: ClassVar[str] = "JSApiMsgDeleteRequest"
    seq: int = f.integer("seq", kind="uint64")
    no_erase: bool = f.flag("no_erase")


def with_versions(config: dict[str, Any]) -> dict[str, Any]:
    """A configuration with the versions that answers add to its metadata."""
    versions = {"_nats.ver": NATS_VERSION, "_nats.level": str(API_LEVEL)}
    return {**config, "metadata": {**config.get("metadata", {}), **versions}}


def _read_config(request: ApiRequest) -> Steps[tuple[StreamConfig, bool]]:
    given = request.read(_StreamRequest)
    yield from request.release()
    values = {**vars(given)}
    del values["pedantic"]
    return with_level(_DEFAULTS.changed(**values)), given.pedantic


def describe_stream(hosted: HostedStream, **details: Any) -> dict[str, Any]:
    """``StreamInfo``, as answers contain it."""
    info = hosted.stream.info(**details)
    info["config"] = with_versions(info["config"])
    return info


def _create(request: ApiRequest) -> Steps[Any]:
    config, pedantic = yield from _read_config(request)
    if config.name != request.names[0]:
        raise ApiError(errors.STREAM_MISMATCH)
    check_file_name(config.name, errors.STREAM_NAME_CONTAINS_PATH_SEPARATORS)
    account = request.account
    created = yield from precedence.create_stream(request, config, pedantic)
    if not isinstance(created, HostedStream):
        return created.addCallback(_created, request)
    request.hosted = created
    yield from first_time_fetched(created.stream.store)
    # a single nats-server says so of an existing stream, too
    return _created(created, request, did_create=account.cluster is None)


def _created(hosted: HostedStream, request: ApiRequest, did_create: bool = True) -> dict[str, Any]:
    request.has_subscribed = True
    warn_of_unknown_keys(hosted.stream.context, hosted.stream.config.metadata)
    answer = {**describe_stream(hosted), **omit_empty(did_create=did_create)}
    # this answer of nats-server lacks it; in a cluster, that to an update does, too
    answer.pop("domain", None)
    return answer


def _update(request: ApiRequest) -> Steps[Any]:
    config, pedantic = yield from _read_config(request)
    account, name = request.account, request.names[0]
    before = known.stream.config if (known := account.streams.get(name)) else None
    hosted = request.hosted = yield from update_stream(
        account,
        name,
        config,
        pedantic=pedantic,
        since=request.refreshes,
        is_declared=request.is_declared,
    )
    request.has_subscribed = True
    warn_of_unknown_keys(hosted.stream.context, hosted.stream.config.metadata)
    yield from first_time_fetched(hosted.stream.store)
    answer = describe_stream(hosted)
    if account.cluster is None:
        return answer
    answer.pop("domain", None)
    if hosted.stream.config is before:
        # Nothing has changed, so later requests need not wait for its confirmation.
        return answer
    # the answer must not depend on the stream any more: that may move while its replicas join
    yield from awaited(hosted.stream.context.commits.outcome(request.commits_before))
    request.hosted = None

    def with_replicas(_: object) -> dict[str, Any]:
        if account.streams.get(name) is hosted:
            answer.update(hosted.stream.context.cluster_field())
        return answer

    return account.homes.scaled(name).addCallback(with_replicas)


def _delete(request: ApiRequest) -> Steps[Deferred[dict[str, Any]]]:
    request.hosted, request.has_subscribed = None, True
    account, name = request.account, request.names[0]
    # In a cluster, this request reaches the server that runs the stream, if any does.
    force = get_header(request.headers, protection.OFFLINE_HEADER) == b"true"
    gone = yield from account.homes.delete(name, force and name not in account.streams)
    gone.addCallback(lambda _: _log_removal(request, "deleted"))
    return gone.addCallback(lambda _: {"success": True})


def _log_removal(request: ApiRequest, action: str) -> None:
    client = request.describe_requester()
    # A client chooses its name, which must neither break the line nor fill the log.
    shown = {key: str(client[key])[:100] for key in _CLIENT_FIELDS if client.get(key)}
    _log.info(
        "Stream {account} > {stream} was {action} by client {client}",
        account=request.account.name,
        stream=request.names[0],
        action=action,
        client=" ".join(f"{key}={value!r}" for key, value in shown.items()),
    )


def _page(request: ApiRequest, most: int) -> Steps[Page]:
    """The requested part of the names of all streams."""
    body = request.read(_ListRequest)
    names = yield from request.account.homes.names(body.subject, request.refreshes)
    return _visible(request, names, body.offset, most)


def _visible(request: ApiRequest, names: Sequence[str], offset: int, most: int) -> Page:
    if request.restriction is not None:
        names = [*filter(request.restriction.grants.streams.__contains__, names)]
    return page(names, offset, most)


def _names(request: ApiRequest) -> Steps[dict[str, Any]]:
    return _names_answer(request, (yield from _page(request, _MOST_NAMES)))


def _names_answer(request: ApiRequest, part: Page) -> dict[str, Any]:
    """As in nats-server, an empty page is ``null``, except behind the last name in a cluster."""
    is_list = part.items or (part.fields["total"] and request.account.cluster is not None)
    return {**part.fields, "streams": list(part.items) if is_list else None}


def stores_all(config: StreamConfig, subject: str) -> bool:
    """Whether a stream stores all that a filter matches, so that no other stream can."""
    patterns = (each.encode() for each in config.subjects if "*" in each or ">" in each)
    wanted = subject.encode(errors="replace")
    return subject in config.subjects or any(is_subset(wanted, each) for each in patterns)


def confirm_lookup(name: str, request: ApiRequest) -> dict[str, Any]:
    """Answer a lookup by subject without the catalog, as the leader of the stream that has it."""
    body = request.read(_ListRequest)
    hosted = request.hosted = request.account.find(name)
    request.commits_before = hosted.stream.context.commits.begun
    if not stores_all(hosted.stream.config, body.subject):
        raise ApiError(errors.CLUSTER_NOT_AVAIL)
    return _names_answer(request, _visible(request, [name], body.offset, _MOST_NAMES))


def _list(request: ApiRequest) -> Steps[Deferred[EncodedAnswer]]:
    part = yield from _page(request, _MOST_STREAMS)
    # other requests do not wait for the answers of other servers
    return request.account.slices.begin(_described(request, part))


def _described(request: ApiRequest, part: Page) -> Steps[EncodedAnswer]:
    streams, missing = yield from request.account.homes.infos(part.items)
    offline = request.account.homes.reasons(missing)
    answer = {**part.fields, "streams": streams, **omit_empty(missing=missing, offline=offline)}
    return (yield from encode_list(request, answer, "streams"))


def _info(request: ApiRequest) -> Answer:
    body = request.read(_InfoRequest)
    hosted = request.stream()
    many = len(hosted.stream.config.sources) > _MANY_SOURCES
    store = hosted.stream.context.store
    try:
        time_now(store, store.first_seq)
    except NotCached:
        return _detailed_info(request, body, hosted)
    if many or body.deleted_details or body.subjects_filter:
        return _detailed_info(request, body, hosted)
    return _full_info(request, hosted, NO_PAGE)


def _full_info(
    request: ApiRequest, hosted: HostedStream, fields: Mapping[str, int], **details: Any
) -> dict[str, Any]:
    shown = describe_stream(hosted, **details)
    cluster = shown.pop("cluster", None) or {
        **omit_empty(name=request.account.cluster_name()),
        "leader": request.account.server_name,
    }
    state = shown.pop("state")
    alternates = request.account.homes.alternates(hosted.stream.name, request.cluster)
    return {
        **fields,
        **shown,
        "state": state,
        "cluster": cluster,
        **omit_empty(alternates=alternates),
    }


def _detailed_info(
    request: ApiRequest, body: _InfoRequest, hosted: HostedStream
) -> Steps[EncodedAnswer]:
    """The answer with the subjects, deleted messages or many sources of a stream, in steps."""
    store = hosted.stream.store
    answer: dict[str, Any] = {}
    missing = (yield from _deleted(request, hosted)) if body.deleted_details else []
    yield from first_time_fetched(store)
    subjects = b""

    def describe() -> None:
        places = {"deleted": [0] if missing else (), "subjects": {"": 0}}
        answer.update(_full_info(request, hosted, NO_PAGE, **places))

    if body.subjects_filter:
        # unlike lists, this answer of nats-server repeats an offset after the end
        offset = max(body.offset, 0)
        part, pages = range(offset, offset + _MOST_SUBJECTS), request.account.subject_pages
        # the state has to be that of the moment at which the subjects were counted
        stream = hosted.stream.context
        patterns: tuple[str, ...] = (body.subjects_filter,)
        if request.restriction is not None:
            patterns = request.restriction.narrow(*patterns)
        subjects, total = yield from pages.read(stream, patterns, part, describe)
        if total:
            answer.update(total=total, offset=offset, limit=_MOST_SUBJECTS)
    else:
        describe()
    if not subjects:
        del answer["state"]["subjects"]
    text = (yield from request.encode(answer)).text
    # no text contains these, since their quotation marks would be escaped
    if subjects:
        text = text.replace(b'{"":0}', b"{%b}" % subjects, 1)
    if "deleted" in answer["state"]:
        before, _, after = text.rpartition(b'"deleted":[0]')
        text = b"".join((before, b'"deleted":[', missing[0][1:], *missing[1:], b"]", after))
    return EncodedAnswer(text)


def _deleted(request: ApiRequest, hosted: HostedStream) -> Steps[list[bytes]]:
    """The deleted sequences, see :func:`deleted`.

    :raises ApiError: the answer would disconnect its receiver as a slow consumer.
    """
    most = request.account.max_pending
    parts = yield from deleted(hosted.stream.store, most)
    if parts is None:
        text = f"the list of deleted messages would exceed max_pending ({most} bytes)"
        raise ApiError(errors.STREAM_GENERAL_ERROR, text)
    return parts


def _purge(request: ApiRequest) -> Steps[dict[str, Any]]:
    body = request.read(_PurgeRequest)
    if request.restriction is not None:
        body.filter = request.restriction.purge(body.filter)
    if body.seq and body.keep:
        raise ApiError(errors.BAD_REQUEST)
    stream = request.stream().stream
    yield from protection.check_purge(stream.context, body.filter, body.seq, body.keep)
    purged = yield from stream.purge(body.filter, body.seq, body.keep)
    # Buckets and the server's own streams lose single subjects all the time, even their last.
    is_literal = {"*", ">"}.isdisjoint(body.filter)
    is_routine = is_literal and stream.name.startswith(("KV_", "OBJ_", "$"))
    is_emptied = purged and not stream.store.messages and not is_routine
    if is_emptied or body.filter in ("", ">"):
        _log_removal(request, f"purged of {purged} messages")
    yield from request.stream().follow_purge(body.filter)
    return {"success": True, "purged": purged}


def _get_message(request: ApiRequest) -> Steps[Any]:
    body = request.read(GetRequest)
    if request.headers and (text := get_header(request.headers, SEARCH)) is not None:
        if request.restriction is not None:
            body = request.restriction.get(body, request.restriction.check_message)
        search = TextSearch(request.stream().stream.context, body, text)
        return request.account.slices.run(search.run())
    by_subject = bool(body.last_by_subj) + bool(body.next_by_subj)
    if (
        not (body.seq or by_subject or body.start_time)
        or body.batch > 0
        or body.max_bytes > 0
        or by_subject > 1
        or (body.seq and (body.last_by_subj or body.start_time))
        or (body.start_time and body.last_by_subj)
    ):
        raise ApiError(errors.BAD_REQUEST)
    if request.restriction is not None:
        body = request.restriction.get(body, request.restriction.check_message)
    # a get by sequence lets an operator rescue what the origin has lost
    if body.last_by_subj and (reason := request.stream().origins.divergence):
        raise ApiError(errors.STREAM_GENERAL_ERROR, reason)
    return (yield from _get_or_yield_turn(request, body))


def _get_or_yield_turn(request: ApiRequest, body: GetRequest) -> Steps[Any]:
    """Answer a get. After a cache miss it queues again, so that other requests do not wait."""
    stream = request.stream().stream.context
    steps = _find_message(stream, body)
    try:
        while not isinstance(waiting := next(steps), Hurried):
            yield waiting
    except StopIteration as end:
        return end.value

    def again(failure: StoreFailed | None) -> Steps[Any]:
        if failure is not None:
            raise failure
        request.commits_before = request.stream().stream.context.commits.begun
        return _get_or_yield_turn(request, body)

    return waiting.addCallback(partial(stream.work.run_request, again))


def _find_message(stream: StreamContext, body: GetRequest) -> Steps[dict[str, Any]]:
    store = stream.store
    start = (yield from retrying(stream.seq_at, body.start_time)) if body.start_time else body.seq
    if body.last_by_subj:
        selected = body.selection()
        message = yield from last_message(store, selected)
    elif body.next_by_subj or body.start_time:
        message = yield from next_message(store, body.selection(), start)
    else:
        message = yield from retrying(load_now, store, body.seq)
    if message is None:
        raise ApiError(errors.NO_MESSAGE_FOUND)
    body.check_result(message.subject)
    shown: dict[str, Any] = {
        "subject": message.subject.decode(errors="replace"),
        "seq": message.seq,
    }
    if message.headers and not body.no_hdr:
        shown["hdrs"] = base64.b64encode(message.headers).decode()
    if message.payload:
        shown["data"] = base64.b64encode(message.payload).decode()
    shown["time"] = render_moment(message.time)
    return {"message": shown}


def _delete_message(request: ApiRequest) -> Answer:
    body = request.read(_DeleteRequest)
    stream = request.stream().stream
    if stream.context.notices.is_long:
        return _delete_later(request, stream, body)
    stream.delete_message(body.seq, erase=not body.no_erase)
    return _MESSAGE_DELETED


def _delete_later(
    request: ApiRequest, stream: Stream, body: _DeleteRequest
) -> Steps[EncodedAnswer]:
    """Delete a message when the consumers have seen the earlier removals."""
    yield from stream.context.notices.make_room()
    # commits that have failed meanwhile do not concern this request
    request.commits_before = stream.context.commits.begun
    stream.delete_message(body.seq, erase=not body.no_erase)
    return _MESSAGE_DELETED


_DELETE_MESSAGE = Row("STREAM.MSG.DELETE.*", "stream_msg_delete", _delete_message, Body.REQUIRED)
#: encoded once, as clients delete many messages one by one
_MESSAGE_DELETED = EncodedAnswer(go_json({"type": _DELETE_MESSAGE.full_type, "success": True}))

ROWS = (
    Row("STREAM.CREATE.*", "stream_create", _create, creates_stream=True, informs_services=True),
    Row("STREAM.UPDATE.*", "stream_update", _update, informs_services=True),
    Row(
        "STREAM.NAMES",
        "stream_names",
        _names,
        Body.OPTIONAL,
        {**NO_PAGE, "streams": None},
        is_reading=True,
        is_lookup=True,
    ),
    Row(
        "STREAM.LIST",
        "stream_list",
        _list,
        Body.OPTIONAL,
        {**NO_PAGE, "streams": []},
        is_reading=True,
    ),
    Row(
        "STREAM.INFO.*",
        "stream_info",
        _info,
        Body.OPTIONAL,
        NO_PAGE,
        is_reading=True,
        is_description=True,
    ),
    Row(
        "STREAM.DELETE.*",
        "stream_delete",
        _delete,
        Body.NONE,
        deletes_stream=True,
        is_of_catalog=True,
        informs_services=True,
    ),
    Row("STREAM.PURGE.*", "stream_purge", _purge, Body.OPTIONAL, {"purged": 0}),
    # Reading a stream of advisories must not fill it.
    Row(
        "STREAM.MSG.GET.*",
        "stream_msg_get",
        _get_message,
        Body.REQUIRED,
        is_reading=True,
        audit=Audit.ERRORS,
    ),
    _DELETE_MESSAGE,
)
