"""Tells the acknowledgements for a consumer from those for its *namesakes*: the consumers of other
JetStreams with the same stream name and name, as the sites of a fleet have them.

The short form of an acknowledgement (:mod:`~pubsub.jetstream.consumers.subjects`) names no domain,
and has to cross leaf nodes and gateways, since a client may use a consumer of another domain. So it
reaches all namesakes. Permissions depend on that form, and an isolated site cannot see the other
sites. So the form never changes, and each consumer checks the numbers in it:

* The time has to be that of its own message with this sequence.
* The mirrors of a stream all have the same times. Their consumers write the other four numbers with
  leading zeros, whose counts are a hash of the domain. Clients parse the same values from them.
"""

from __future__ import annotations

import hashlib
import re
from typing import TYPE_CHECKING

from pubsub.jetstream.consumers.subjects import scope_of
from pubsub.jetstream.streams.fetching import time_now

if TYPE_CHECKING:
    from pubsub.jetstream.streams.context import StreamContext

__all__ = ["Namesakes", "OwnDeliveries"]

#: Each consumer, of nats-server too, subscribes to the long form. The group is its scope.
_LONG_FORM = re.compile(rb"\$JS\.ACK\.([^.*]+\.[^.*]+)\.[^.*]+\.[^.*]+\.\*\.\*\.\*\.\*\.>")
_OTHER_DOMAIN = re.compile(r"\$JS\.[^.]+\.API")
#: The number of tokens of the short form, and the digits of 64 bits.
_SHORT, _DIGITS = 9, 20
#: A number has fewer leading zeros than this, so two domains agree once in a million.
_ZEROS = 32
_UNPADDED = bytes(4)
#: The bounds for one generation of times. Freeing the largest takes a few milliseconds.
_FEWEST, _MOST = 16, 65536


class Namesakes:
    """Whether the consumers of this server can have namesakes. If not, they save the checks.

    :param domain: that of this server.
    :ivar are_possible: never becomes false again.
    """

    def __init__(self, domain: str) -> None:
        self._domain = domain
        self.are_possible = bool(domain)

    def notice(self, account: str, subject: bytes) -> None:
        """Look whether a subscription is that of a consumer in another JetStream."""
        if not self.are_possible and (found := _LONG_FORM.fullmatch(subject)):
            self.are_possible = found[1] != scope_of(self._domain, account).encode()


class OwnDeliveries:
    """Recognizes the reply subjects that one consumer has sent.

    :ivar zeros: the leading zeros of the four numbers in the short form; ``b""`` for none.
    :ivar times: by sequence, the times of the messages that were delivered last, so that an
        acknowledgement needs no read. ``None`` until :meth:`make_room` is called.
    :ivar older: the generation before them.
    """

    __slots__ = ("_stream", "namesakes", "older", "times", "zeros")

    def __init__(self, stream: StreamContext) -> None:
        self._stream = stream
        account, mirror = stream.account, stream.config.mirror
        self.namesakes: Namesakes = account.namesakes
        self.times: dict[int, int] | None = None
        self.older: dict[int, int] | None = None
        self.zeros = b""
        external = mirror.external if mirror is not None else None
        if external is not None and (account.domain or _OTHER_DOMAIN.match(external.api)):
            digest = hashlib.sha256(account.scope.encode()).digest()
            self.zeros = bytes(each % _ZEROS for each in digest[:4])

    def make_room(self, pending: int) -> None:
        """Prepare for deliveries, while so many messages wait for their acknowledgements."""
        if self.times is None or len(self.times) > min(max(pending, _FEWEST), _MOST):
            self.older, self.times = self.times, {}

    def includes(self, subject: bytes, *, may_read: bool = True) -> bool | None:
        """Whether an acknowledgement is for this consumer; ``None`` if its message is gone.

        :param may_read: if false, only the last deliveries are known.
        :raises NotCached: the time of the message is being fetched.
        """
        tokens = subject.split(b".")
        is_short = len(tokens) == _SHORT
        numbers = tokens[4:] if is_short else tokens[6:11]
        if not all(map(bytes.isdigit, numbers)) or not numbers[3].strip(b"0"):
            # an operator has written the subject
            return may_read or None
        values = [each.lstrip(b"0") or b"0" for each in numbers]
        zeros = [len(numbers[at]) - len(values[at]) for at in (0, 1, 2, 4)]
        if max(map(len, values)) > _DIGITS or (is_short and zeros != [*(self.zeros or _UNPADDED)]):
            return False
        seq, store = int(values[1]), self._stream.store
        time = (self.times or {}).get(seq) or (self.older or {}).get(seq)
        if not time and may_read:
            if seq > store.last_seq:
                return False
            time = time_now(store, seq)
        return time == int(values[3]) if time else None
