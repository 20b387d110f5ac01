"""The rules for ``mirror`` and ``sources`` in the configuration of a stream.

They are checked in the order of nats-server (``checkStreamCfg``), since the first broken rule
determines the error.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Iterator, Sequence
from dataclasses import replace
from typing import NamedTuple

from pubsub.errors import BadSubjectTransform
from pubsub.jetstream import errors
from pubsub.jetstream.errors import ApiError, Problem
from pubsub.jetstream.names import is_valid_name
from pubsub.jetstream.origins.heartbeats import IDLE_HEARTBEAT, idle_heartbeat
from pubsub.jetstream.origins.names import given_consumer, index_name
from pubsub.jetstream.patterns import PatternTree, in_parts
from pubsub.jetstream.streams.config import StreamConfig, StreamSource, SubjectTransformConfig
from pubsub.router.subjects import is_publishable, is_valid, overlaps
from pubsub.router.transforms import SubjectTransform
from pubsub.steps import Steps

__all__ = ["FindStream", "check_origins"]

#: Returns the configuration of a stream of the same account, ``None`` if there is none.
FindStream = Callable[[str], "StreamConfig | None"]

_API = "$JS.API"

#: features that a mirror cannot have, and the errors
_NO_MIRROR: Sequence[tuple[Callable[[StreamConfig], object], Problem]] = (
    (lambda c: c.first_seq, errors.MIRROR_WITH_FIRST_SEQ),
    (lambda c: c.subjects, errors.MIRROR_WITH_SUBJECTS),
    (lambda c: c.sources, errors.MIRROR_WITH_SOURCES),
    (lambda c: c.allow_msg_counter, errors.MIRROR_WITH_COUNTERS),
    (lambda c: c.allow_atomic, errors.MIRROR_WITH_ATOMIC_PUBLISH),
    (lambda c: c.allow_batched, errors.MIRROR_WITH_BATCH_PUBLISH),
    (lambda c: c.allow_msg_schedules, errors.MIRROR_WITH_MSG_SCHEDULES),
)


class _Problems(NamedTuple):
    """The errors for a mirror or a source."""

    consumer: Problem
    several_filters: Problem
    filter: Problem
    destination: Problem
    overlap: Problem
    name: Problem
    message_size: Problem


_MIRROR = _Problems(
    errors.MIRROR_DURABLE_CONSUMER_CFG_INVALID,
    errors.MIRROR_MULTIPLE_FILTERS_NOT_ALLOWED,
    errors.MIRROR_INVALID_SUBJECT_FILTER,
    errors.MIRROR_INVALID_TRANSFORM_DESTINATION,
    errors.MIRROR_OVERLAPPING_SUBJECT_FILTERS,
    errors.MIRROR_INVALID_STREAM_NAME,
    errors.MIRROR_MAX_MESSAGE_SIZE_TOO_BIG,
)
_SOURCE = _Problems(
    errors.SOURCE_DURABLE_CONSUMER_CFG_INVALID,
    errors.SOURCE_MULTIPLE_FILTERS_NOT_ALLOWED,
    errors.SOURCE_INVALID_SUBJECT_FILTER,
    errors.SOURCE_INVALID_TRANSFORM_DESTINATION,
    errors.SOURCE_OVERLAPPING_SUBJECT_FILTERS,
    errors.SOURCE_INVALID_STREAM_NAME,
    errors.SOURCE_MAX_MESSAGE_SIZE_TOO_BIG,
)


def check_origins(
    config: StreamConfig, find: FindStream, *, pedantic: bool = False
) -> Steps[StreamConfig]:
    """Check the origins of a stream in steps, and return its configuration with all defaults.

    :raises ApiError: the configuration breaks a rule.
    """
    if config.mirror is None and not config.sources:
        return config
    if IDLE_HEARTBEAT in config.metadata and not idle_heartbeat(config.metadata):
        text = f"{IDLE_HEARTBEAT} must be a duration from 1s to 10m"
        raise ApiError(errors.STREAM_INVALID_CONFIG, text)
    origins = [*config.sources]
    if config.mirror is not None:
        config = yield from _check_mirror(config, config.mirror, find, pedantic)
        origins = [config.mirror] if config.mirror is not None else []
    if config.sources and config.allow_msg_schedules:
        raise ApiError(errors.SOURCE_WITH_MSG_SCHEDULES)
    yield from _check_sources(config, find)
    yield from _check_prefixes(origins, find)
    yield from _check_cycle(config, find)
    return config


def _check_mirror(
    config: StreamConfig, mirror: StreamSource, find: FindStream, pedantic: bool
) -> Steps[StreamConfig]:
    for is_used, problem in _NO_MIRROR:
        if is_used(config):
            raise ApiError(problem)
    _check_consumer(mirror, _MIRROR)
    _check_filter(mirror, _MIRROR)
    if config.subject_delete_marker_ttl > 0:
        text = "subject delete markers forbidden on mirrors"
        raise ApiError(errors.STREAM_INVALID_CONFIG, text)
    yield from _check_transforms(mirror.subject_transforms, _MIRROR)
    # nats-server does not check the name if the origin is external, but it is a part of subjects
    if not is_valid_name(mirror.name):
        raise ApiError(_MIRROR.name)
    known = _find(mirror, find)
    if known is None:
        return config
    _check_size(config, known, _MIRROR)
    if pedantic and config.mirror_direct != known.allow_direct:
        text = "origin stream has direct get set, mirror has it disabled"
        raise ApiError(errors.PEDANTIC, text)
    return replace(config, mirror_direct=known.allow_direct)


def _check_sources(config: StreamConfig, find: FindStream) -> Steps[None]:
    indexes: set[str] = set()
    consumers: set[str] = set()
    for source in config.sources:
        if not is_valid_name(source.name):
            raise ApiError(_SOURCE.name)
        index = index_name(source)
        if index in indexes:
            raise ApiError(errors.SOURCE_DUPLICATE_DETECTED)
        indexes.add(index)
        _check_filter(source, _SOURCE)
        yield from _check_transforms(source.subject_transforms, _SOURCE)
        _check_consumer(source, _SOURCE)
        if source.consumer is not None:
            if given_consumer(source) in consumers:
                raise ApiError(errors.SOURCE_DURABLE_CONSUMER_DUPLICATE_DETECTED)
            consumers.add(given_consumer(source))
        known = _find(source, find)
        if known is not None:
            _check_size(config, known, _SOURCE)
        yield


def _find(source: StreamSource, find: FindStream) -> StreamConfig | None:
    """The origin if it is in the same account."""
    return find(source.name) if source.external is None else None


def _check_size(config: StreamConfig, origin: StreamConfig, problems: _Problems) -> None:
    if 0 < config.max_msg_size < origin.max_msg_size:
        raise ApiError(problems.message_size)


def _check_consumer(source: StreamSource, problems: _Problems) -> None:
    """Check the existing consumer, if there is one."""
    given = source.consumer
    if given is not None and (
        not is_valid_name(given.name)
        or not is_publishable(given.deliver_subject.encode())
        or source.opt_start_seq
        or source.opt_start_time
        or source.filter_subject
    ):
        raise ApiError(problems.consumer)


def _check_filter(source: StreamSource, problems: _Problems) -> None:
    if source.filter_subject and source.subject_transforms:
        raise ApiError(problems.several_filters)
    # for mirrors, nats-server accepts any text, and requests a consumer with it in vain
    if source.filter_subject and not is_valid(source.filter_subject.encode()):
        raise ApiError(problems.filter, f"invalid subject {source.filter_subject}")


def _check_transforms(
    transforms: Sequence[SubjectTransformConfig], problems: _Problems
) -> Steps[None]:
    """Check in steps that the transforms are valid, and that at most one applies to a subject."""
    filters = [each.src or ">" for each in transforms]
    known: PatternTree[int] = PatternTree()
    for number, (subject, pause) in enumerate(in_parts(filters)):
        if not is_valid(subject.encode()):
            raise ApiError(problems.filter, f"invalid subject {subject}")
        if transforms[number].dest:
            try:
                SubjectTransform(subject.encode(), transforms[number].dest.encode())
            except BadSubjectTransform as error:
                raise ApiError(problems.destination, error) from None
        known.add(subject, number)
        if pause:
            yield
    # sources may have filters that overlap, but not one that is a part of another
    find = known.overlapping if problems is _MIRROR else known.covering
    for number, (subject, pause) in enumerate(in_parts(filters)):
        if any(other != number for other in find(subject)):
            raise ApiError(problems.overlap)
        if pause:
            yield


def _check_prefixes(origins: Sequence[StreamSource], find: FindStream) -> Steps[None]:
    """Check the subjects that lead to other accounts or domains, in steps."""
    external = [origin.external for origin in origins if origin.external is not None]
    for prefix in dict.fromkeys(each.deliver for each in external if each.deliver):
        if not is_publishable(prefix.encode()):
            raise ApiError(errors.STREAM_INVALID_EXTERNAL_DELIVERY_SUBJ, prefix)
        for subject, pause in in_parts(_subjects(origins, find)):
            if overlaps(subject.encode(), f"{prefix}.{subject}".encode()):
                raise ApiError(errors.STREAM_EXTERNAL_DEL_PREFIX_OVERLAPS, prefix, subject)
            if pause:
                yield
        yield
    for prefix in (each.api for each in external if each.api):
        if not is_publishable(prefix.encode()):
            text = (
                f'stream external api prefix "{prefix}" must be a valid subject without wildcards'
            )
            raise ApiError(errors.STREAM_INVALID_CONFIG, text)
        if prefix == _API:
            raise ApiError(errors.STREAM_EXTERNAL_API_OVERLAP, prefix, _API)


def _subjects(origins: Sequence[StreamSource], find: FindStream) -> Iterator[str]:
    """The subjects of the origins in the same account."""
    for origin in origins:
        known = _find(origin, find)
        if known is not None:
            yield from known.subjects


def _check_cycle(config: StreamConfig, find: FindStream) -> Steps[None]:
    """Check in steps that no message can return to the stream through other streams."""
    waiting, visited = deque([config]), set()
    while waiting:
        stream = waiting.popleft()
        visited.add(stream.name)
        mirrors = [stream.mirror] if stream.mirror is not None else []
        for source in (*stream.sources, *mirrors):
            if source.external is not None:
                continue
            if source.name not in visited:
                known = find(source.name)
                if known is not None:
                    waiting.append(known)
                continue
            selected = "" if source in mirrors else source.filter_subject
            is_cycle = not selected
            for subject, pause in in_parts(stream.subjects if selected else ()):
                is_cycle = is_cycle or overlaps(subject.encode(), selected.encode())
                if pause:
                    yield
            if is_cycle:
                raise ApiError(errors.STREAM_INVALID_CONFIG, "detected cycle")
        yield
