"""Decides which logins a reload concerns, so that the others are not authenticated again.

A second authentication is not harmless. It can overload the service behind a callout or a plugin,
and the credentials of a connection, such as a token for one login, may be of no use any more.

Changes of accounts need none: :mod:`pubsub.accounts.connections` applies their limits, revocations
and signing keys, and closes the connections of a removed account.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import TYPE_CHECKING

from pubsub.accounts.users import user_key
from pubsub.auth.mapped_ports import mapped_kinds, mapped_types
from pubsub.auth.users import has_credentials
from pubsub.errors import AuthenticationFailed, CredentialsError
from pubsub.values.identity import ANONYMOUS, GLOBAL_ACCOUNT

if TYPE_CHECKING:
    from pubsub.client.interfaces import LoggedInConnection
    from pubsub.config.options import Options

__all__ = ["LoginChanges", "differing", "is_named_by_certificate"]


class LoginChanges:
    """The differences between two configurations that can change the result of a login.

    :param has_account: returns whether the server still has an account.
    """

    def __init__(self, old: Options, new: Options, has_account: Callable[[str], bool]) -> None:
        self._old, self._new, self._has_account = old, new, has_account
        self._methods = _methods(old) != _methods(new)
        self._users = differing(_users(old), _users(new))
        if old.no_auth_user != new.no_auth_user:
            self._users |= {old.no_auth_user, new.no_auth_user} - {""}
        self._are_users_mapped = bool(self._users and mapped_types(new))
        self._token = old.authorization.token != new.authorization.token
        self._issuers = differing(_issuers(old), _issuers(new))
        self._defaults = _global_defaults(old) != _global_defaults(new)
        self._operator = _operator(old) != _operator(new)
        self._preloaded = differing(old.resolver_preload, new.resolver_preload)

    def name(self, connection: LoggedInConnection) -> bool:
        """Whether the user or the token of a connection was added, changed or removed."""
        connect = connection.connect
        if self._token and connect.auth_token:
            return True
        if not self._users:
            return False
        if not self._users.isdisjoint((connection.identity.user, connect.user, connect.nkey)):
            return True
        if self._new.no_auth_user in self._users and not has_credentials(connect.fields()):
            return True
        # A new user may match a certificate better than the present one.
        return self._are_users_mapped and is_named_by_certificate(connection, self._users)

    def replace_secret(self, connection: LoggedInConnection) -> bool:
        """Whether a connection has logged in with the token or the single user, and that has
        changed."""
        user = connection.identity.user
        if not user:
            return self._token and bool(connection.connect.auth_token)
        return user == self._old.authorization.user and user in self._users

    def concern(self, connection: LoggedInConnection) -> bool:
        """Whether anything else that has decided the login of a connection has changed."""
        identity, connect = connection.identity, connection.connect
        if self._methods or self.concern_keys(connection):
            return True
        if identity.login_kind == "oidc":
            return identity.login_issuer in self._issuers
        has_defaults = identity.permissions in (None, self._old.authorization.default_permissions)
        if self._defaults and has_defaults and identity.account == GLOBAL_ACCOUNT:
            return True
        if identity is ANONYMOUS or not (identity.user or connect.auth_token):
            # Credentials may have become necessary, or unnecessary.
            return self._token or bool(self._users or self._issuers)
        return self._operator and self._has_new_issuer(connection)

    def concern_keys(self, connection: LoggedInConnection) -> bool:
        """Whether the rules for the signatures in a login have changed."""
        old, new, connect = self._old, self._new, connection.connect
        is_unchecked = bool(connect.proxy_sig and not connection.identity.proxy_key)
        if is_unchecked and old.trusted_proxies != new.trusted_proxies:
            return True
        # The answer of a callout is signed, too.
        is_signed = connect.sig or connect.proxy_sig or connection.identity.issuer_key
        return bool(is_signed) and old.allowed_algorithms != new.allowed_algorithms

    def _has_new_issuer(self, connection: LoggedInConnection) -> bool:
        """Whether the account of the user JWT has changed. A callout may have chosen another."""
        old, new, identity = self._old, self._new, connection.identity
        account = _account_in(connection.connect.jwt) if not identity.jwt else identity.account
        sentinels = old.default_sentinel, new.default_sentinel
        if sentinels[0] != sentinels[1] and (
            not account or identity.jwt in filter(None, sentinels)
        ):
            return True
        account = account or _account_in(new.default_sentinel)
        pinned = new.resolver_pinned_accounts
        is_unpinned = bool(pinned) and pinned != old.resolver_pinned_accounts
        return bool(account) and (
            account in self._preloaded
            or (is_unpinned and account not in pinned)
            or not self._has_account(account)
        )


def differing(old: Mapping[str, object], new: Mapping[str, object]) -> set[str]:
    """Return the keys that were added, changed or removed."""
    return {key for key in old.keys() | new.keys() if old.get(key) != new.get(key)}


def is_named_by_certificate(connection: LoggedInConnection, users: set[str]) -> bool:
    """Whether ``verify_and_map`` could choose one of these users for a connection."""
    if not (certificate := connection.certificate()):
        return False
    # imported here, because certificates are parsed only with verify_and_map
    from pubsub.auth.certnames import read_names
    from pubsub.auth.dn import parse_dn

    try:
        names = read_names(certificate)
    except AuthenticationFailed:
        return False
    if not users.isdisjoint((*names.alternative(), *names.written())):
        return True
    written = filter(None, map(parse_dn, users))
    return names.dn is not None and any(each.has_parts_of(names.dn) for each in written)


def _methods(options: Options) -> tuple[object, ...]:
    """The options that take part in every login: a plugin is asked first, whatever is sent."""
    block = options.authorization
    plugins = block.plugin, block.options, block.plugins, block.auth_callout
    return plugins, block.proxy_required, mapped_kinds(options), mapped_types(options)


def _issuers(options: Options) -> dict[str, object]:
    return {each.issuer: each for each in options.authorization.oidc}


def _users(options: Options) -> dict[str, object]:
    block = options.authorization
    single = {block.user: block.password} if block.user else {}
    return {**single, **{user_key(user): user for user in options.users}}


def _global_defaults(options: Options) -> tuple[object, ...]:
    """These become part of the identities, unlike those of other accounts."""
    own = [each.default_permissions for each in options.accounts if each.name == GLOBAL_ACCOUNT]
    return options.authorization.default_permissions, any(own)


def _operator(options: Options) -> tuple[object, ...]:
    keys = options.operator, options.trusted_keys, options.default_sentinel
    return keys, options.resolver, options.resolver_preload, options.resolver_pinned_accounts


def _account_in(token: str) -> str:
    """Return the account of a user JWT, ``""`` if it is none."""
    # imported here, because only a server with operators reads JWTs
    from pubsub.credentials.jwt import read_user

    try:
        return read_user(token).account
    except CredentialsError:
        return ""
