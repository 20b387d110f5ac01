"""Logins against an LDAP directory, whose groups decide accounts and permissions."""

import math
import ssl
from collections.abc import Iterable
from dataclasses import dataclass, field, replace
from datetime import timedelta
from typing import Any

import ldap3
from ldap3.utils.conv import escape_filter_chars
from prometheus_client import Counter
from twisted.internet.defer import Deferred, ensureDeferred
from twisted.internet.task import LoopingCall
from twisted.logger import Logger
from zope.interface import implementer

from pubsub import interfaces as api
from pubsub.errors import AuthenticationFailed, UserAuthenticationRevoked

# It fails no probe of a supervisor: a restart would only close the sessions that still work.
UNREACHABLE = api.HealthCondition(
    "ldap_unreachable",
    (api.HealthCheck.ALERT,),
    "The directory cannot be searched, so its users cannot log in.",
    "Restore the directory, or correct url, ca_file or bind_password and reload.",
)


@dataclass(frozen=True)
class Group:
    """The members of the group ``dn`` join ``account``."""

    dn: str
    account: str
    permissions: api.Permissions | None = None


@dataclass(frozen=True)
class Settings:
    """The block ``options``; the README describes it."""

    url: str
    bind_dn: str
    bind_password: str = field(repr=False)
    people: str
    groups: list[Group]
    name_attribute: str = "uid"
    ca_file: str | None = None
    timeout: timedelta = timedelta(seconds=1)
    recheck: timedelta = timedelta(seconds=10)


@implementer(api.IServerAuthenticator, api.IReportingPart, api.IMetricsSource)
class LdapAuthenticator:
    """Checks passwords, and ends the sessions of users who have left their group."""

    required, is_busy = True, False

    def __init__(self, settings: Settings) -> None:
        self._settings, self._problems = settings, list[api.HealthProblem]()
        self._logins = Counter("ldap_logins", "Logins by their result.", ["result"], registry=None)
        self._timer = LoopingCall(lambda: ensureDeferred(self._recheck()))

    def use_server(self, server: api.IServerAccess) -> None:
        self._server, self._timer.clock = server, server.clock
        self._timer.start(max(self._settings.recheck.total_seconds(), 0.1), now=False)

    def stop(self) -> None:
        if self._timer.running:
            self._timer.stop()

    def problems(self) -> list[api.HealthProblem]:
        return self._problems

    def collect(self) -> Iterable[Any]:
        return self._logins.collect()

    def authenticate(self, attempt: api.ConnectionAttempt) -> Deferred[api.Identity | None] | None:
        user, password = attempt.connect.get("user"), attempt.connect.get("pass")
        # LDAP accepts an empty password as an anonymous login. The users of the configuration do
        # not depend on the directory.
        if not user or not password or self._server.users.by_name(user):
            return None
        return self._server.defer_to_thread(self._log_in, user, password)

    async def _recheck(self) -> None:
        issuer = f" {self._settings.people}"
        sessions = [s for s in self._server.sessions() if s.identity.login_issuer.endswith(issuer)]
        try:
            now = await self._server.defer_to_thread(
                self._read, {s.identity.user for s in sessions}
            )
        except Exception as error:  # noqa: BLE001  in an outage, the sessions stay
            if not self._problems:
                Logger().error("The LDAP directory cannot be searched: {error}", error=error)
            self._problems = [UNREACHABLE.problem(f"{self._settings.url}: {error}")]
            return
        self._problems = []
        for session in sessions:
            if (found := now[session.identity.user]) is None or found.tags != session.identity.tags:
                session.fault(UserAuthenticationRevoked())

    # These methods block, and run in the plugin's threads. The server takes any exception but
    # AuthenticationFailed for an outage, and tells the client to try again.

    def _log_in(self, user: str, password: str) -> api.Identity | None:
        result = "unchecked"
        try:
            with self._connect() as directory:
                dn, identity = self._find(directory, user)
                if identity is not None and not directory.rebind(dn, password.encode()):
                    _check(directory, "invalidCredentials")
                    result = "refused"
                    raise AuthenticationFailed(f"wrong password for {dn}")
            result = "accepted" if identity else "unknown"
            return identity
        finally:
            self._logins.labels(result).inc()

    def _read(self, users: set[str]) -> dict[str, api.Identity | None]:
        with self._connect() as directory:
            return {user: self._find(directory, user)[1] for user in users}

    def _find(self, directory: Any, user: str) -> tuple[str, api.Identity | None]:
        base, key = self._settings.people, self._settings.name_attribute
        query = f"({key}={escape_filter_chars(user)})"
        directory.search(base, query, attributes=[key, "memberOf"])
        _check(directory, "success")
        entries = [each for each in directory.response if each["type"] == "searchResEntry"]
        for group in self._settings.groups if len(entries) == 1 else ():
            found = entries[0]["attributes"]
            if group.dn.lower() in map(str.lower, found["memberOf"]):
                # the directory's spelling, since it also finds "ANN"
                known = api.Identity(min(found[key]), group.account, group.permissions)
                return entries[0]["dn"], replace(known, tags=(group.dn,), login_issuer=base)
        return "", None

    def _connect(self) -> Any:
        """Return a connection; ``with`` opens it, and raises if the login fails."""
        settings, seconds = self._settings, math.ceil(self._settings.timeout.total_seconds())
        tls = ldap3.Tls(validate=ssl.CERT_REQUIRED, ca_certs_file=settings.ca_file)
        server = ldap3.Server(settings.url, tls=tls, get_info=ldap3.NONE, connect_timeout=seconds)
        login = settings.bind_dn, settings.bind_password.encode()
        return ldap3.Connection(server, *login, receive_timeout=seconds, auto_referrals=False)


def _check(directory: Any, expected: str) -> None:
    if directory.result["description"] != expected:
        raise ConnectionError(f"the directory answers {directory.result['description']}")


@implementer(api.IAuthenticatorPlugin)
class LdapPlugin:
    """The entry point."""

    name, order, options_type = "ldap", 50, Settings

    def create(self, options: Settings) -> LdapAuthenticator:
        return LdapAuthenticator(options)
