"""How an import maps subjects between two accounts.

``subject`` in the exporting account corresponds to ``to`` in the importing one. With wildcards,
``to`` can have them in another order (``$2.$1``), and must have all of them, because a stream is
mapped in both directions: the subjects of subscriptions to the exporting account, and the subjects
of messages back to the importing one (nats-server: ``addShadowSubscriptions``, ``addShadowSub``,
``addServiceImport``, ``reverse``).
"""

from __future__ import annotations

import re
from collections.abc import Sequence
from dataclasses import dataclass

from zope.interface import implementer

from pubsub.accounts.exports import encode
from pubsub.errors import BadSubjectTransform, ConfigError
from pubsub.interfaces import (
    IServiceObserver,
    IStreamImports,
    ISubjectMapper,
    ServiceRoute,
    ShadowSubscription,
)
from pubsub.router.reserved import COPIES, is_for_mqtt, split_carrier
from pubsub.router.subjects import has_wildcard, is_subset, is_valid
from pubsub.router.transforms import SubjectTransform, is_call, mark_wildcards
from pubsub.values.accounts import (
    LatencyOptions,
    ResponseType,
    ServiceExport,
    ServiceImport,
    StreamImport,
)

__all__ = [
    "ServiceSpec",
    "StreamImports",
    "StreamSpec",
    "service_route",
    "service_spec",
    "stream_spec",
]

#: how a destination refers to a wildcard of its source
_REFERENCE = re.compile(rb"\$([0-9]+)|\{\{\s*[wW]ildcard\s*\(\s*([0-9]+)\s*\)\s*\}\}")
_ANY, _REST = b"*", b">"


@dataclass(frozen=True)
class StreamSpec:
    """A parsed import of a stream."""

    account: str
    #: the subject in the exporting account
    remote: bytes
    #: the subject in the importing account, as a pattern
    local: bytes
    #: maps ``remote`` to the importing account; ``b""`` if the subjects are equal
    outward: bytes = b""
    #: maps ``local`` to the exporting account; ``b""`` if the subjects are equal
    inward: bytes = b""
    allow_trace: bool = False


@dataclass(frozen=True)
class ServiceSpec:
    """A parsed import of a service. Equal ones have the same settings in the router."""

    account: str
    #: the subject in the exporting account, as a pattern
    remote: bytes
    #: the subject in the importing account, as a pattern
    local: bytes
    #: maps ``local`` to the exporting account; ``b""`` if the subjects are equal
    inward: bytes = b""
    response: ResponseType = ResponseType.SINGLETON
    threshold: float = 120.0
    share: bool = False
    #: the exported subject, to which the request must not return
    exported: str = ""
    latency: LatencyOptions | None = None
    allow_trace: bool = False

    def exported_as(self, subject: bytes) -> bytes:
        """Return the subject that a request has in the exporting account."""
        mapper = _mapper(self.local, self.inward)
        return subject if mapper is None else mapper.map(subject)[0]


def stream_spec(import_: StreamImport) -> StreamSpec:
    """Parse the subjects of a stream import.

    :raises pubsub.errors.ConfigError: its subjects do not match.
    """
    remote = encode(import_.subject)
    to = encode(import_.to) or remote
    if not (is_valid(remote) and is_valid(_untokenize(to)[0])):
        raise ConfigError(f"{_title(import_)}: invalid subject")
    account, traced = import_.account, import_.allow_trace
    if to == remote:
        return StreamSpec(account, remote, remote, allow_trace=traced)
    if not has_wildcard(remote):
        # As in nats-server, messages get ``to`` as it is written, even with wildcards.
        return StreamSpec(account, remote, to, to, remote, traced)
    outward = mark_wildcards(to)
    try:
        local, inward = _reverse(remote, outward)
    except BadSubjectTransform as error:
        raise _mismatch(import_, remote, to, error) from None
    return StreamSpec(account, remote, local, outward, inward, traced)


def service_spec(import_: ServiceImport, export: ServiceExport | None) -> ServiceSpec:
    """Parse the subjects of a service import.

    :param export: the export that it imports.
    :raises pubsub.errors.ConfigError: its subjects do not match.
    """
    remote = encode(import_.subject)
    to = encode(import_.to) or remote
    if not (is_valid(remote) and is_valid(_untokenize(to)[0])):
        raise ConfigError(f"{_title(import_)}: invalid subject")
    local, inward = to, b""
    if has_wildcard(remote):
        if to != remote:
            try:
                local, inward = _reverse(remote, mark_wildcards(to))
            except BadSubjectTransform as error:
                raise _mismatch(import_, to, remote, error) from None
    elif to != remote:
        inward = remote
    if export is None:
        return ServiceSpec(import_.account, remote, local, inward, share=import_.share)
    return ServiceSpec(
        import_.account,
        remote,
        local,
        inward,
        export.response_type,
        export.response_threshold,
        import_.share,
        export.subject,
        export.latency,
        export.allow_trace,
    )


def service_route(
    spec: ServiceSpec, observer: IServiceObserver | None, system_account: str
) -> ServiceRoute:
    """Convert ``spec`` for the router. Services of the system account receive a description of the
    requester."""
    return ServiceRoute(
        subject=spec.local,
        account=spec.account,
        mapper=_mapper(spec.local, spec.inward),
        response=spec.response,
        threshold=spec.threshold,
        share=spec.share,
        located=bool(system_account) and spec.account == system_account,
        export=(spec.account, spec.exported) if spec.exported else None,
        allow_trace=spec.allow_trace,
        observer=observer,
    )


def _title(import_: StreamImport | ServiceImport) -> str:
    kind = "stream" if isinstance(import_, StreamImport) else "service"
    return f'Error adding {kind} import "{import_.subject}" from account "{import_.account}"'


def _mismatch(
    import_: StreamImport | ServiceImport, source: bytes, to: bytes, why: object
) -> ConfigError:
    kind = "stream" if isinstance(import_, StreamImport) else "service"
    return ConfigError(
        f"{_title(import_)}: failed to create mapping transform for {kind} import subject "
        f'from "{source.decode(errors="replace")}" to "{to.decode(errors="replace")}": {why}'
    )


# --- reversible transforms --------------------------------------------


def _untokenize(subject: bytes) -> tuple[bytes, list[int]]:
    """Convert ``foo.$2.$1`` to the pattern ``foo.*.*`` and the number of the wildcard for each
    ``*``."""
    row, numbers = [], []
    for token in subject.split(b"."):
        match = _REFERENCE.fullmatch(token)
        number = int(match.group(1) or match.group(2)) if match else 0
        if number:
            numbers.append(number)
        row.append(_ANY if number else token)
    return b".".join(row), numbers


def _reverse(source: bytes, destination: bytes) -> tuple[bytes, bytes]:
    """Return ``destination`` as a pattern, and the transform back to ``source``.

    :raises BadSubjectTransform: the transform is invalid or not reversible.
    """
    for token in destination.split(b"."):
        if is_call(token) and not _REFERENCE.fullmatch(token):
            raise BadSubjectTransform(
                "invalid mapping destination: the only mapping function allowed for import "
                f"transforms is {{{{Wildcard()}}}} in {token.decode(errors='replace')}"
            )
    SubjectTransform(source, destination)
    pattern, numbers = _untokenize(destination)
    row, number = [], 0
    for token in source.split(b"."):
        if token != _ANY:
            row.append(token)
            continue
        number += 1
        if number not in numbers:
            raise BadSubjectTransform(
                "invalid mapping destination: not using all of the token wildcard(s) in "
                + destination.decode(errors="replace")
            )
        row.append(b"$%d" % (numbers.index(number) + 1))
    back = b".".join(row)
    SubjectTransform(pattern, back)
    return pattern, back


@implementer(ISubjectMapper)
class _Constant:
    """Maps every subject to the same one."""

    def __init__(self, subject: bytes) -> None:
        self._answer = (subject, True)

    def map(self, subject: bytes) -> tuple[bytes, bool]:
        """Return the constant subject."""
        return self._answer


@implementer(ISubjectMapper)
class _Mapper:
    """A transform; the router calls it only for subjects that match its source."""

    def __init__(self, source: bytes, destination: bytes) -> None:
        self._transform = SubjectTransform(source, destination)

    def map(self, subject: bytes) -> tuple[bytes, bool]:
        """Return the new subject, and that it is the same at each call."""
        return self._transform.apply(subject.split(b".")), True


def _mapper(source: bytes, destination: bytes) -> ISubjectMapper | None:
    """Return the transform, ``None`` if it changes nothing."""
    if not destination or destination == mark_wildcards(source):
        return None
    varies = has_wildcard(source) and has_wildcard(_untokenize(destination)[0])
    return _Mapper(source, destination) if varies else _Constant(destination)


# --- streams -------------------------------------------------------------------------------


class _Stream:
    """One import with its compiled transforms."""

    __slots__ = ("inward", "local", "mapper", "row", "spec")

    def __init__(self, spec: StreamSpec) -> None:
        self.spec = spec
        self.local = spec.local
        self.row = spec.local.split(b".")
        self.mapper = _mapper(spec.remote, spec.outward)
        self.inward = _mapper(spec.local, spec.inward)

    def there(self, subject: bytes) -> bytes:
        """Return the subscription in the exporting account for a subscription on ``subject``, which
        ``local`` covers.
        """
        return self.inward.map(subject)[0] if self.inward is not None else subject


@implementer(IStreamImports)
class StreamImports:
    """The streams that an account imports.

    :param specs: in the order of the configuration.
    """

    def __init__(self, specs: Sequence[StreamSpec]) -> None:
        self._streams = [_Stream(spec) for spec in specs]

    def shadows(self, subject: bytes) -> Sequence[ShadowSubscription]:
        """Return the subscriptions in exporting accounts that overlap a subscription on
        ``subject``."""
        if subject.startswith(b"$NRG."):
            # only servers may publish there
            return ()
        found, streams = [], self._streams
        if is_for_mqtt(subject):
            # An import of ``>`` must not join the session stores of two accounts.
            streams = [each for each in streams if each.local.startswith(b"$MQTT.")]
            if subject.startswith(COPIES):
                prefix, topic = split_carrier(subject)
                found = [
                    _for_copies(each.spec, prefix, part)
                    for each in self._streams
                    if each not in streams and (part := _overlap(topic, each, has_wildcard(topic)))
                ]
        wild = has_wildcard(subject)
        for stream in streams:
            remote = _overlap(subject, stream, wild)
            if remote:
                spec = stream.spec
                found.append(
                    ShadowSubscription(spec.account, remote, stream.mapper, spec.allow_trace)
                )
        return found

    def imported_as(self, account: str, subject: bytes) -> list[bytes]:
        """Return the subjects on which a message of an exporting account arrives."""
        return [
            subject if each.mapper is None else each.mapper.map(subject)[0]
            for each in self._streams
            if each.spec.account == account and is_subset(subject, each.spec.remote)
        ]


def _for_copies(spec: StreamSpec, prefix: bytes, part: bytes) -> ShadowSubscription:
    """The copies of an import's messages, for persistent MQTT sessions or as retained messages."""
    mapper = _mapper(prefix + spec.remote, spec.outward and prefix + spec.outward)
    return ShadowSubscription(spec.account, prefix + part, mapper)


def _overlap(subject: bytes, stream: _Stream, wild: bool) -> bytes:
    """Return the overlap in the exporting account, ``b""`` if there is none."""
    local = stream.local
    if subject == local:
        return stream.spec.remote
    if is_subset(subject, local):
        return stream.there(subject)
    if not wild:
        return b""
    if is_subset(local, subject):
        return stream.spec.remote
    narrowed = _narrow(subject.split(b"."), stream.row)
    return stream.there(narrowed) if is_subset(narrowed, local) else b""


def _narrow(row: list[bytes], tokens: list[bytes]) -> bytes:
    """Return ``row`` with its wildcards replaced by the more specific tokens of ``tokens``."""
    for at, token in enumerate(row[: len(tokens)]):
        if token == _ANY and tokens[at] != _REST:
            row[at] = tokens[at]
    last = len(row) - 1
    if row[last] == _REST and len(tokens) > last:
        row[last:] = tokens[last:]
    return b".".join(row)
