"""The exports of an account, and the rules that decide which accounts may import them.

The rules are nats-server's (``accounts.go``: ``checkStreamExportApproved``,
``checkServiceExportApproved``, ``checkAuth``, ``setExportAuth``). An export with exactly the
subject of the import takes precedence over one that only covers it; of several of those, the first
one applies.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from dataclasses import replace
from typing import NamedTuple

from pubsub.errors import ConfigError
from pubsub.router.subjects import is_publishable, is_subset, is_valid
from pubsub.values.accounts import (
    AccountOptions,
    Export,
    ResponseType,
    ServiceExport,
    ServiceImport,
    StreamExport,
    StreamImport,
)

__all__ = [
    "ActivationCheck",
    "ImportCheck",
    "check_exports",
    "encode",
    "find_export",
    "is_revoked",
    "check_import",
    "usable",
]

#: ``check(importer, import_, export, exporter)`` returns ``False`` or ``None`` if the activation of
#: the import is invalid, ``True`` or 0.0 if it is valid, or the time of its expiry (epoch seconds)
ActivationCheck = Callable[
    [AccountOptions, "StreamImport | ServiceImport", Export, AccountOptions],
    "float | bool | None",
]


class ImportCheck(NamedTuple):
    """Whether an import is allowed."""

    #: the export that allows the import, ``None`` if none does
    export: Export | None
    #: the expiry of the permission in epoch seconds, 0.0 for never
    until: float = 0.0


REFUSED = ImportCheck(None)


def encode(subject: str) -> bytes:
    """Encode a subject from the options for the router."""
    return subject.encode("utf-8", "surrogateescape")


def find_export(
    exports: Iterable[Export], subject: str, kind: type[StreamExport] | type[ServiceExport]
) -> Export | None:
    """Return the export that applies to ``subject``, or ``None``."""
    covering: Export | None = None
    pattern = encode(subject)
    for export in exports:
        if not isinstance(export, kind):
            continue
        if export.subject == subject:
            return export
        if covering is None and is_subset(pattern, encode(export.subject)):
            covering = export
    return covering


def check_import(
    importer: AccountOptions,
    import_: StreamImport | ServiceImport,
    exporter: AccountOptions,
    check_activation: ActivationCheck | None = None,
    exports: Iterable[Export] | None = None,
) -> ImportCheck:
    """Return whether ``exporter`` allows this import of ``importer``.

    :param exports: replace those of ``exporter``.
    """
    kind = StreamExport if isinstance(import_, StreamImport) else ServiceExport
    if not is_valid(encode(import_.subject)):
        return REFUSED
    offered = exporter.exports if exports is None else exports
    export = find_export(offered, import_.subject, kind)
    if export is None:
        return REFUSED
    if export.account_token_position > 0:
        # An import with a wildcard in this position would match the messages of all accounts.
        row = [] if export.subject == import_.subject else import_.subject.split(".")
        at = export.account_token_position - 1
        return ImportCheck(export) if at < len(row) and row[at] == importer.name else REFUSED
    if export.token_required:
        return _activated(importer, import_, export, exporter, check_activation)
    if export.accounts is None or importer.name in export.accounts:
        return ImportCheck(export)
    return REFUSED


def _activated(
    importer: AccountOptions,
    import_: StreamImport | ServiceImport,
    export: Export,
    exporter: AccountOptions,
    check: ActivationCheck | None,
) -> ImportCheck:
    if check is None or not import_.token:
        return REFUSED
    outcome = check(importer, import_, export, exporter)
    if outcome is None or outcome is False:
        return REFUSED
    return ImportCheck(export, 0.0 if outcome is True else float(outcome))


def is_revoked(export: Export, importer: str, issued_at: int) -> bool:
    """Whether activations for ``importer`` issued at that time (epoch seconds) are revoked."""
    return any(
        key in export.revocations and export.revocations[key] >= issued_at
        for key in (importer, "*")
    )


def check_exports(account: AccountOptions) -> None:
    """Refuse invalid exports.

    :raises pubsub.errors.ConfigError: a subject, position or latency option is wrong; the text ends
        with that of nats-server.
    """
    for number, export in enumerate(account.exports):
        path = ("accounts", account.name, "exports", number)
        kind = "service" if isinstance(export, ServiceExport) else "stream"
        wrong = _wrong(export)
        if wrong:
            refusal = ConfigError(
                f'Error adding {kind} export "{export.subject}" of account '
                f'"{account.name}": {wrong}'
            )
            refusal.path = path
            raise refusal
        if isinstance(export, ServiceExport) and export.latency is not None:
            wrong = _wrong_latency(account, export)
            if wrong:
                refusal = ConfigError(
                    f'Error adding service latency sampling for "{export.subject}" of account '
                    f'"{account.name}" on subject "{export.latency.subject}": {wrong}'
                )
                refusal.path = (*path, "latency")
                raise refusal


def usable(account: AccountOptions, export: ServiceExport) -> ServiceExport:
    """Return ``export``, without latency tracking if that is invalid, since JWTs are not refused
    for this."""
    if export.latency is not None and _wrong_latency(account, export):
        return replace(export, latency=None)
    return export


def _wrong(export: Export) -> str:
    if not is_valid(encode(export.subject)):
        return "invalid subject"
    position = export.account_token_position
    if position:
        row = export.subject.split(".")
        if not 0 < position <= len(row) or row[position - 1] != "*":
            return "invalid subject: account_token_position must point to a * wildcard"
    return ""


def _wrong_latency(account: AccountOptions, export: ServiceExport) -> str:
    latency = export.latency
    assert latency is not None
    if not 0 <= latency.sampling <= 100:
        return "bad sampling percentage, should be 1-100"
    if not is_publishable(encode(latency.subject)):
        return "invalid publish subject: use a valid subject without wildcards"
    if find_export(account.exports, latency.subject, ServiceExport) is not None:
        # each measurement would itself be a request, which would be measured again
        return (
            "invalid publish subject: use a subject that no service export of this account matches"
        )
    if export.response_type is not ResponseType.SINGLETON:
        return "bad service response type: latency requires response_type: singleton"
    return ""
