"""The name of the cluster, configured or generated, and short forms of names.

A configured name replaces a generated one, and of two generated names the greater one wins. So
servers without a configured name agree on one (nats-server: processRouteInfo, processRouteConnect).

Replies that cross gateways contain hashes of names: ``_GR_.<cluster>.<server>.<reply>`` has six
characters for each, ``$GR.<cluster>.<reply>``, which servers before 2.2 understand, has four
(nats-server: getGWHash, getOldHash).
"""

from __future__ import annotations

import hashlib
from collections.abc import Callable
from random import Random

from twisted.logger import Logger

from pubsub.values import digests

__all__ = ["ClusterName", "old_hash", "short_hash"]

_DIGITS = "0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz"
_LENGTH = 22
_HASH_LENGTH, _OLD_HASH_LENGTH = 6, 4


class ClusterName:
    """The name of the cluster, as this server knows it.

    :param configured: ``""`` to generate one.
    :ivar value: the name.
    :ivar dynamic: the name was generated, by this server or another one.
    """

    _log = Logger()

    def __init__(self, configured: str, source: Random) -> None:
        self.dynamic = not configured
        self.value = configured or "".join(source.choices(_DIGITS, k=_LENGTH))
        self._listeners: list[Callable[[], None]] = []

    def listen(self, listener: Callable[[], None]) -> None:
        """Call ``listener()`` after each change of the name."""
        self._listeners.append(listener)

    def agrees(self, name: str, dynamic: bool) -> bool:
        """Return whether this server has the cluster name of another one, or adopts it now.

        :param dynamic: the other server has a generated name.
        """
        if name == self.value:
            return True
        if not self.dynamic or (dynamic and self.value >= name):
            return False
        self._change(name, dynamic)
        return True

    def configure(self, name: str) -> None:
        """Set the name from a reload; ``""`` leaves it unchanged."""
        if name and name != self.value:
            self._change(name, False)
        elif name:
            self.dynamic = False

    def _change(self, name: str, dynamic: bool) -> None:
        self.value, self.dynamic = name, dynamic
        self._log.info("Cluster name updated to {name}", name=name)
        for listener in self._listeners:
            listener()


def short_hash(name: str) -> bytes:
    """Return the hash of a cluster's name or of a server's id: 6 digits of base 62."""
    return digests.short_hash(name, _HASH_LENGTH)


def old_hash(name: str) -> bytes:
    """Return the hash of a cluster's name for old servers: 4 hexadecimal digits."""
    digest = hashlib.sha256(name.encode("utf-8", "surrogateescape")).hexdigest()
    return digest[:_OLD_HASH_LENGTH].encode("ascii")
