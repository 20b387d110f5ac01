"""The options of the list ``http_users``."""

from __future__ import annotations

from dataclasses import dataclass, field

__all__ = ["HttpUser"]


@dataclass(frozen=True)
class HttpUser:
    """An entry of ``http_users``: it has a user and a password, or a token, or a certificate."""

    user: str = ""
    #: clear text, or a bcrypt or argon2 string; the same for ``token``
    password: str = field(default="", repr=False)
    token: str = field(default="", repr=False)
    #: a name in a client certificate
    certificate: str = ""
    #: may look at everything, but change nothing
    read_only: bool = False
