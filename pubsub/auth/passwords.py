"""Compares the password or token of a client with the configured one.

A configured password or token is clear text, a bcrypt string (``$2a$10$…``) or an argon2 string
(``$argon2id$v=19$m=65536,t=3,p=4$…``). Checking a hash takes tenths of a second of CPU time, so
it runs in a thread (:mod:`pubsub.auth.slowwork`).
"""

from __future__ import annotations

import base64
import hmac
import re
import secrets
import string
from typing import Any

from twisted.internet.defer import Deferred, succeed

from pubsub.auth.slowwork import DeferToThread
from pubsub.errors import InvalidOption
from pubsub.runtime.extensions import advice_for_extra

__all__ = ["Secret", "encode_password", "is_argon2", "is_bcrypt", "is_hash"]

#: nats-server's test for a bcrypt string
_BCRYPT = re.compile(r"\$2[abxy]\$(\d\d)\$")
#: the lowest cost that bcrypt supports
_MIN_COST = 4
#: Each step doubles the time. A cost of 17 takes about 8 s on a fast processor, longer than any
#: client waits. With a higher cost no client could log in, so the server does not start.
_MAX_COST = 17
#: bcrypt uses this many bytes; Go ignores further ones, the Python library refuses them
_MAX_LENGTH = 72

#: number of characters of the salt and of the digest
_BCRYPT_SALT, _BCRYPT_DIGEST = 22, 31
_LETTERS = string.ascii_letters + string.digits

_ARGON2 = re.compile(r"\$argon2(?:id|i|d)\$")
_ARGON2_STRING = re.compile(
    r"\$argon2(id|i|d)\$v=(?:16|19)\$m=(\d{1,10}),t=(\d{1,10}),p=(\d{1,8})"
    r"\$([A-Za-z0-9+/]{11,86})\$([A-Za-z0-9+/]{16,171})\Z"
)
#: Maximum KiB for one check, of which four may run at a time. This is four times the value that RFC
#: 9106 recommends for machines with little memory, which is also the default of argon2-cffi.
_MAX_MEMORY = 256 * 1024
#: Maximum product of KiB and passes, which determines the time: about 4 s on a slow processor
_MAX_WORK = 2 * 1024 * 1024
#: maximum number of lanes, each of which uses a thread during the check
_MAX_LANES = 16


def is_bcrypt(configured: str) -> bool:
    """Whether ``configured`` is not the password itself but a bcrypt string."""
    return _BCRYPT.match(configured) is not None


def is_argon2(configured: str) -> bool:
    """Whether ``configured`` is not the password itself but an argon2 string."""
    return _ARGON2.match(configured) is not None


def is_hash(configured: str) -> bool:
    """Whether ``configured`` is a bcrypt or argon2 string."""
    return is_bcrypt(configured) or is_argon2(configured)


def encode_password(text: str) -> bytes:
    """Return the bytes to compare and hash; different texts have different bytes."""
    return text.encode("utf-8", "surrogatepass")


def _check_bcrypt(password: bytes, hashed: bytes) -> bool:
    """Whether ``password`` matches the bcrypt string. Slow: call it in a thread."""
    import bcrypt  # imported here, since only this kind of password needs it

    try:
        return bcrypt.checkpw(password[:_MAX_LENGTH], hashed)
    except ValueError:
        return False


def _check_argon2(password: bytes, hashed: bytes) -> bool:
    """Whether ``password`` matches the argon2 string. Slow: call it in a thread."""
    from argon2.exceptions import Argon2Error, InvalidHashError
    from argon2.low_level import verify_secret

    kind = _argon2_kind(hashed)
    try:
        return verify_secret(hashed, password, kind)
    except Argon2Error, InvalidHashError:
        return False


def _argon2_kind(hashed: bytes) -> Any:
    from argon2.low_level import Type

    return {b"id": Type.ID, b"i": Type.I, b"d": Type.D}[hashed[7:].partition(b"$")[0]]


def _limit_bcrypt(configured: str, option: str) -> None:
    match = _BCRYPT.match(configured)
    assert match is not None
    if not _MIN_COST <= int(match[1]) <= _MAX_COST:
        raise InvalidOption(
            f"{option}: bcrypt cost {int(match[1])} is not between "
            f"{_MIN_COST} and {_MAX_COST}; make a new one with a lower cost"
        )


def _limit_argon2(configured: str, option: str) -> None:
    match = _ARGON2_STRING.match(configured)
    if match is None:
        raise InvalidOption(f"{option}: the argon2 string cannot be read; make a new one")
    memory, passes, lanes = int(match[2]), int(match[3]), int(match[4])
    if memory > _MAX_MEMORY or memory * passes > _MAX_WORK or lanes > _MAX_LANES:
        raise InvalidOption(
            f"{option}: argon2 with m={memory},t={passes},p={lanes} costs too much; at most "
            f"m={_MAX_MEMORY}, m*t={_MAX_WORK}, p={_MAX_LANES}"
        )
    if memory < 8 * lanes or not passes or not lanes:
        raise InvalidOption(f"{option}: argon2 needs at least t=1, p=1, and m of 8 times p")
    try:
        import argon2  # noqa: F401
    except ImportError as error:
        raise InvalidOption(
            f"{option}: argon2 strings need argon2-cffi: {advice_for_extra('argon2')}"
        ) from error


class Secret:
    """A configured password or token.

    After a successful check of a hash, a keyed digest of the password is stored, with a key that
    only this process has. So the check is fast when the client reconnects; otherwise a thousand
    reconnecting clients would occupy all processors for minutes.

    :param configured: clear text, or a bcrypt or argon2 string.
    :param option: its name in the configuration, for error messages.
    :raises pubsub.errors.InvalidOption: the string is invalid, or too expensive to check.
    """

    def __init__(self, configured: str, option: str) -> None:
        self.slow = is_hash(configured)
        self._configured = encode_password(configured)
        self._check = _check_bcrypt
        self._hashed = b""
        if is_bcrypt(configured):
            _limit_bcrypt(configured, option)
            # The four letters denote the same algorithm; the library supports only two of them.
            self._hashed = b"$2b$" + self._configured[4:]
        elif self.slow:
            _limit_argon2(configured, option)
            self._check, self._hashed = _check_argon2, self._configured
        self._key = secrets.token_bytes(32)
        self._known = self._outdated = b""

    def matches(self, shown: str) -> bool:
        """Whether ``shown`` is the configured clear text; takes the same time for every text."""
        return hmac.compare_digest(self._configured, encode_password(shown))

    def matches_later(
        self, shown: str, defer_to_thread: DeferToThread, connected: bool = False
    ) -> Deferred[bool]:
        """Whether ``shown`` matches the configured bcrypt or argon2 string.

        :param connected: the peer was accepted before. After a change, all connections of a user
            show the same wrong password, which is hashed once. For strangers, that shortcut would
            reveal which users exist.
        """
        password = encode_password(shown)
        digest = hmac.digest(self._key, password, "sha256")
        if self._is_known(digest):
            return succeed(True)
        if connected and digest == self._outdated:
            return succeed(False)
        checking: Deferred[bool] = defer_to_thread(self._check_unknown, password, digest, connected)
        return checking

    def decoy(self) -> Secret:
        """Return a secret with the same cost that no password matches, for unknown users.

        Without it, the time until a refusal would reveal which users exist.
        """
        head, _, digest = self._hashed.decode("ascii").rpartition("$")
        if self._check is _check_bcrypt:
            digest = digest[:_BCRYPT_SALT] + secrets.choice(_LETTERS) * _BCRYPT_DIGEST
        else:
            raw = secrets.token_bytes(len(digest) * 3 // 4)
            digest = base64.b64encode(raw).decode("ascii").rstrip("=")
        return Secret(f"{head}${digest}", "decoy")

    def _check_unknown(self, password: bytes, digest: bytes, connected: bool) -> bool:
        """Check a password in a thread, unless another login with the same password has succeeded
        in the meantime. The result is kept even if nobody waits for it any more."""
        right = self._is_known(digest) or self._check(password, self._hashed)
        if right:
            self._known = digest
        elif connected:
            self._outdated = digest
        return right

    def _is_known(self, digest: bytes) -> bool:
        return bool(self._known) and hmac.compare_digest(self._known, digest)
