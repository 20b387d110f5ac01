"""URLs in a configuration. Errors about them never contain a password."""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import ClassVar, TypeVar
from urllib.parse import SplitResult, unquote, urlsplit

from pubsub.values.addresses import host_port

__all__ = ["ServerUrl", "split_url"]

_Url = TypeVar("_Url", bound="ServerUrl")


def split_url(text: str) -> SplitResult:
    """``scheme://user:password@host:port`` split into its parts; the port is valid.

    :raises ValueError: the URL is invalid. The text is our own, because Python's texts quote the
        invalid part, which is a piece of the password in ``nats://user:pa/ss@host``.
    """
    try:
        parts = urlsplit(text)
    except ValueError:
        raise ValueError(
            "it is not a URL: write scheme://user:password@host:port, with IPv6 addresses in []"
        ) from None
    try:
        _ = parts.port  # reading the port validates it
    except ValueError:
        raise ValueError(
            "its port is not a number from 1 to 65535;"
            " in a password, write / as %2F, ? as %3F and # as %23"
        ) from None
    return parts


@dataclass(frozen=True)
class ServerUrl:
    """The address of another server, and the credentials for it."""

    SCHEME: ClassVar[str] = "nats"

    host: str
    port: int
    user: str = ""
    password: str = field(default="", repr=False)

    @classmethod
    def parse(cls: type[_Url], text: str) -> _Url:
        """Read ``scheme://user:password@host:port``, with any scheme or none.

        :raises ValueError: the host or the port is missing.
        """
        parts = split_url(text.strip() if "://" in text else f"//{text.strip()}")
        if not parts.hostname or not parts.port:
            raise ValueError("write nats://host:port")
        user, password = unquote(parts.username or ""), unquote(parts.password or "")
        return cls(parts.hostname, parts.port, user, password)

    @property
    def address(self) -> str:
        """``host:port``."""
        return host_port(self.host, self.port)

    def __str__(self) -> str:
        """``nats://host:port``, without user and password."""
        return f"{self.SCHEME}://{self.address}"
