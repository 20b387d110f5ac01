"""The connection string, and the choice among its hosts."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

import psycopg
from psycopg.conninfo import conninfo_attempts, conninfo_to_dict

from pubsub.errors import ConfigError

__all__ = ["DatabaseHosts", "connection_options", "network_seconds"]

#: Seconds to wait for one host: the minimum of libpq, and what no healthy host needs.
_CONNECT = (2, 10)
#: Linux refuses a keepalive time above 32,767 seconds.
_LONGEST = 30_000


def network_seconds(patience: float) -> int:
    """Return the seconds after which a silent network has failed, as the system accepts them."""
    return min(max(int(patience), 2), _LONGEST)


def connection_options(url: str, patience: float) -> dict[str, Any]:
    """Return the options of a connection string, with defaults that notice a lost network.

    :param patience: the seconds after which a silent database is unreachable.
    :raises ConfigError: the string is invalid. The error does not contain it, as it may contain a
        password.
    """
    invalid = "jetstream: url is not a valid connection string"
    try:
        given = conninfo_to_dict(url)
    except psycopg.Error, UnicodeError:
        raise ConfigError(invalid) from None
    if "\0" in url or _has_split_password(given):
        raise ConfigError(f"{invalid}; in a password, write @ as %40 and / as %2F")
    seconds = network_seconds(patience)
    defaults = {
        "application_name": "pubsub",
        # there has to be time for another host
        "connect_timeout": min(max(seconds // 4, _CONNECT[0]), _CONNECT[1]),
        "keepalives_idle": max(seconds // 2, 1),
        "keepalives_interval": max(seconds // 8, 1),
        "keepalives_count": 4,
        "target_session_attrs": "read-write",
        "tcp_user_timeout": seconds * 1000,
    }
    # with another encoding, psycopg returns bytes for text, or cannot encode names
    return {**defaults, **given, "client_encoding": "UTF8"}


def _has_split_password(given: Mapping[str, Any]) -> bool:
    """Whether a part of the password was taken for a host or a port, which errors would show."""
    hosts, ports = (str(given.get(name, "")).split(",") for name in ("host", "port"))
    named = [host for host in hosts if not host.startswith(("/", "@"))]
    return any("@" in host for host in named) or not all(port.isdigit() for port in ports if port)


class DatabaseHosts:
    """Connects to the first usable address of a connection string. Several threads may use it.

    libpq would wait for a silent host before each connection. Here, an address that has failed is
    tried after the others until it has worked again.
    """

    def __init__(self, options: Mapping[str, Any]) -> None:
        self._options = options
        #: the addresses that have failed, the latest one last; replaced, never changed
        self._failed: tuple[object, ...] = ()

    def connect(self) -> tuple[psycopg.Connection[Any], object]:
        """Return a new connection in autocommit mode, and its address for :meth:`avoid`.

        :raises psycopg.Error: no host is usable.
        """
        try:
            # names are resolved each time: they may follow a failover
            attempts = {_address(each): each for each in conninfo_attempts({**self._options})}
        except UnicodeError as error:
            raise psycopg.OperationalError(f"a host name is invalid: {error}") from None
        failed = [address for address in self._failed if address in attempts]
        errors = []
        for address in [each for each in attempts if each not in failed] + failed:
            options: dict[str, Any] = attempts[address]
            try:
                connection = psycopg.connect(autocommit=True, **options)
            except psycopg.OperationalError as error:
                self.avoid(address)
                host = options.get("host") or options.get("hostaddr") or "the default host"
                errors.append(f"{host}: {error}" if len(attempts) > 1 else str(error))
            else:
                self._failed = tuple(
                    each for each in self._failed if each != address and each in attempts
                )
                return connection, address
        # sorted, so that the same trouble has the same text
        raise psycopg.OperationalError("; ".join(sorted(errors)))

    def avoid(self, address: object) -> None:
        """Try this address last."""
        self._failed = (*(each for each in self._failed if each != address), address)


def _address(attempt: Mapping[str, Any]) -> object:
    return attempt.get("host"), attempt.get("hostaddr"), attempt.get("port")
