"""``tls { verify_and_map: true }``: the certificate determines the user.

Replaces :mod:`pubsub.auth.users`, with the same table of users. The names of a certificate are
tried in nats-server's order (``checkClientTLSCertSubject``): alternative names by e-mail, DNS and
URI, each the exact name of a user; the subject as a distinguished name, first with its parts in the
same order, then in any order; the subject as Go writes it, with its domain components and without.
The ``user`` of CONNECT is ignored. If the user has a password in the table, CONNECT must contain
it.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from twisted.logger import Logger
from zope.interface import implementer

from pubsub.auth.dn import DN, parse_dn
from pubsub.auth.mapped_ports import mapped_kinds
from pubsub.auth.users import Outcome, UsersAuthenticator
from pubsub.config.options import Options
from pubsub.connection.rate_limited_log import RateLimitedLog
from pubsub.errors import AuthenticationFailed, NotConfigured
from pubsub.interfaces import (
    ConnectionAttempt,
    IAuthenticatorPlugin,
    IServerAccess,
    IServerAuthenticator,
    IThreadedAuthenticator,
)
from pubsub.values.accounts import UserOptions

if TYPE_CHECKING:
    from pubsub.auth.slowwork import DeferToThread

__all__ = ["TlsMapAuthenticator", "TlsMapPlugin"]


@implementer(IThreadedAuthenticator, IServerAuthenticator)
class TlsMapAuthenticator:
    """Authenticates users with names by their certificates.

    :param options: :class:`pubsub.config.options.Options`.
    """

    _log = Logger()

    def __init__(self, options: Options) -> None:
        self._users = UsersAuthenticator(options)
        self._kinds = mapped_kinds(options)
        self._ignored: RateLimitedLog | None = None

    @property
    def required(self) -> bool:
        """Whether there are users with a name."""
        return self._users.required

    def use_threads(self, defer_to_thread: DeferToThread) -> None:
        """Set the function that checks hashes in threads."""
        self._users.use_threads(defer_to_thread)

    def use_server(self, server: IServerAccess) -> None:
        """Use the users of the server."""
        self._users.use_server(server)
        self._ignored = RateLimitedLog(server.clock.seconds, "ignored users")

    def stop(self) -> None:
        """Do nothing: there is nothing to stop."""

    def authenticate(self, attempt: ConnectionAttempt) -> Outcome:
        """Return the user that the certificate names; ``None`` if there are no users at all,
        or its port does not map certificates.

        :raises pubsub.errors.AuthenticationFailed: the certificate is missing or names no
            user that may connect in this way, or the password in CONNECT is wrong.
        """
        if not self._users.required or attempt.kind not in self._kinds:
            return None
        if not attempt.tls_certificate:
            raise AuthenticationFailed("a certificate is required")
        user = self._find(attempt)
        shown = attempt.connect.get("user", "")
        if shown and (self._ignored is None or self._ignored.admits(attempt.peer)):
            self._log.warn(
                "{peer} - Ignored user {user!r} in CONNECT: the certificate determines the user",
                peer=attempt.peer,
                user=shown,
            )
        return self._users.check(user, attempt)

    def _find(self, attempt: ConnectionAttempt) -> UserOptions:
        # imported here, so that listing the plugins does not load it
        from pubsub.auth.certnames import read_names

        names = read_names(attempt.tls_certificate)
        for name in names.alternative():
            user = self._named(name, attempt)
            if user is not None:
                return user
        user = self._by_dn(names.dn, attempt) if names.dn is not None else None
        if user is not None:
            return user
        for name in names.written():
            user = self._named(name, attempt)
            if user is not None:
                return user
        raise AuthenticationFailed(f"the certificate of {names.subject!r} matches no user")

    def _named(self, name: str, attempt: ConnectionAttempt) -> UserOptions | None:
        user = self._users.list.users.by_name(name)
        return user if user is not None and _may_connect(user, attempt) else None

    def _by_dn(self, dn: DN, attempt: ConnectionAttempt) -> UserOptions | None:
        reordered = None
        for user in self._users.list.users:
            if user.nkey or not _may_connect(user, attempt):
                continue
            written = parse_dn(user.user)
            if written is None:
                continue
            if written == dn:
                return user
            if reordered is None and written.has_parts_of(dn):
                reordered = user
        return reordered


def _may_connect(user: UserOptions, attempt: ConnectionAttempt) -> bool:
    return not user.connection_types or attempt.connection_type in user.connection_types


@implementer(IAuthenticatorPlugin)
class TlsMapPlugin:
    """Used if ``tls`` or ``leafnodes { tls }`` has ``verify_and_map``."""

    name = "tlsmap"
    order = 25

    def create(self, options: Options) -> TlsMapAuthenticator:
        """Create the authenticator for certificates.

        :raises pubsub.errors.NotConfigured: users are not taken from certificates.
        :raises pubsub.errors.InvalidOption: a password hash is invalid.
        """
        if not mapped_kinds(options):
            raise NotConfigured("tls.verify_and_map is off")
        return TlsMapAuthenticator(options)
