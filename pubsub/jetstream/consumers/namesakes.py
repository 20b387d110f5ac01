"""Finds the consumers of other JetStreams that have the same stream name and name as one here.

The short form of an acknowledgement (:mod:`~pubsub.jetstream.consumers.subjects`) names no domain,
and has to cross leaf nodes and gateways, since a client may use a consumer of another domain. So it
would reach both namesakes, and finish a job that no worker has done. Each consumer, of nats-server
too, also subscribes to the long form, and that interest shows its domain.
"""

from __future__ import annotations

import re
from collections import Counter

from pubsub.jetstream.consumers.subjects import scope_of

__all__ = ["Namesakes"]

#: The groups are the scope (domain and account), the stream and the consumer.
_LONG_FORM = re.compile(
    rb"\$JS\.(?:ACK|FC)\.([^.*]+\.[^.*]+)\.([^.*]+)\.([^.*]+)\.(?:\*\.\*\.\*\.\*\.>|\*)"
)


class Namesakes:
    """The consumers that this server can reach in other JetStreams, by account, stream and name.

    :param domain: that of this server.
    """

    def __init__(self, domain: str) -> None:
        self._domain = domain
        #: the number of their subscriptions; never 0
        self._counts: Counter[tuple[str, str, str]] = Counter()

    def __contains__(self, names: object) -> bool:
        return names in self._counts

    def count(self, account: str, subject: bytes, change: int) -> tuple[str, str] | None:
        """Count a subscription; return stream and consumer if it is of another JetStream."""
        found = _LONG_FORM.fullmatch(subject)
        if found is None or found[1] == scope_of(self._domain, account).encode():
            return None
        names = account, found[2].decode(errors="replace"), found[3].decode(errors="replace")
        self._counts[names] += change
        if self._counts[names] <= 0:
            del self._counts[names]
        return names[1:]
