"""Services of the system account that every account imports automatically.

Every account imports ``$SYS.REQ.ACCOUNT.PING.CONNZ`` and similar services automatically. The
subject in the system account contains the name of the importing account, so each account can only
request information about itself. Configured exports and imports take precedence (nats-server:
``events.go``, ``addSystemAccountExports`` and ``registerSystemImports``).

nats-server receives requests to JetStream's API only in the system account, with a description of
the requester. So on a server without JetStream, the accounts that have it elsewhere import the API.
Our own servers subscribe in each account instead, and need no import.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence

from pubsub.accounts.exports import encode
from pubsub.router.subjects import is_subset
from pubsub.values.accounts import (
    AccountOptions,
    Export,
    ResponseType,
    ServiceExport,
    ServiceImport,
)
from pubsub.values.jetstream import API_SUBJECTS

__all__ = ["automatic_exports", "automatic_imports", "jetstream_imports"]

_CONNZ = "$SYS.REQ.ACCOUNT.%s.CONNZ"
_STATZ = "$SYS.REQ.ACCOUNT.%s.STATZ"
_USER_INFO = "$SYS.REQ.USER.%s.INFO"
_SUBSCRIBERS = "$SYS.DEBUG.SUBSCRIBERS"

#: exports of the system account; the fourth token is the importer's name
_EXPORTS: tuple[ServiceExport, ...] = (
    ServiceExport(_CONNZ % "*", account_token_position=4, response_type=ResponseType.STREAM),
    ServiceExport(_STATZ % "*", account_token_position=4, response_type=ResponseType.STREAM),
    ServiceExport(_SUBSCRIBERS),
    # open to every account, since the service itself checks the requester
    ServiceExport(_USER_INFO % "*"),
)
#: subject in the importing account, subject in the system account, and whether the service receives
#: a description of the requester
_IMPORTS = (
    ("$SYS.REQ.ACCOUNT.PING.CONNZ", _CONNZ, False),
    ("$SYS.REQ.SERVER.PING.CONNZ", _CONNZ, False),
    ("$SYS.REQ.ACCOUNT.PING.STATZ", _STATZ, False),
    ("$SYS.REQ.USER.INFO", _USER_INFO, True),
)


def automatic_exports(exports: Iterable[Export]) -> Sequence[ServiceExport]:
    """Return the automatic exports of the system account, without those that ``exports`` already
    contains."""
    services = [encode(e.subject) for e in exports if isinstance(e, ServiceExport)]
    return [
        export
        for export in _EXPORTS
        if not any(is_subset(encode(export.subject), own) for own in services)
    ]


def automatic_imports(account: AccountOptions, system_account: str) -> Sequence[ServiceImport]:
    """Return the automatic imports of ``account``, without those that it configures itself."""
    own = {
        import_.to or import_.subject
        for import_ in account.imports
        if isinstance(import_, ServiceImport) and import_.account == system_account
    }
    # The system account contains the original subjects, and needs only one import.
    imports = _IMPORTS[-1:] if account.name == system_account else _IMPORTS
    return [
        ServiceImport(system_account, there % account.name, here, share)
        for here, there, share in imports
        if here not in own
    ]


def jetstream_imports(system_account: str, imported: Sequence[bytes]) -> Sequence[ServiceImport]:
    """Return the imports that pass requests to JetStream's API on to nats-server.

    :param imported: the subjects on which the account imports services; these take precedence.
    """
    return [
        ServiceImport(system_account, subject, subject, True)
        for subject in API_SUBJECTS
        if not any(is_subset(encode(subject), own) for own in imported)
    ]
