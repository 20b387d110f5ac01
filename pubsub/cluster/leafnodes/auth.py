"""Authenticates leaf nodes with the users of ``leafnodes``.

If ``authorization`` in ``leafnodes`` has users, only these are accepted. Otherwise the server's
authenticators decide, and a leaf node without credentials becomes the ``no_auth_user``
(nats-server: isLeafNodeAuthorized). Users of ``leafnodes`` can require a trusted proxy. With
``verify_and_map`` the certificate determines the user, but CONNECT must still contain its password.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import TYPE_CHECKING

from twisted.internet.defer import Deferred
from zope.interface import implementer

from pubsub.auth.nonces import check_key
from pubsub.auth.proxies import TrustedProxies, require_proxy
from pubsub.auth.slowwork import DeferToThread, SlowWork, host_of
from pubsub.config.options import LeafUserOptions
from pubsub.credentials.allowed import AllowedAlgorithms
from pubsub.errors import AuthenticationFailed
from pubsub.interfaces import ConnectionAttempt, IAuthenticator, Identity

if TYPE_CHECKING:
    from pubsub.config.options import LeafNodeOptions

__all__ = ["LeafUsers", "make_leaf_users"]


def make_leaf_users(
    options: LeafNodeOptions,
    defer_to_thread: DeferToThread,
    seconds: Callable[[], float],
    proxies: Iterable[str] = (),
    algorithms: Iterable[str] = (),
) -> LeafUsers | None:
    """Return the listener's own users, ``None`` if it has none.

    :param proxies: the public keys of trusted proxies.
    :param algorithms: ``allowed_algorithms``.
    :raises pubsub.errors.InvalidOption: a password is a hash that cannot be used.
    """
    if not (options.user or options.nkey or options.users):
        return None
    allowed = AllowedAlgorithms(algorithms)
    return LeafUsers(
        options, SlowWork(defer_to_thread, seconds), TrustedProxies(proxies, allowed), allowed
    )


@implementer(IAuthenticator)
class LeafUsers:
    """Authenticates with the users of ``leafnodes { authorization }``."""

    required = True

    def __init__(
        self,
        options: LeafNodeOptions,
        slow_work: SlowWork,
        proxies: TrustedProxies,
        allowed: AllowedAlgorithms,
    ) -> None:
        option = "leafnodes.authorization.password"
        self._slow_work = slow_work
        self._proxies = proxies
        self._allowed = allowed
        self._proxy_required = options.proxy_required
        self._nkey = "" if options.user else options.nkey
        self._account = options.account
        listed: tuple[LeafUserOptions, ...] = ()
        if options.user:
            listed = (LeafUserOptions(options.user, options.password, options.account),)
        elif not options.nkey:
            listed = options.users
        # as in nats-server, certificates are mapped only to users of a list
        tls = options.tls
        self._mapped = bool(options.users) and tls is not None and tls.verify_and_map
        # imported here, so that a server without leaf nodes does not load it
        from pubsub.auth.passwords import Secret

        self._users = {user.user: (Secret(user.password, option), user) for user in listed}
        #: a user whose password is checked for unknown names, so that both cases take equally long
        self._decoy = next(iter(self._users.values()), None)

    def authenticate(
        self, attempt: ConnectionAttempt
    ) -> Identity | Deferred[Identity | None] | None:
        """Authenticate a leaf node.

        :raises AuthenticationFailed: the user is unknown, or needs a trusted proxy.
        """
        attempt = self._proxies.checked(attempt)
        connect = attempt.connect
        if self._nkey:
            if self._proxy_required:
                require_proxy(attempt)
            if connect.get("nkey", "") != self._nkey:
                raise AuthenticationFailed("the nkey is wrong or missing")
            check_key(self._nkey, attempt, self._allowed)
            return Identity(self._nkey, self._account, nkey=self._nkey, proxy_key=attempt.proxy_key)
        name = self._named_by(attempt) if self._mapped else connect.get("user", "")
        known = self._users.get(name)
        found = known or self._decoy
        assert found is not None
        secret, user = found
        if known is not None and (self._proxy_required or user.proxy_required):
            require_proxy(attempt)
        password = connect.get("pass", "")

        def decide(right: bool) -> Identity:
            if not right or known is None:
                raise AuthenticationFailed("unknown user or wrong password")
            return Identity(name, user.account, proxy_key=attempt.proxy_key)

        if not secret.slow:
            return decide(secret.matches(password))
        run = self._slow_work.of(host_of(attempt))
        return secret.matches_later(password, run, attempt.connected).addCallback(decide)

    def _named_by(self, attempt: ConnectionAttempt) -> str:
        """Return the user that the certificate names.

        :raises AuthenticationFailed: there is no such user or no certificate.
        """
        if not attempt.tls_certificate:
            raise AuthenticationFailed("a certificate is required")
        # imported here, because certificates are parsed only with verify_and_map
        from pubsub.auth.certnames import read_names

        names = read_names(attempt.tls_certificate)
        for name in (*names.alternative(), *names.written()):
            if name in self._users:
                return name
        raise AuthenticationFailed(f"the certificate of {names.subject!r} matches no user")
