"""Converts the claims of an account to the options of the server's account.

(nats-server: ``updateAccountClaimsWithRefresh``, ``buildPermissionsFromJwt``,
``checkActivation``.)
"""

from __future__ import annotations

import time
from collections.abc import Callable, Iterable, Iterator
from dataclasses import replace
from typing import TypeVar

from twisted.logger import Logger

from pubsub.accounts.exports import check_exports, encode, is_revoked
from pubsub.auth.jwt.validation import activation_problems, is_contained
from pubsub.credentials.account_claims import (
    AccountClaims,
    AccountLimitClaims,
    ExportClaims,
    ImportClaims,
    JetStreamClaims,
)
from pubsub.credentials.allowed import ALL_ALGORITHMS, AllowedAlgorithms
from pubsub.credentials.claims import PermissionClaims, time_problem
from pubsub.credentials.jwt import KeyOf, decode_activation, no_key
from pubsub.errors import BadSubjectTransform, ConfigError, CredentialsError
from pubsub.router.mappings import AccountMapper
from pubsub.router.subjects import is_publishable
from pubsub.values.account_hashes import expand_export, expand_import, expand_mapping
from pubsub.values.accounts import (
    AccountLimits,
    AccountOptions,
    Export,
    LatencyOptions,
    MappingEntry,
    ResponseType,
    ServiceExport,
    ServiceImport,
    StreamExport,
    StreamImport,
    TraceOptions,
    WeightedDestination,
)
from pubsub.values.identity import Permissions, ResponsePermission
from pubsub.values.jetstream import TIER, JetStreamLimits

__all__ = ["account_options", "check_activation", "mapping_problems", "permissions_of"]

_log = Logger()
_T = TypeVar("_T")

_NANOSECOND = 1e-9
#: nats-server's ``DEFAULT_SERVICE_EXPORT_RESPONSE_THRESHOLD``, seconds
_RESPONSE_THRESHOLD = 120.0

_RESPONSES = {"Stream": ResponseType.STREAM, "Chunked": ResponseType.CHUNKED}


def permissions_of(claims: PermissionClaims) -> Permissions | None:
    """Return the permissions of a user, a template or an account; ``None`` without any.

    Zeros in ``resp`` mean nats-server's defaults: one message, two minutes.
    """
    if claims == PermissionClaims():
        return None
    responses = None
    if claims.responses is not None:
        count, nanoseconds = claims.responses
        defaults = ResponsePermission()
        responses = ResponsePermission(
            count or defaults.max_messages,
            nanoseconds * _NANOSECOND if nanoseconds else defaults.expires,
        )
    return Permissions(
        # An empty list in a JWT allows everything, unless the user has response permissions.
        publish_allow=claims.publish_allow or (None if responses is None else ()),
        publish_deny=claims.publish_deny,
        subscribe_allow=claims.subscribe_allow or None,
        subscribe_deny=claims.subscribe_deny,
        responses=responses,
    )


def account_options(claims: AccountClaims) -> AccountOptions:
    """Return the account that these claims describe.

    As in nats-server, invalid exports and mappings are logged and ignored. The validity of imports
    depends on other accounts, so :mod:`pubsub.accounts` checks them.
    """
    limits = claims.limits
    # Tools write them, and nats-server accepts them, so they cannot be refused.
    unused = {"the limit 'data'": limits.data > 0, "cluster_traffic": claims.cluster_traffic}
    for name in (name for name, is_set in unused.items() if is_set):
        _log.warn("Account {account}: {name} has no effect", account=claims.subject, name=name)
    options = AccountOptions(
        name=claims.subject,
        nkey=claims.subject,
        imports=_expanded(expand_import, map(_import, claims.imports), claims.subject),
        limits=AccountLimits(
            max_connections=limits.connections,
            max_subscriptions=limits.subscriptions,
            max_payload=limits.payload,
            max_leafnodes=limits.leafnodes,
        ),
        jetstream=_jetstream(limits),
        default_permissions=permissions_of(claims.default_permissions),
        mappings=_expanded(_valid_mapping, _mappings(claims), claims.subject),
        trace=_trace(claims.trace),
        expires=float(claims.expires),
        name_tag=claims.name,
        claims=claims,
    )
    return _with_exports(options, claims)


def _jetstream(limits: AccountLimitClaims) -> JetStreamLimits | None:
    """Return the limits for streams, ``None`` if the claims grant no storage. Tiers take
    precedence over plain limits."""
    if not limits.tiers:
        return _stream_limits(limits.streams) if limits.streams.has_storage else None
    if not any(tier.has_storage for tier in limits.tiers.values()):
        return None
    tiers = tuple((name, _stream_limits(tier)) for name, tier in sorted(limits.tiers.items()))
    return replace(_stream_limits(limits.tiers.get(TIER, JetStreamClaims())), tiers=tiers)


def _stream_limits(claims: JetStreamClaims) -> JetStreamLimits:
    def positive(number: int) -> int:
        return number if number > 0 else -1

    return JetStreamLimits(
        max_memory=claims.mem_storage,
        max_storage=claims.disk_storage,
        max_streams=claims.streams,
        max_consumers=claims.consumer,
        max_ack_pending=positive(claims.max_ack_pending),
        memory_max_stream_bytes=positive(claims.mem_max_stream_bytes),
        storage_max_stream_bytes=positive(claims.disk_max_stream_bytes),
        max_bytes_required=claims.max_bytes_required,
    )


def _mappings(claims: AccountClaims) -> Iterator[MappingEntry]:
    for source, destinations in claims.mappings.items():
        yield MappingEntry(
            source,
            tuple(WeightedDestination(d.subject, d.weight, d.cluster) for d in destinations),
        )


def _valid_mapping(entry: MappingEntry, account: str) -> MappingEntry:
    """Return the mapping with its functions of the account expanded.

    :raises pubsub.errors.BadSubjectTransform: the router could not apply it.
    """
    try:
        expanded = expand_mapping(entry, account)
        AccountMapper((expanded,))
    except BadSubjectTransform as error:
        raise BadSubjectTransform(f"mapping {entry.source!r} of {account}: {error}") from error
    return expanded


def mapping_problems(claims: AccountClaims) -> Iterator[str]:
    """Yield why :func:`account_options` would leave mappings out.

    As in nats-server, these only refuse a push: a JWT that is stored already keeps working.
    """
    for entry in _mappings(claims):
        try:
            _valid_mapping(entry, claims.subject)
        except BadSubjectTransform as error:
            yield str(error)


def _expanded(
    expand: Callable[[_T, str], _T], entries: Iterable[_T], account: str
) -> tuple[_T, ...]:
    """The entries whose subjects are valid, see :mod:`pubsub.values.account_hashes`."""
    valid = []
    for entry in entries:
        try:
            valid.append(expand(entry, account))
        except BadSubjectTransform as error:
            _log.error("{error}", error=error)
    return tuple(valid)


def _trace(claims: tuple[str, int] | None) -> TraceOptions | None:
    """Return the options for traces; as in nats-server, an invalid destination means none."""
    if claims is None or not is_publishable(encode(claims[0])):
        return None
    destination, sampling = claims
    return TraceOptions(destination, sampling if 1 <= sampling <= 100 else 100)


def _with_exports(options: AccountOptions, claims: AccountClaims) -> AccountOptions:
    """Return ``options`` with the valid exports."""
    exports: list[StreamExport | ServiceExport] = []
    for export in _expanded(expand_export, map(_export, claims.exports), claims.subject):
        try:
            check_exports(replace(options, exports=(export,)))
        except ConfigError as error:
            if not isinstance(export, ServiceExport) or export.latency is None:
                _log.error("{error}", error=error)
                continue
            # invalid latency options do not remove the service
            _log.error("{error}", error=error)
            export = replace(export, latency=None)
        exports.append(export)
    return replace(options, exports=tuple(exports))


def _export(export: ExportClaims) -> StreamExport | ServiceExport:
    if export.type == "stream":
        return StreamExport(
            export.subject,
            token_required=export.token_required,
            account_token_position=export.account_token_position,
            revocations=export.revocations,
        )
    return ServiceExport(
        export.subject,
        token_required=export.token_required,
        account_token_position=export.account_token_position,
        revocations=export.revocations,
        response_type=_RESPONSES.get(export.response_type, ResponseType.SINGLETON),
        response_threshold=export.response_threshold * _NANOSECOND or _RESPONSE_THRESHOLD,
        latency=LatencyOptions(*export.latency) if export.latency is not None else None,
        allow_trace=export.allow_trace,
    )


def _import(import_: ImportClaims) -> StreamImport | ServiceImport:
    """Convert an import. The old ``to`` is a prefix for a stream, and the exporter's subject for a
    service."""
    there, here = import_.subject, import_.local_subject
    if import_.type == "stream":
        if not here and import_.to:
            here = f"{import_.to.rstrip('.')}.{there}"
        return StreamImport(import_.account, there, here, import_.token, import_.allow_trace)
    if not here and import_.to:
        there, here = import_.to, import_.subject
    return ServiceImport(import_.account, there, here, import_.share, import_.token)


def check_activation(
    importer: AccountOptions,
    import_: StreamImport | ServiceImport,
    export: Export,
    exporter: AccountOptions,
    wall: Callable[[], float] = time.time,
    allowed: AllowedAlgorithms = ALL_ALGORITHMS,
) -> float | bool:
    """Return whether the token of an import is valid: False, True, or its expiry in epoch seconds.

    This function is an :data:`pubsub.accounts.exports.ActivationCheck`. The exporter or one of its
    signing keys must have signed the token. The token must be for the importer and cover this
    subject, and must be neither expired nor revoked. It must be part of the JWT: like nats-server
    since 2.11, this server fetches no token from a URL, since an account could use any address.
    """
    try:
        claims = decode_activation(import_.token, _keys_of(exporter), allowed)
    except CredentialsError:
        return False
    now = wall()
    kind = "stream" if isinstance(import_, StreamImport) else "service"
    if (
        claims.subject != importer.name
        or claims.kind != kind
        or not _is_issued_by(claims.issuer, claims.issuer_account, exporter)
        or activation_problems(claims)
        or time_problem(claims, now)
        or 0 < claims.expires <= now
        or not is_contained(import_.subject, claims.import_subject)
        or is_revoked(export, claims.subject, claims.issued_at)
    ):
        return False
    return float(claims.expires) or True


def _keys_of(account: AccountOptions) -> KeyOf:
    return account.claims.key_of if isinstance(account.claims, AccountClaims) else no_key


def _is_issued_by(issuer: str, issuer_account: str, exporter: AccountOptions) -> bool:
    if (issuer_account or issuer) != exporter.name:
        return False
    if not isinstance(exporter.claims, AccountClaims):
        return issuer == exporter.name
    return exporter.claims.issues(issuer, scoped=False)
