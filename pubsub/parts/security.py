"""Connects accounts, users and authenticators."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
from dataclasses import replace
from typing import TYPE_CHECKING, Any

from pubsub.accounts.live import LiveAccounts
from pubsub.accounts.registry import Accounts
from pubsub.accounts.users import Users
from pubsub.auth.chain import AuthenticatorChain, create_chain
from pubsub.auth.mapped_ports import mapped_types
from pubsub.health.conditions import ISSUER_UNAVAILABLE, HealthProblem
from pubsub.parts.access import ServerAccess
from pubsub.parts.part import ServerPart
from pubsub.values.accounts import AccountOptions
from pubsub.values.connection_type import ConnectionType
from pubsub.values.identity import GLOBAL_ACCOUNT

if TYPE_CHECKING:
    from twisted.internet.defer import Deferred

    from pubsub.auth.oidc.keys import IssuerKeys
    from pubsub.config.options import Options
    from pubsub.interfaces import ILink, IRouter, IServerIdentity
    from pubsub.part_interfaces import Reload

__all__ = ["Security", "accounts_of", "system_account_of"]


def accounts_of(options: Options) -> Iterator[AccountOptions]:
    """Return the accounts of a configuration, including the global one with the mappings of the top
    level."""
    mappings = options.mappings
    for account in options.accounts:
        if account.name == GLOBAL_ACCOUNT:
            account = replace(account, mappings=(*mappings, *account.mappings))
            mappings = ()
        yield account
    if mappings:
        yield AccountOptions(GLOBAL_ACCOUNT, mappings=mappings)


def system_account_of(options: Options) -> str:
    """Return the name of the system account, ``""`` for none."""
    return "" if options.no_system_account else options.system_account


class Security(ServerPart):
    """The accounts and users of one server.

    :param identity: the keys of the server.
    :param name: returns the name of the server.
    :param info: returns nats-server's ServerInfo, without number and time.
    :param client_of: returns the client of a link, ``None`` if there is none.
    :param linked: returns whether other servers may receive messages of the system account.
    :ivar access: the interface of the server for authenticators.
    :ivar live: the interface for programs to change accounts and users.
    :raises pubsub.errors.ConfigError: an account has an invalid import.
    """

    name = "security"

    def __init__(
        self,
        options: Options,
        reactor: Any,
        router: IRouter,
        identity: IServerIdentity,
        name: Callable[[], str],
        info: Callable[[], Mapping[str, Any]],
        client_of: Callable[[ILink], Any] = lambda link: None,
        linked: Callable[[], bool] = bool,
    ) -> None:
        self.system_account = system_account_of(options)
        self._reactor = reactor
        #: puts the objects of server parts in the place of their names
        self.with_parts: Callable[[Options], Options] = lambda options: options
        self._mapped = mapped_types(options)
        self._issuer_keys: dict[tuple[object, ...], IssuerKeys] = {}
        #: for each port of a plugin, whether it has ``verify_and_map``
        self.port_maps: dict[str, bool] = {}
        router.system_account = self.system_account
        self.accounts = Accounts(
            router,
            reactor,
            system_account=self.system_account,
            domain=_domain(options),
        )
        self.accounts.default_domains = {**options.default_js_domain}
        self.users = Users(options.users)
        self.access = ServerAccess(
            reactor,
            router,
            self.accounts,
            self.users,
            identity,
            self.system_account,
            name,
            info,
            linked,
        )
        self.accounts.internal_client = self.access.internal_client
        self.accounts.client_of = client_of
        self.accounts.global_jetstream = _has_only_global_account(options)
        self.accounts.replace_all(accounts_of(options))
        self.live = LiveAccounts(self.accounts, self.users, router.flush)

    def authenticators(self, options: Options) -> AuthenticatorChain:
        """Create the authenticators for ``options``; the caller stops them.

        :raises pubsub.errors.PubSubError: an authenticator cannot be created.
        """
        access = self.access
        return create_chain(
            self.with_parts(options),
            self._reactor,
            access.defer_to_thread,
            server=access,
            mapped=self._mapped_types,
            issuer_keys=self._issuer_keys,
        )

    def start(self) -> None:
        """Begin to fetch the keys of OIDC issuers. The server starts even if they are down."""
        self.tick()

    def tick(self) -> None:
        """Keep the keys of OIDC issuers current."""
        for keys in self._issuer_keys.values():
            keys.tick()

    def warnings(self) -> list[HealthProblem]:
        """The OIDC issuers whose keys cannot be fetched."""
        texts = [keys.problem for keys in self._issuer_keys.values()]
        return [ISSUER_UNAVAILABLE.problem(text) for text in texts if text]

    def _mapped_types(self) -> frozenset[ConnectionType]:
        if any(self.port_maps.values()):
            return self._mapped | {ConnectionType.STANDARD}
        return self._mapped

    def prepare(self, options: Options) -> None:
        """Check the accounts, including imports between them.

        :raises pubsub.errors.ConfigError: an export or import is invalid.
        """
        self.accounts.check(self.live.with_accounts(accounts_of(options)))

    def apply(self, reload: Reload, prepared: None) -> None:
        """Replace the accounts and users of the configuration; those from programs and JWTs are
        kept."""
        self._mapped = mapped_types(reload.new)
        self.accounts.use_domain(_domain(reload.new))
        self.accounts.global_jetstream = _has_only_global_account(reload.new)
        self.accounts.replace_all(self.live.with_accounts(accounts_of(reload.new)))
        self.users.replace_all(self.live.with_users(reload.new.users))

    def close(self) -> Deferred[None]:
        """Close the threads of plugins, the internal clients, and the timers of the accounts."""
        return self.access.end_threads().addCallback(self._close_clients)

    def _close_clients(self, _: object) -> None:
        self.access.close()
        self.accounts.close()


def _has_only_global_account(options: Options) -> bool:
    """Whether a configuration has no accounts for clients, so that ``$G`` gets JetStream."""
    if options.operator or options.trusted_keys:
        return False
    builtin = (GLOBAL_ACCOUNT, system_account_of(options))
    return all(account.name in builtin for account in options.accounts)


def _domain(options: Options) -> str:
    """Return the JetStream domain of the server, ``""`` without one. Its JetStream may be on
    another server of the cluster."""
    served = options.jetstream.enabled or options.cluster.port or options.gateway.port
    return options.jetstream.domain if served else ""
