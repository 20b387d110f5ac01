"""Names of servers for certificates, and the URLs for clients in INFO."""

from __future__ import annotations

from collections.abc import Iterable

from pubsub.values.addresses import is_address

__all__ = ["ClientUrls", "certificate_names"]


def certificate_names(host: str, known: Iterable[str]) -> tuple[str, ...]:
    """Return the names that the certificate of a server may contain; the first is sent as SNI.

    Servers announce third servers by their IP addresses. A certificate for the address is valid,
    and so is one for the first known name of a server of that cluster. (nats-server tries the name,
    and after it has failed the address: ``saveTLSHostname``, ``resetTLSName``.)

    :param host: name or address that this server connects to; if it is a name, no other one is
        valid.
    :param known: known hosts of the same cluster.
    """
    if not is_address(host):
        return (host,)
    names = [name for name in known if not is_address(name)]
    return (*names[:1], host)


class ClientUrls:
    """The addresses for clients: those of this server, and those of each other one.

    Two servers may announce the same address, which is removed when both have left.
    """

    def __init__(self) -> None:
        self.own: tuple[str, ...] = ()
        self._others: dict[str, int] = {}
        #: another server has announced addresses at least once; from then on, INFO contains the
        #: list
        self._ever = False

    def add(self, urls: Iterable[str]) -> bool:
        """Add the addresses of a server. Returns whether the list has changed."""
        changed = False
        for url in urls:
            count = self._others.get(url, 0)
            self._others[url] = count + 1
            changed = changed or not count
        self._ever = self._ever or changed
        return changed

    def remove(self, urls: Iterable[str]) -> bool:
        """Remove the addresses of a server. Returns whether the list has changed."""
        changed = False
        for url in urls:
            count = self._others.get(url, 0)
            if count > 1:
                self._others[url] = count - 1
            elif count:
                del self._others[url]
                changed = True
        return changed

    def all(self) -> tuple[str, ...]:
        """Return the addresses for INFO, this server's own first; empty before the first other
        server."""
        own = self.own if self._ever else ()
        return tuple(dict.fromkeys([*own, *self._others]))
