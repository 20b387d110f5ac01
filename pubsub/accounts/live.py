"""Users and accounts that a program adds, changes and removes while the server runs.

A change updates or closes the clients as a reload would. It survives reloads: the users and
accounts of the program replace those in the configuration file with the same name.
Call these methods in the reactor's thread.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence

from pubsub.accounts.plugin_values import checked
from pubsub.accounts.registry import Accounts
from pubsub.accounts.users import Users, user_key
from pubsub.errors import ConfigError
from pubsub.interfaces import GLOBAL_ACCOUNT
from pubsub.values.accounts import AccountOptions, UserOptions

__all__ = ["LiveAccounts"]


class LiveAccounts:
    """Changes users and accounts of a running server.

    :param flush: sends pending output; called after each change.
    """

    def __init__(
        self, accounts: Accounts, users: Users, flush: Callable[[], None] = lambda: None
    ) -> None:
        self._accounts = accounts
        self._users = users
        self._flush = flush
        #: changes of the program, which replace the configuration; ``None``: removed
        self._own_users: dict[str, UserOptions | None] = {}
        self._own_accounts: dict[str, AccountOptions | None] = {}

    # users

    def users(self, account: str | None = None) -> Sequence[UserOptions]:
        """All users, or those of one account."""
        return [user for user in self._users if account in (None, user.account)]

    def find_user(self, name: str) -> UserOptions | None:
        """Return the user with this name or public key."""
        return self._users.find(name)

    def add_user(self, user: UserOptions) -> None:
        """Add a user, or replace the one with the same name or key.

        Connected clients get the new permissions. If the password or the account has changed,
        they are closed. As soon as the server has a user, all clients need credentials.

        :raises pubsub.errors.ConfigError: the account does not exist, or the user has neither
            a name nor a key.
        """
        user = checked(user, UserOptions)
        if self._accounts.find(user.account) is None:
            raise ConfigError(f'user "{user_key(user)}": account "{user.account}" does not exist')
        self._users.add(user)
        self._own_users[user_key(user)] = user
        self._flush()

    def drop_user(self, name: str) -> bool:
        """Remove the user with this name or public key, and close its clients.

        :returns: whether the user existed.
        """
        dropped = self._users.drop(name)
        if dropped:
            self._own_users[name] = None
            self._flush()
        return dropped

    # accounts

    def accounts(self) -> Sequence[AccountOptions]:
        """All accounts that the server knows."""
        found = (self._accounts.find(name) for name in self._accounts.names())
        return [account for account in found if account is not None]

    def find_account(self, name: str) -> AccountOptions | None:
        """Return the account with this name."""
        return self._accounts.find(name)

    def connections(self, name: str) -> int:
        """Return the number of clients of an account."""
        return self._accounts.connections(name)

    def set_account(self, account: AccountOptions) -> None:
        """Add an account, or change it.

        :raises pubsub.errors.ConfigError: its exports or imports are invalid; nothing was changed.
        """
        account = checked(account, AccountOptions)
        self._accounts.update(account)
        self._own_accounts[account.name] = account
        self._flush()

    def drop_account(self, name: str) -> bool:
        """Remove an account with its users, and close its clients.

        Other accounts keep their imports from it, which work again if the account is added again.

        :returns: whether the account existed.
        :raises pubsub.errors.ConfigError: it is the global account or the system account.
        """
        if name in (GLOBAL_ACCOUNT, self._accounts.system_account):
            raise ConfigError(f'account "{name}" cannot be removed')
        if self._accounts.find(name) is None:
            return False
        # Users are removed first, so that no client can authenticate as one of them in the
        # meantime.
        for user in self.users(name):
            self._users.drop(user_key(user))
            self._own_users[user_key(user)] = None
        self._accounts.remove(name, silently=True)
        self._own_accounts[name] = None
        self._flush()
        return True

    # reloads

    def with_users(self, configured: Iterable[UserOptions]) -> Sequence[UserOptions]:
        """Return the users of a configuration, with the changes of the program."""
        own = self._own_users
        kept = [
            user
            for user in configured
            if user_key(user) not in own and not self._was_dropped(user.account)
        ]
        return [*kept, *(user for user in own.values() if user is not None)]

    def with_accounts(self, configured: Iterable[AccountOptions]) -> Sequence[AccountOptions]:
        """Return the accounts of a configuration, with the changes of the program."""
        own = self._own_accounts
        kept = [account for account in configured if account.name not in own]
        return [*kept, *(account for account in own.values() if account is not None)]

    def _was_dropped(self, account: str) -> bool:
        return account in self._own_accounts and self._own_accounts[account] is None
