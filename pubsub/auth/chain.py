"""Calls the authenticators for a client, in order and with a time limit.

The authenticators come from plugins (:mod:`pubsub.auth.discovery`): first those that
``authorization`` names, in that order, then those of this package that the configuration needs, in
nats-server's order. The first one that handles the client's kind of credentials decides. If an
authenticator raises an exception, the client is told to try again.

Before that, the signature of a proxy is checked. The client is refused if the signature is not from
a trusted key. With ``authorization { proxy_required: true }``, it is also refused if there is no
signature. (nats-server applies this option only to tokens and the single user, this server to all
clients.)

If an authenticator has a method ``use_rest``, it receives the function ``rest(attempt)``. This
returns the result of :meth:`AuthenticatorChain.authenticate` for the later authenticators, so that
the authenticator can use it.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from dataclasses import replace
from functools import partial
from typing import TYPE_CHECKING, Any

from twisted.internet.defer import CancelledError, Deferred
from twisted.internet.interfaces import IReactorTime
from twisted.logger import Logger
from twisted.python.failure import Failure
from zope.interface import implementer

from pubsub.auth.discovery import make_authenticators
from pubsub.auth.proxies import TrustedProxies, require_proxy
from pubsub.auth.slowwork import DeferToThread, SlowWork
from pubsub.auth.users import UserList, UsersAuthenticator
from pubsub.config.options import Options
from pubsub.credentials.allowed import AllowedAlgorithms
from pubsub.errors import (
    AuthenticationFailed,
    BackendUnavailable,
    ConfigError,
    LoginNotChecked,
    temporary,
)
from pubsub.interfaces import (
    ClientPolicy,
    ConnectionAttempt,
    IAuthenticator,
    IAuthenticatorPlugin,
    Identity,
    IServerAccess,
    IServerAuthenticator,
    IThreadedAuthenticator,
    IUsers,
)
from pubsub.plugins import access_for, show_failure
from pubsub.values.connection_type import ConnectionType

if TYPE_CHECKING:
    from pubsub.auth.oidc.keys import IssuerKeys

__all__ = ["AuthenticatorChain", "create_chain"]

#: Seconds between two log lines about failures of the same authenticator, since it may fail in the
#: same way for ten thousand reconnecting clients.
_LOG_INTERVAL = 1.0

#: the final answer of an authenticator
_Answer = Identity | None


@implementer(IAuthenticator)
class AuthenticatorChain:
    """Calls authenticators in order until one decides.

    :param authenticators: pairs of name (for the log) and authenticator, in order.
    :param clock: measures the time limit.
    :param limit: seconds for all authenticators together, after which the client is refused.
    :param proxies: the trusted proxies.
    :param proxy_required: refuse clients that did not connect through one of these.
    :param users: if given, the requirements of the authenticators change only together with these
        users.
    :param built_in: the names of this package's authenticators. They report an outage as such, so
        an exception closes even a connected client. That of a plugin is retried.
    :param with_defaults: adds the default permissions to an identity.
    :param server: shows the failures of plugins in ``/healthz``.
    """

    _log = Logger()

    def __init__(
        self,
        authenticators: Iterable[tuple[str, IAuthenticator]],
        clock: IReactorTime,
        limit: float,
        proxies: TrustedProxies | None = None,
        proxy_required: bool = False,
        users: IUsers | None = None,
        built_in: Iterable[str] = (),
        with_defaults: Callable[[Identity], Identity] = lambda identity: identity,
        server: IServerAccess | None = None,
    ) -> None:
        self._authenticators = tuple(authenticators)
        self._clock = clock
        self._limit = limit
        self._proxies = TrustedProxies(()) if proxies is None else proxies
        self._proxy_required = proxy_required
        self._users = users
        self._built_in = frozenset(built_in)
        self._with_defaults = with_defaults
        self._server = server
        self._policy_version = -1
        self._policy = ClientPolicy(True, False, None)
        self._last_logged: dict[str, float] = {}
        for place, (_, authenticator) in enumerate(self._authenticators):
            use_rest = getattr(authenticator, "use_rest", None)
            if use_rest is not None:
                use_rest(partial(self._call_from, place + 1))

    @property
    def required(self) -> bool:
        """Whether clients must begin with CONNECT. This depends on the current users of the
        server."""
        return self.policy().required

    @property
    def needs_nonce(self) -> bool:
        """Whether INFO must contain a nonce. This depends on the current users of the server."""
        return self.policy().needs_nonce

    def policy(self) -> ClientPolicy:
        """Return the current requirements of the authenticators for every client.

        If all authenticators are built in, the result is cached until the users change. The
        requirements of others may change at any time.
        """
        users = self._users
        if users is None:
            return self._current_policy()
        if self._policy_version != users.version:
            self._policy, self._policy_version = self._current_policy(), users.version
        return self._policy

    def _current_policy(self) -> ClientPolicy:
        authenticators = [authenticator for _, authenticator in self._authenticators]
        # Without authenticators every client is refused, so INFO requires credentials.
        required = (
            self._proxy_required
            or not authenticators
            or any(each.required for each in authenticators)
        )
        nonce = bool(self._proxies) or any(
            getattr(each, "needs_nonce", False) for each in authenticators
        )
        busy = [each for each in authenticators if not getattr(each, "idle", False)]
        common: Identity | None = getattr(busy[0], "common_identity", None) if busy else None
        if self._proxies or self._proxy_required:
            common = None
        return ClientPolicy(required, nonce, common and self._with_defaults(common))

    @property
    def names(self) -> Sequence[str]:
        """The names of the authenticators, in the order in which they are called."""
        return [name for name, _ in self._authenticators]

    @property
    def objects(self) -> Sequence[tuple[str, object]]:
        """The authenticators of plugins and applications, with their names."""
        return [each for each in self._authenticators if each[0] not in self._built_in]

    @property
    def auth_methods(self) -> Sequence[str]:
        """The Authentication Methods of MQTT 5 that plugins offer."""
        return [method for _, each in self._authenticators for method in _methods_of(each)]

    def identity_of(self, key: str) -> Identity | None:
        """Return the identity of the user with this name or public key, without checking
        credentials.

        ``None`` if the user is not in a list, or if other checks apply: see :meth:`admit`.
        """
        return None if self._proxy_required else self._listed("identity_of", key)

    def admit(self, key: str, attempt: ConnectionAttempt) -> Identity | None:
        """Return the identity of a user that may connect in this way, for ``no_auth_user``.

        All checks except that of credentials apply. ``None`` if the user is not in a list.

        :raises pubsub.errors.AuthenticationFailed: the user may not use this type of connection, or
            needs a trusted proxy.
        """
        attempt = self._checked_way(attempt)
        identity = self._listed("admit", key, attempt)
        return _by_proxy(identity, attempt.proxy_key)

    def _listed(self, method: str, *arguments: Any) -> Identity | None:
        for _, authenticator in self._authenticators:
            lookup = getattr(authenticator, method, None)
            identity: Identity | None = lookup(*arguments) if lookup is not None else None
            if identity is not None:
                return identity
        return None

    def _checked_way(self, attempt: ConnectionAttempt) -> ConnectionAttempt:
        attempt = self._proxies.checked(attempt)
        if self._proxy_required:
            require_proxy(attempt)
        return attempt

    def stop(self) -> None:
        """Stop the authenticators, which are not called again."""
        for name, authenticator in self._authenticators:
            if IServerAuthenticator.providedBy(authenticator):
                try:
                    authenticator.stop()
                except Exception:  # noqa: BLE001 - third-party code must not keep the others running
                    self._log.failure("Authenticator {name} failed to stop", name=name)

    def authenticate(self, attempt: ConnectionAttempt) -> _Answer | Deferred[_Answer]:
        """Return the answer of the first authenticator that handles these credentials; ``None`` if
        none does.

        :raises pubsub.errors.AuthenticationFailed: it refused the client, failed or took too long;
            or the proxy is not trusted, or a required proxy is missing.
        """
        attempt = self._checked_way(attempt)
        outcome = self._call_from(0, attempt)
        if isinstance(outcome, Deferred) and attempt.proxy_key:
            return outcome.addCallback(_by_proxy, attempt.proxy_key)
        return outcome if isinstance(outcome, Deferred) else _by_proxy(outcome, attempt.proxy_key)

    def _call_from(self, first: int, attempt: ConnectionAttempt) -> _Answer | Deferred[_Answer]:
        return self._call(attempt, first, self._clock.seconds() + self._limit)

    def _call(
        self, attempt: ConnectionAttempt, first: int, until: float
    ) -> _Answer | Deferred[_Answer]:
        for place in range(first, len(self._authenticators)):
            name, authenticator = self._authenticators[place]
            if attempt.exchange and attempt.exchange.method not in _methods_of(authenticator):
                continue
            try:
                outcome = authenticator.authenticate(attempt)
            except AuthenticationFailed:
                raise
            except Exception:  # noqa: BLE001 - third-party code: whatever it raises is a refusal
                raise self._failed(name, Failure(), attempt.connected) from None
            if isinstance(outcome, Deferred):
                return self._wait(outcome, attempt, place, until)
            if outcome is not None:
                return self._checked(name, outcome)
        return None

    def _wait(
        self, outcome: Deferred[_Answer], attempt: ConnectionAttempt, place: int, until: float
    ) -> Deferred[_Answer]:
        """Return the answer of the authenticator at ``place``, or of the later ones."""
        name, authenticator = self._authenticators[place]
        left = max(0.0, until - self._clock.seconds())
        timer = self._clock.callLater(left, outcome.cancel)

        def stop_timer(result: Any) -> Any:
            if timer.active():
                timer.cancel()
            return result

        def answered(answer: _Answer) -> _Answer | Deferred[_Answer]:
            if answer is None:
                return self._call(attempt, place + 1, until)
            return self._checked(name, answer)

        def refused(failure: Failure) -> Failure:
            if failure.check(AuthenticationFailed) is not None:
                return failure
            if failure.check(CancelledError) is None:
                return Failure(self._failed(name, failure, attempt.connected))
            if self._clock.seconds() < until:
                return failure  # the client has disconnected
            reason = f"{name} did not answer within {self._limit:g} seconds"
            self._show(name, reason)
            fault = None if getattr(authenticator, "silence_refuses", False) else LoginNotChecked()
            return Failure(temporary(AuthenticationFailed(reason, fault)))

        outcome.addBoth(stop_timer)
        return outcome.addCallbacks(answered, refused)

    def _checked(self, name: str, answer: object) -> Identity:
        """Return ``answer`` if its type is valid: ``True`` is a plausible mistake, and must not
        accept a client."""
        if isinstance(answer, Identity):
            return self._with_defaults(answer)
        raise self._failed(
            name, Failure(TypeError(f"it returned {type(answer).__name__}, not an Identity"))
        )

    def _show(self, name: str, text: str) -> None:
        if name not in self._built_in:
            show_failure(self._server, f"authenticator {text}")

    def _failed(self, name: str, failure: Failure, connected: bool = False) -> AuthenticationFailed:
        """Log a failure, and return the error for the client."""
        error = f"{getattr(failure.type, '__name__', failure.type)}: {failure.getErrorMessage()}"
        now, is_final = self._clock.seconds(), connected and name in self._built_in
        self._show(name, f"{name} has failed")
        if now - self._last_logged.get(name, -_LOG_INTERVAL) >= _LOG_INTERVAL:
            self._last_logged[name] = now
            where = ""
            if failure.frames:
                function, file, line = failure.frames[-1][:3]
                where = f" ({file}:{line} in {function})"
            self._log.error(
                "Authenticator {name} failed and {effect} a client: {error}{where}",
                name=name,
                effect="could not check" if connected and not is_final else "refused",
                error=error,
                where=where,
            )
        fault = None if name in self._built_in else LoginNotChecked()
        refusal = AuthenticationFailed(f"{name} failed: {error}", fault)
        return refusal if is_final else temporary(refusal)


def _methods_of(authenticator: IAuthenticator) -> Sequence[str]:
    return getattr(authenticator, "auth_methods", ())


def _by_proxy(answer: _Answer, key: str) -> _Answer:
    return replace(answer, proxy_key=key) if answer is not None and key else answer


def create_chain(
    options: Options,
    clock: IReactorTime,
    defer_to_thread: DeferToThread,
    plugins: Iterable[IAuthenticatorPlugin] | None = None,
    server: IServerAccess | None = None,
    mapped: Callable[[], frozenset[ConnectionType]] = frozenset,
    issuer_keys: dict[tuple[object, ...], IssuerKeys] | None = None,
) -> AuthenticatorChain:
    """Create and start the authenticators that ``options`` require.

    :param options: :class:`pubsub.config.options.Options`.
    :param defer_to_thread: the built-in authenticators share a
        :class:`pubsub.auth.slowwork.SlowWork` that uses it. Others get it only without ``server``.
    :param plugins: replace the installed ones.
    :param server: passed to those that provide :class:`pubsub.interfaces.IServerAuthenticator`.
    :param mapped: returns the types of connections with ``verify_and_map`` on any port.
    :param issuer_keys: the keys of OIDC issuers, which all chains of a server share.
    :raises pubsub.errors.BackendUnavailable: a named plugin is not installed, or fails.
    :raises pubsub.errors.ConfigError: an authenticator cannot use its options.
    """
    made = make_authenticators(options, plugins)
    slow_work = SlowWork(defer_to_thread, clock.seconds)
    listed = UserList(options)
    if server is not None:
        listed.use_server(server)
    chain = AuthenticatorChain(
        [(name, authenticator) for name, authenticator, _ in made],
        clock,
        options.authorization.timeout,
        TrustedProxies(options.trusted_proxies, AllowedAlgorithms(options.allowed_algorithms)),
        options.authorization.proxy_required,
        server.users if server is not None and all(built_in for *_, built_in in made) else None,
        [each.name for each in made if each.built_in],
        listed.with_defaults,
        server,
    )
    try:
        for name, authenticator, built_in in made:
            if isinstance(authenticator, UsersAuthenticator):
                authenticator.mapped_types = mapped
            if built_in and issuer_keys is not None and hasattr(authenticator, "share_keys"):
                authenticator.share_keys(issuer_keys)
            access = server if built_in or server is None else access_for(server, name)
            if IThreadedAuthenticator.providedBy(authenticator):
                threads = getattr(access, "defer_to_thread", defer_to_thread)
                authenticator.use_threads(slow_work if built_in else threads)
            if access is not None and IServerAuthenticator.providedBy(authenticator):
                _give_server(name, authenticator, access)
    except BackendUnavailable, ConfigError:
        chain.stop()
        raise
    return chain


def _give_server(name: str, authenticator: IServerAuthenticator, server: IServerAccess) -> None:
    try:
        authenticator.use_server(server)
    except BackendUnavailable, ConfigError:
        raise
    except Exception as error:
        raise BackendUnavailable(
            f"authenticator {name!r} cannot work with this server: {type(error).__name__}: {error}"
        ) from error
