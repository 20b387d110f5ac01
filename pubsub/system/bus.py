"""Publishes the messages of the server in the system account."""

from __future__ import annotations

import time
from collections.abc import Callable, Mapping
from typing import TYPE_CHECKING, Any

from pubsub.wire.event_ids import EventIds
from pubsub.wire.gojson import go_json
from pubsub.wire.gotime import rfc3339

if TYPE_CHECKING:
    from pubsub.interfaces import IInternalClient, IServerAccess

__all__ = ["SystemBus"]


class SystemBus:
    """Publishes events and answers with a sequence number and a time.

    A message without subscribers is not created.

    :param server: the sending server, which must have a system account.
    :param wall: epoch seconds.
    """

    def __init__(
        self,
        server: IServerAccess,
        wall: Callable[[], float] = time.time,
    ) -> None:
        self.server = server
        self.account: str = server.system_account
        self.client: IInternalClient = server.internal_client(self.account)
        self.now = wall
        self.ids = EventIds()
        self._sequence = 0

    def has_interest(self, subject: str, account: str = "") -> bool:
        """Whether ``subject`` can have subscribers, here or in another cluster.

        :param account: the account, by default the system account.
        """
        return self.server.router.has_interest(account or self.account, subject.encode())

    def stamp(self) -> dict[str, Any]:
        """Return the sending server, with the number and time of this message (``ServerInfo``)."""
        self._sequence += 1
        block = dict(self.server.server_info())
        block.update(seq=self._sequence, time=rfc3339(self.now()))
        return block

    def publish(self, subject: str, payload: Mapping[str, Any], account: str = "") -> None:
        """Publish ``payload`` as JSON.

        :param account: the account, by default the system account.
        """
        self.publish_text(subject.encode(), go_json(payload), account)

    def publish_text(
        self, subject: bytes, text: bytes, account: str = "", headers: bytes = b""
    ) -> None:
        """Publish JSON that is encoded already."""
        if not account or account == self.account:
            self.client.publish(subject, text, headers=headers)
        elif self.server.router.publish(account, subject, b"", headers, text):
            self.server.clock.callLater(0, self.server.router.flush)

    def answer(self, reply: bytes, payload: bytes, headers: bytes = b"") -> None:
        """Answer a request of the system account."""
        self.client.publish(reply, payload, headers=headers)

    def close(self) -> None:
        """Stop publishing, and remove all subscriptions."""
        self.client.close()
