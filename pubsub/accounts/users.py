"""The users of the lists: ``authorization { users }``, those of each account, and those that a
program adds.

The authenticators for lists read this table when a client connects. A reload replaces its content,
and the live API (:mod:`pubsub.accounts.live`) adds and removes single users. Listeners are notified
of each changed user, and update its connected clients.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator

from zope.interface import implementer

from pubsub.errors import ConfigError
from pubsub.interfaces import Identity, IUsers
from pubsub.values.accounts import UserOptions

__all__ = ["UserListener", "Users", "user_key"]

#: ``listener(key, user)`` is called when the user with that name or public key is added, changed or
#: removed (``None``)
UserListener = Callable[[str, UserOptions | None], None]


def user_key(user: UserOptions) -> str:
    """Return the key of a user: its public key if it has one, otherwise its name."""
    return user.nkey or user.user


@implementer(IUsers)
class Users:
    """Users by name and by public key. Each key identifies one user.

    :param users: the first users, in the order in which they are tried.
    :raises pubsub.errors.ConfigError: two users have the same name or key, or one has neither.
    """

    def __init__(self, users: Iterable[UserOptions] = ()) -> None:
        self._names: dict[str, UserOptions] = {}
        self._nkeys: dict[str, UserOptions] = {}
        self._listeners: list[UserListener] = []
        #: incremented after each change, and again when all listeners were notified
        self.version = 0
        self.replace_all(users)

    def __iter__(self) -> Iterator[UserOptions]:
        """Yield the users with names, then those with keys, each in the order of their addition."""
        yield from self._names.values()
        yield from self._nkeys.values()

    def __len__(self) -> int:
        return len(self._names) + len(self._nkeys)

    def by_name(self, name: str) -> UserOptions | None:
        """Return the user with this name."""
        return self._names.get(name)

    def by_nkey(self, nkey: str) -> UserOptions | None:
        """Return the user with this public key."""
        return self._nkeys.get(nkey)

    def find(self, key: str) -> UserOptions | None:
        """Return the user with this name or public key."""
        return self._nkeys.get(key) or self._names.get(key)

    def entry_of(self, identity: Identity) -> UserOptions | None:
        """Return the user of an identity. A plugin may use the same name in another account, and
        an OIDC provider in any."""
        user = None if identity.login_kind == "oidc" else self.find(identity.user)
        return user if user is not None and user.account == identity.account else None

    def listen(self, listener: UserListener) -> None:
        """Call ``listener`` after each change of a user from now on."""
        self._listeners.append(listener)

    def replace_all(self, users: Iterable[UserOptions]) -> None:
        """Replace all users; listeners are called only for those that differ.

        :raises pubsub.errors.ConfigError: two users have the same name or key, or one has neither;
            nothing was changed.
        """
        names: dict[str, UserOptions] = {}
        nkeys: dict[str, UserOptions] = {}
        for user in users:
            table, key = (nkeys, user.nkey) if user.nkey else (names, _name(user))
            if key in table:
                raise ConfigError(f"Duplicate user {key!r} detected")
            table[key] = user
        changed = _changes(self._names, names) + _changes(self._nkeys, nkeys)
        self._names, self._nkeys = names, nkeys
        for key, changed_user in changed:
            self._notify(key, changed_user)

    def add(self, user: UserOptions) -> None:
        """Add a user, or replace the one with the same name or key.

        :raises pubsub.errors.ConfigError: the user has neither name nor key.
        """
        table, key = (self._nkeys, user.nkey) if user.nkey else (self._names, _name(user))
        if table.get(key) != user:
            table[key] = user
            self._notify(key, user)

    def drop(self, key: str) -> bool:
        """Remove the user with this name or public key; return False if there is none."""
        if self._nkeys.pop(key, None) is None and self._names.pop(key, None) is None:
            return False
        self._notify(key, None)
        return True

    def _notify(self, key: str, user: UserOptions | None) -> None:
        self.version += 1
        try:
            for listener in tuple(self._listeners):
                listener(key, user)
        finally:
            self.version += 1


def _name(user: UserOptions) -> str:
    if not user.user:
        raise ConfigError("A user needs a name or an nkey")
    return user.user


def _changes(
    old: dict[str, UserOptions], new: dict[str, UserOptions]
) -> list[tuple[str, UserOptions | None]]:
    removed: list[tuple[str, UserOptions | None]] = [(key, None) for key in old if key not in new]
    return removed + [(key, user) for key, user in new.items() if old.get(key) != user]
