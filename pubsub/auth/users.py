"""Authenticates the users of the lists by name and password.

They are in a table that a reload or a program changes while the server runs
(:class:`pubsub.accounts.users.Users`), and each login uses its current content. While it is empty,
this authenticator requires no credentials and accepts no client.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from dataclasses import replace
from typing import TYPE_CHECKING, Any
from weakref import WeakKeyDictionary

from twisted.internet.defer import Deferred
from twisted.logger import Logger
from zope.interface import implementer

from pubsub.accounts.users import Users
from pubsub.auth.mapped_ports import is_certificate_user, mapped_kinds, maps
from pubsub.auth.proxies import require_proxy
from pubsub.auth.slowwork import DeferToThread, SlowWork, host_of
from pubsub.config.options import Options
from pubsub.errors import AuthenticationFailed, InvalidOption, NotConfigured
from pubsub.interfaces import (
    GLOBAL_ACCOUNT,
    ConnectionAttempt,
    IAuthenticatorPlugin,
    Identity,
    IServerAccess,
    IServerAuthenticator,
    IThreadedAuthenticator,
    IUsers,
    Permissions,
)
from pubsub.values.accounts import AccountOptions, UserOptions
from pubsub.values.connection_type import ConnectionType
from pubsub.values.places import Path, concerning

if TYPE_CHECKING:
    from pubsub.auth.passwords import Secret

__all__ = ["UserList", "UsersAuthenticator", "UsersPlugin", "has_credentials"]

#: the answer of an authenticator
Outcome = Identity | Deferred[Identity | None] | None

#: CONNECT fields that contain credentials. A client that sends any of them does not become the
#: ``no_auth_user``. As in nats-server, JWTs do not count: they are used only in operator mode,
#: which has no such user.
_CREDENTIALS = ("user", "pass", "auth_token", "nkey")


def has_credentials(connect: Mapping[str, Any]) -> bool:
    """Whether a client sent credentials."""
    return any(connect.get(name) for name in _CREDENTIALS)


class UserList:
    """The common part of all authenticators that read the table.

    :param options: :class:`pubsub.config.options.Options`; their users are used until
        :meth:`use_server` sets the server's table.
    """

    def __init__(self, options: Options) -> None:
        self.users: IUsers = Users(options.users)
        self._global_permissions: Permissions | None = options.authorization.default_permissions
        self._configured = {account.name: account for account in options.accounts}
        self._server: IServerAccess | None = None
        #: the version of the table, and whether it had users with keys, and with names
        self._kinds = -1, False, False

    def use_server(self, server: IServerAccess) -> None:
        """Use the table of users and the accounts of the server."""
        self._server = server
        self.users = server.users
        self._kinds = -1, False, False

    @property
    def has_keys(self) -> bool:
        """Whether there are users with a key."""
        return self._current_kinds()[1]

    @property
    def has_names(self) -> bool:
        """Whether there are users with a name."""
        return self._current_kinds()[2]

    def _current_kinds(self) -> tuple[int, bool, bool]:
        users = self.users
        if self._kinds[0] != users.version:
            has_keys, has_names = any(u.nkey for u in users), any(not u.nkey for u in users)
            self._kinds = users.version, has_keys, has_names
        return self._kinds

    def identity(self, user: UserOptions) -> Identity:
        """Return the identity of a user, after its credentials were checked.

        It does not contain the default permissions of the account, which may change while the
        client is connected.
        """
        name, kind = (user.nkey, "nkey") if user.nkey else (user.user, "user")
        own = Identity(name, user.account, user.permissions, nkey=user.nkey, login_kind=kind)
        return self.with_defaults(own)

    def with_defaults(self, identity: Identity) -> Identity:
        """Add the default permissions of ``authorization`` to an identity that they apply to."""
        defaults = self._global_permissions
        if defaults and identity.permissions is None and identity.account == GLOBAL_ACCOUNT:
            account = self._account(GLOBAL_ACCOUNT)
            if account is None or account.default_permissions is None:
                return replace(identity, permissions=defaults)
        return identity

    def admitted(self, user: UserOptions | None, attempt: ConnectionAttempt) -> Identity | None:
        """Return the identity of a user without checking credentials, if it may connect in this
        way.

        :raises pubsub.errors.AuthenticationFailed: it may not.
        """
        if user is None:
            return None
        self.check_way(user, attempt)
        return self.identity(user)

    def check_way(self, user: UserOptions, attempt: ConnectionAttempt) -> None:
        """Check that the user may use this type of connection, and may connect without a proxy.

        :raises pubsub.errors.AuthenticationFailed: it may not.
        """
        allowed = user.connection_types
        if allowed and attempt.connection_type not in allowed:
            raise AuthenticationFailed(f"connection type {attempt.connection_type} is not allowed")
        if user.proxy_required:
            require_proxy(attempt)

    def _account(self, name: str) -> AccountOptions | None:
        if self._server is not None:
            account: AccountOptions | None = self._server.accounts.find(name)
            return account
        return self._configured.get(name)


class _Passwords:
    """The passwords of a changing table; each is parsed once."""

    _log = Logger()

    def __init__(self) -> None:
        self._secrets: dict[str, tuple[str, Secret | None]] = {}
        #: the passwords that are hashes
        self._slow: dict[str, Secret] = {}
        self._decoy: tuple[Secret, Secret] | None = None

    def load(self, users: Iterable[UserOptions]) -> None:
        """Parse all passwords.

        :raises pubsub.errors.InvalidOption: one is an invalid hash.
        """
        for user in users:
            if user.user:
                with concerning(*_list_of(user)):
                    self._keep(user, self._read(user))

    @classmethod
    def following(cls, users: IUsers) -> _Passwords:
        """Return the passwords of a table. They outlive the authenticators of one configuration, so
        that a reload does not forget which hashes were checked."""
        if (passwords := _FOLLOWING.get(users)) is None:
            passwords = _FOLLOWING[users] = cls()
            for user in users:
                if user.user:
                    passwords.of(user)
            users.listen(passwords._changed)
        return passwords

    def of(self, user: UserOptions) -> Secret | None:
        """Return the password of a user; ``None`` if it is an invalid hash."""
        known = self._secrets.get(user.user)
        if known is not None and known[0] == user.password:
            return known[1]
        try:
            secret: Secret | None = self._read(user)
        except InvalidOption as error:
            self._log.error("User {user} cannot log in: {error}", user=user.user, error=error)
            secret = None
        self._keep(user, secret)
        return secret

    def decoy(self) -> Secret | None:
        """Return a hash to check for unknown users, if any user has a hash."""
        slow = next(iter(self._slow.values()), None)
        if slow is None:
            return None
        if self._decoy is None or self._decoy[0] is not slow:
            self._decoy = slow, slow.decoy()
        return self._decoy[1]

    def _changed(self, key: str, user: UserOptions | None) -> None:
        if user is not None and user.user:
            self.of(user)
        elif user is None:
            self._secrets.pop(key, None)
            self._slow.pop(key, None)

    def _keep(self, user: UserOptions, secret: Secret | None) -> None:
        self._secrets[user.user] = user.password, secret
        if secret is not None and secret.slow:
            self._slow[user.user] = secret
        else:
            self._slow.pop(user.user, None)

    def _read(self, user: UserOptions) -> Secret:
        # imported here, because it is needed only if there are users
        from pubsub.auth.passwords import Secret

        return Secret(user.password, f"password of user {user.user!r}")


_FOLLOWING: WeakKeyDictionary[IUsers, _Passwords] = WeakKeyDictionary()


def _list_of(user: UserOptions) -> Path:
    """Return the path of the list that contains this user."""
    if user.account == GLOBAL_ACCOUNT:
        return ("authorization", "users")
    return ("accounts", user.account, "users")


@implementer(IThreadedAuthenticator, IServerAuthenticator)
class UsersAuthenticator:
    """Authenticates the users with names.

    A refusal takes the same time for a wrong password, a user without a password and an unknown
    user: if any password in the table is a hash, each refusal includes checking one.

    :param options: :class:`pubsub.config.options.Options`.
    :raises pubsub.errors.InvalidOption: a password is an invalid hash.
    """

    def __init__(self, options: Options) -> None:
        self.list = UserList(options)
        self._passwords = _Passwords()
        self._passwords.load(self.list.users)
        self._slow_work: SlowWork | None = None
        # With auth callout, most users are not in the list, and the service decides about them. In
        # that case, the service is responsible for not revealing which users exist.
        self._hide_names = options.authorization.auth_callout is None
        self._no_auth_user = options.no_auth_user
        self._mapped_kinds = mapped_kinds(options)
        #: returns the types of connections with ``verify_and_map`` on any port of the server
        self.mapped_types: Callable[[], frozenset[ConnectionType]] = frozenset

    @property
    def required(self) -> bool:
        """Whether there are users with a name."""
        return self.list.has_names

    @property
    def idle(self) -> bool:
        """Whether there are no users with a name (see ``IAuthenticator``)."""
        return not self.list.has_names

    def use_threads(self, defer_to_thread: DeferToThread) -> None:
        """Set the function that checks hashes in threads."""
        self._slow_work = SlowWork.on(defer_to_thread)

    def use_server(self, server: IServerAccess) -> None:
        """Use the users of the server."""
        self.list.use_server(server)
        self._passwords = _Passwords.following(self.list.users)

    def stop(self) -> None:
        """Do nothing: there is nothing to stop."""

    def identity_of(self, key: str) -> Identity | None:
        """Return the identity of the user with this name, without checking credentials."""
        user = self.list.users.by_name(key)
        return None if user is None else self.list.identity(user)

    def admit(self, key: str, attempt: ConnectionAttempt) -> Identity | None:
        """Do the same as :meth:`identity_of`, if the user may connect in this way.

        :raises pubsub.errors.AuthenticationFailed: it may not.
        """
        if attempt.kind in self._mapped_kinds:
            return None
        return self.list.admitted(self.list.users.by_name(key), attempt)

    def authenticate(self, attempt: ConnectionAttempt) -> Outcome:
        """Return the user named in CONNECT; ``None`` if it names none, or there are no users.

        :raises pubsub.errors.AuthenticationFailed: the user is unknown, the password is wrong, or
            the user may not connect in this way.
        """
        name = attempt.connect.get("user", "")
        if not name or not self.list.has_names or attempt.kind in self._mapped_kinds:
            return None
        user = self.list.users.by_name(name)
        if user and name != self._no_auth_user and is_certificate_user(user, self.mapped_types()):
            # as for an unknown user, so that the refusal does not reveal the name
            user = None
        return self.check(user, attempt)

    def check(self, user: UserOptions | None, attempt: ConnectionAttempt) -> Outcome:
        """Return the identity of ``user`` if CONNECT contains its password; ``None`` is an unknown
        user.

        :raises pubsub.errors.AuthenticationFailed: as for :meth:`authenticate`.
        """
        shown = attempt.connect.get("pass", "")
        secret = None if user is None else self._passwords.of(user)
        if user is None or secret is None:
            return self._refuse(attempt, shown)
        if secret.slow:
            return self._later(secret, attempt, shown).addCallback(self._decide, user, attempt)
        if not secret.matches(shown):
            return self._refuse(attempt, shown)
        return self._decide(True, user, attempt)

    def _refuse(self, attempt: ConnectionAttempt, shown: str) -> Deferred[Identity | None]:
        decoy = self._passwords.decoy() if self._hide_names else None
        if decoy is None:
            raise _wrong()
        return self._later(decoy, attempt, shown).addCallback(_never)

    def _later(self, secret: Secret, attempt: ConnectionAttempt, shown: str) -> Deferred[Any]:
        if self._slow_work is None:
            raise AuthenticationFailed("bcrypt and argon2 passwords need threads")
        return secret.matches_later(shown, self._slow_work.of(host_of(attempt)), attempt.connected)

    def _decide(self, right: bool, user: UserOptions, attempt: ConnectionAttempt) -> Identity:
        # the user may have been changed or removed while its password was checked
        now = self.list.users.by_name(user.user)
        if not right or now is None or now.password != user.password:
            raise _wrong()
        self.list.check_way(now, attempt)
        return self.list.identity(now)


def _wrong() -> AuthenticationFailed:
    return AuthenticationFailed("unknown user or wrong password")


def _never(right: bool) -> None:
    raise _wrong()


@implementer(IAuthenticatorPlugin)
class UsersPlugin:
    """Always used, since a program may add users to a server that started without any. The
    exception is ``verify_and_map``, where certificates determine the users, unless leaf nodes
    may need it.
    """

    name = "users"
    order = 30

    def create(self, options: Options) -> UsersAuthenticator:
        """Create the authenticator for users with names.

        :raises pubsub.errors.NotConfigured: certificates determine the users.
        :raises pubsub.errors.InvalidOption: a password is an invalid hash.
        """
        if maps(options.tls) and not options.leafnodes.port:
            raise NotConfigured("tls.verify_and_map is on")
        return UsersAuthenticator(options)
