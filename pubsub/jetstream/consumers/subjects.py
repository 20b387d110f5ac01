"""The subjects to which clients answer a consumer: acknowledgements and flow control.

They have two forms. The long form begins with the domain and a hash of the account, so that an
import, or the permissions of a leaf node, can select the answers for the streams of one account.
The server accepts both forms, and sends the one that the feature flag ``js_ack_fc_v2`` selects::

    $JS.ACK.<stream>.<consumer>.<numbers>
    $JS.ACK.<domain>.<account>.<stream>.<consumer>.<numbers>
    $JS.FC.<stream>.<consumer>.<id>
    $JS.FC.<domain>.<account>.<stream>.<consumer>.<id>

Consumers of several domains may share the short form: :mod:`~pubsub.jetstream.consumers.namesakes`.
"""

from __future__ import annotations

import secrets
from functools import lru_cache
from typing import TYPE_CHECKING

from pubsub.jetstream.names import HASH_LENGTH
from pubsub.values.digests import short_hash

if TYPE_CHECKING:
    from pubsub.jetstream.consumers.namesakes import OwnDeliveries
    from pubsub.jetstream.interfaces import IStreamAccount

__all__ = ["AnswerSubjects", "scope_of"]


@lru_cache(maxsize=1024)
def scope_of(domain: str, account: str) -> str:
    """The tokens for the domain and the account in the long form."""
    return f"{domain or '_'}.{short_hash(account, HASH_LENGTH).decode()}"


class AnswerSubjects:
    """The prefixes of the subjects of one consumer.

    :param own: ``None`` if the consumer takes no acknowledgements.
    :ivar acks: the prefixes for acknowledgements: the short form and the long form.
    """

    __slots__ = ("_account", "acks", "own")

    def __init__(
        self, account: IStreamAccount, stream: str, consumer: str, own: OwnDeliveries | None
    ) -> None:
        self._account = account
        self.own = own
        short = f"$JS.ACK.{stream}.{consumer}."
        long = f"$JS.ACK.{account.scope}.{stream}.{consumer}."
        self.acks = short.encode(), long.encode()

    @property
    def controls(self) -> tuple[bytes, bytes]:
        """The prefixes for flow control: the short form and the long form."""
        short, long = self.acks
        return short.replace(b"ACK", b"FC", 1), long.replace(b"ACK", b"FC", 1)

    @property
    def ack(self) -> bytes:
        """The prefix of the reply subjects of messages."""
        return self.acks[self._account.server_limits.js_ack_fc_v2]

    @property
    def zeros(self) -> bytes:
        """The leading zeros of the numbers after that prefix; ``b""`` for none."""
        is_long = self._account.server_limits.js_ack_fc_v2
        return b"" if self.own is None or is_long else self.own.zeros

    def new_control(self) -> bytes:
        """A reply subject for a flow control request."""
        is_long = self._account.server_limits.js_ack_fc_v2
        # an answer may acknowledge messages, so it must not match the request of a namesake
        size = 8 if self._account.namesakes.are_possible and not is_long else 2
        return self.controls[is_long] + secrets.token_hex(size).encode()
