"""The server part that stamps messages with their sender.

A client's own stamps are removed on all subjects, since a stream can republish or transform any
message. So a stamp that arrives has always been written by a server.
"""

from __future__ import annotations

from collections.abc import Mapping
from functools import lru_cache
from itertools import chain
from typing import TYPE_CHECKING, Any

from zope.interface import implementer

from pubsub.errors import ConfigError
from pubsub.interfaces import IHeaderEditor
from pubsub.part_interfaces import IServerPartPlugin
from pubsub.parts.part import ServerPart
from pubsub.router.subjects import is_valid, matches
from pubsub.stamps.headers import MARKERS, stamp_lines, with_stamps
from pubsub.stamps.subjects import SubjectPassage, leading_subjects, passages_of
from pubsub.values.links import LONGEST_CACHED
from pubsub.wire.headers import get_header

if TYPE_CHECKING:
    from pubsub.config.options import Options
    from pubsub.interfaces import IAccountMember, IServerAccess
    from pubsub.part_interfaces import Reload

__all__ = ["SenderStamps", "SenderStampsPlugin"]

_NAME = "stamp_sender"
#: NATS clients publish there to reach MQTT's persistent sessions on the rest of the subject.
_FOR_MQTT = b"$MQTT.pub."
#: A schedule passes its stamps on to the messages that it causes on this subject.
_TARGET = b"Nats-Schedule-Target"


@implementer(IHeaderEditor)
class _Editor:
    """Stamps the messages on some subjects, and on further ones by account."""

    markers = (*MARKERS, _TARGET)

    def __init__(self, stamped: tuple[bytes, ...], leading: Mapping[str, set[bytes]]) -> None:
        self._stamped, self._leading = stamped, leading
        subjects = {*stamped, *chain.from_iterable(leading.values())}
        self.subjects = (*subjects, *(_FOR_MQTT + each for each in subjects))
        self._recall = lru_cache(maxsize=4096)(self._is_stamped)

    def _is_stamped(self, account: str, subject: bytes) -> bool:
        subject = subject.removeprefix(_FOR_MQTT)
        patterns = chain(self._stamped, self._leading.get(account, ()))
        return any(matches(subject, each) for each in patterns)

    def edit(self, sender: IAccountMember, subject: bytes, headers: bytes) -> bytes:
        """Replace the stamps."""
        identity = sender.identity
        user, account = "" if identity.is_user_unverified else identity.user, identity.account
        is_stamped = self._recall if len(subject) <= LONGEST_CACHED else self._is_stamped
        if not is_stamped(account, subject):
            target = get_header(headers, _TARGET)
            if not (target and self._is_stamped(account, target)):
                return with_stamps(headers, b"")
        return with_stamps(headers, stamp_lines(user, account, getattr(sender, "client_id", "")))


class SenderStamps(ServerPart):
    """Keeps the editor of the router in line with the options and the accounts."""

    name = _NAME

    def __init__(self, options: Options, server: IServerAccess) -> None:
        self._router = server.router
        self._accounts = server.accounts
        self._stamped = self.prepare(options)
        self._passages: dict[str, set[SubjectPassage]] = {}
        self._is_listening = False

    def open(self) -> None:
        """Begin before the first client."""
        self._accounts.listen(self._account_changed)
        self._is_listening = True
        for name in self._accounts.names():
            self._read_account(name)
        self._install()

    def prepare(self, options: Options) -> tuple[bytes, ...]:
        """Return the subjects.

        :raises pubsub.errors.InvalidOption: one is invalid.
        """
        for each in options.stamp_sender:
            if not (each.isprintable() and is_valid(each.encode())):
                raise options.places.error(f"{_NAME}: {each!r} is not a valid subject", _NAME)
        return tuple(each.encode() for each in options.stamp_sender)

    def apply(self, reload: Reload, prepared: tuple[bytes, ...]) -> None:
        """Use other subjects."""
        self._stamped = prepared
        self._install()

    def close(self) -> None:
        """Stop following the accounts."""
        if self._is_listening:
            self._is_listening = False
            self._accounts.stop_listening(self._account_changed)

    def _read_account(self, name: str) -> bool:
        """Return whether its passages have changed."""
        account, before = self._accounts.find(name), self._passages.pop(name, set())
        if passages := set(passages_of(account) if account is not None else ()):
            self._passages[name] = passages
        return passages != before

    def _account_changed(self, name: str) -> None:
        if self._read_account(name):
            self._install()

    def _install(self) -> None:
        leading = leading_subjects(self._stamped, chain.from_iterable(self._passages.values()))
        editor = _Editor(self._stamped, leading) if self._stamped else None
        self._router.set_header_editor(_NAME, editor)


@implementer(IServerPartPlugin)
class SenderStampsPlugin:
    """Creates the part for the option ``stamp_sender``."""

    name = _NAME

    def create(self, options: Mapping[str, Any], server: IServerAccess) -> SenderStamps:
        """Create the part; ``configuration`` has all options of the server."""
        if "configuration" not in options:
            raise ConfigError(f"write the option {_NAME} in place of this entry")
        return SenderStamps(options["configuration"], server)
