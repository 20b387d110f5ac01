"""A directory with one file for each account JWT, as nats-server has it (``dirstore.go``).

The files are called ``<public key>.jwt``. For a deleted account, ``….jwt.deleted`` contains the
operator's request to delete it, so that only a JWT that was issued later is accepted again. The
empty file ``….jwt.seen`` shows that the system account has had a JWT. A directory can be moved
between nats-server and this server. New files are written atomically. This module does not use the
reactor: every method may be called in a thread, and those that access files should be.
(nats-server: ``DirJWTStore``; :mod:`pubsub.auth.jwt.resolvers.packs` merges the JWTs of other
servers, ``Merge``.)
"""

from __future__ import annotations

import contextlib
import enum
import hashlib
import os
import tempfile
import threading
import time
from collections import OrderedDict
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass
from pathlib import Path

from twisted.logger import Logger

from pubsub.credentials.account_claims import AccountClaims
from pubsub.credentials.jwt import MAX_TOKEN_SIZE, decode_account, written_claims
from pubsub.credentials.nkeys import KeyKind, is_key_id
from pubsub.errors import CredentialsError, OutdatedJwt
from pubsub.runtime.durable import sync_file
from pubsub.runtime.planted import refuse_planted
from pubsub.runtime.text_files import as_utf8
from pubsub.wire.gojson import InvalidJson

__all__ = ["AccountDirectory", "Deletion"]

_EXTENSION = ".jwt"
_DELETED = ".deleted"
_SEEN = ".seen"
#: as in nats-server; the JWTs contain no secrets, but reveal the users of the server
_DIRECTORY_MODE = 0o700
_FILE_MODE = 0o600
_HASH_BYTES = 32


class Deletion(enum.Enum):
    """The treatment of the file of a deleted account.

    With ``RENAMED``, the request to delete it takes its place. With ``REMOVED``, the account
    returns if another server still has it.
    """

    REFUSED = "refused"
    RENAMED = "renamed"
    REMOVED = "removed"


@dataclass
class _Entry:
    digest: bytes
    #: epoch seconds, infinite for never
    expires: float


class AccountDirectory:
    """The JWTs in a directory, which is created if it does not exist.

    :param path: the directory.
    :param limit: maximum number of accounts; 0 for any number.
    :param evict: at the limit, delete the least recently used account; otherwise refuse new ones.
    :param ttl: seconds after its last use until a JWT is deleted; 0 to keep it until it expires.
    :param wall: returns epoch seconds.
    :param trusts: whether a stored JWT with this issuer is still valid. Otherwise, an older one may
        replace it.
    :param decode: verifies the JWT of an account.
    :param scan: read the directory at once. Otherwise :meth:`scan` must be called in a thread,
        directly after preloading. JWTs can be loaded before that.
    :param system_account: its name, for :attr:`is_new`.
    :raises OSError: the directory cannot be used.
    """

    _log = Logger()

    def __init__(
        self,
        path: str,
        *,
        deletion: Deletion = Deletion.REFUSED,
        limit: int = 0,
        evict: bool = False,
        ttl: float = 0.0,
        wall: Callable[[], float] = time.time,
        trusts: Callable[[str], bool] = lambda issuer: True,
        decode: Callable[[str], AccountClaims] = decode_account,
        scan: bool = True,
        system_account: str = "",
    ) -> None:
        self.path = Path(path).absolute()
        self.deletion = deletion
        self._limit = limit
        self._evict = evict
        self._ttl = ttl
        self._wall = wall
        self._trusts = trusts
        self._decode = decode
        self._lock = threading.RLock()
        #: the least recently used accounts first
        self._entries: OrderedDict[str, _Entry] = OrderedDict()
        self._hash = bytes(_HASH_BYTES)
        self._scanned = False
        refuse_planted(self.path)
        self.path.mkdir(mode=_DIRECTORY_MODE, parents=True, exist_ok=True)
        self._system_account = system_account
        name = f"{system_account}{_EXTENSION}"
        self._seen = self.path / f"{name}{_SEEN}"
        #: whether the directory had never held the system account's JWT when it was opened
        self.is_new = not any(map(os.path.lexists, (self.path / name, self._seen)))
        if scan:
            self.scan()

    def __len__(self) -> int:
        return len(self._entries)

    # methods without the lock: a thread holds it while it writes a file, and the reactor must not
    # wait

    def hash(self) -> bytes:
        """Return 32 bytes that identify the set of JWTs: the XOR of their SHA-256.

        This method reads no file and does not block.
        """
        return self._hash

    def holds(self, key: str, token: bytes) -> bool:
        """Whether ``token`` is the stored JWT of the account. Reads no file and does not block."""
        entry = self._entries.get(key)
        return entry is not None and entry.digest == hashlib.sha256(token).digest()

    def names(self) -> list[str]:
        """Return the sorted names of the accounts."""
        with self._lock:
            return sorted(self._entries)

    def load(self, key: str) -> str:
        """Return the JWT of an account, ``""`` if there is none.

        :raises pubsub.errors.CredentialsError: ``key`` is not the public key of an account.
        :raises OSError: the file cannot be read.
        """
        path = self._file(key)
        with self._lock:
            try:
                token = self._read(path)
            except FileNotFoundError:
                return ""
            self._used(key)
            return token

    def save(self, key: str, token: str, claims: AccountClaims | None = None) -> bool:
        """Store a JWT in any case; return whether it differs from the stored one.

        :param claims: its claims, if the JWT has been decoded already.
        :raises pubsub.errors.CredentialsError: the JWT is empty, or the directory is full.
        :raises OSError: the file cannot be written.
        """
        path = self._file(key)
        if not token:
            raise CredentialsError("invalid JWT")
        digest = hashlib.sha256(token.encode("utf-8")).digest()
        with self._lock:
            if self._limit and not self._scanned and not path.exists():
                # the number of accounts must be known now
                self.scan()
            entry = self._entries.get(key)
            if entry is not None:
                self._used(key)
                if entry.digest == digest:
                    return False
            elif self._limit > 0 and len(self._entries) >= self._limit:
                self._make_room()
            self._write(path, token)
            self._track(key, digest, self._claims(token) if claims is None else claims)
            return True

    def save_if_newer(self, key: str, token: str, claims: AccountClaims | None = None) -> bool:
        """Store a JWT from another server or the configuration, unless the stored one was issued
        later, or the account was deleted after this one was issued.

        Of two JWTs from the same second, all servers keep the same one.

        :param claims: its claims, if the JWT has been decoded already.
        :return: whether it was stored.
        :raises pubsub.errors.CredentialsError: this is not a JWT of that account, or the directory
            is full.
        :raises OSError: the file cannot be written.
        """
        if claims is None:
            claims = self._decode(token)
        if claims.subject != key:
            raise CredentialsError("jwt subject nkey and provided nkey do not match")
        with self._lock:
            old = self.load(key)
            issued = self._issued(old)
            if (issued, old) >= (claims.issued_at, token) or self._is_deleted(key, claims):
                return False
            return self.save(key, token, claims)

    def update(self, key: str, token: str, claims: AccountClaims) -> bool:
        """Store a JWT that an administrator has sent; return whether it differs from the stored
        one.

        An older JWT would bring back signing keys that were removed, and revoked users.

        :param claims: its claims.
        :raises pubsub.errors.CredentialsError: the stored JWT was issued later, the account was
            deleted after this JWT was issued, or the directory is full.
        :raises OSError: the file cannot be written.
        """
        with self._lock:
            if self._issued(self.load(key)) > claims.issued_at:
                raise OutdatedJwt("jwt is older than the stored jwt, it must be re-issued")
            if self._is_deleted(key, claims):
                raise CredentialsError("jwt was deleted, it must be re-issued")
            return self.save(key, token, claims)

    def delete(self, key: str, request: str) -> bool:
        """Delete an account; return whether it existed.

        :param request: the verified JWT that requests the deletion.
        :raises pubsub.errors.CredentialsError: deletion is not allowed, or the account's JWT was
            issued after the request.
        :raises OSError: its file cannot be removed, or the request cannot be written.
        """
        if self.deletion is Deletion.REFUSED:
            raise CredentialsError("store is not set up to for delete")
        path, time = self._file(key), _issue_time(request)
        with self._lock:
            # Another worker may delete the file at any moment.
            try:
                exists, claims = True, self._claims(self._read(path))
            except FileNotFoundError:
                exists, claims = False, None
            if claims is not None and claims.issued_at > time:
                raise OutdatedJwt("jwt was re-issued after the delete")
            if self.deletion is Deletion.RENAMED and time >= self._deletion_time(key):
                self._write(path.with_name(path.name + _DELETED), request)
            path.unlink(missing_ok=True)
            self._forget(key)
            return exists

    def deletions(self) -> list[str]:
        """Return the sorted names of the accounts that were deleted."""
        ending = f"{_EXTENSION}{_DELETED}"
        return sorted(path.name[: -len(ending)] for path in self.path.glob(f"*{ending}"))

    def deletion_request(self, key: str) -> str:
        """Return the request that deleted the account, ``""`` if there is none.

        Older servers stored the JWT of the account in its place.

        :raises pubsub.errors.CredentialsError: ``key`` is not the public key of an account.
        :raises OSError: the file cannot be read.
        """
        path = self._file(key)
        try:
            return self._read(path.with_name(path.name + _DELETED))
        except FileNotFoundError:
            return ""

    def _deletion_time(self, key: str) -> int:
        return _issue_time(self.deletion_request(key))

    def _is_deleted(self, key: str, claims: AccountClaims) -> bool:
        """Whether the account was deleted after these claims were issued."""
        return 0 < self._deletion_time(key) >= claims.issued_at

    def _issued(self, token: str) -> int:
        """Return when a stored JWT was issued; -1 if it may be replaced by any other."""
        claims = self._claims(token)
        return -1 if claims is None or not self._trusts(claims.issuer) else claims.issued_at

    def packs(self, keys: Iterable[str] | None = None) -> Iterator[tuple[str, str]]:
        """Yield public key and JWT of each account that has not expired, sorted by key.

        :param keys: only of these accounts.
        """
        now = self._wall()
        for key in self.names() if keys is None else keys:
            with self._lock:
                try:
                    token = self._read(self._file(key))
                except OSError:
                    continue
            claims = self._claims(token)
            if token and not (claims is not None and 0 < claims.expires < now):
                yield key, token

    def expire(self) -> list[str]:
        """Remove expired files; return their accounts."""
        now = self._wall()
        with self._lock:
            late = [key for key, entry in self._entries.items() if entry.expires <= now]
            for key in late:
                with contextlib.suppress(OSError):
                    self._file(key).unlink()
                self._forget(key)
        return late

    # files

    def _file(self, key: str) -> Path:
        # The key becomes part of a path, which is safe because a public key contains neither dots
        # nor slashes.
        if not is_key_id(key, KeyKind.ACCOUNT):
            raise CredentialsError("invalid public key")
        return self.path / f"{key}{_EXTENSION}"

    def _read(self, path: Path) -> str:
        with path.open("rb") as file:
            raw = file.read(MAX_TOKEN_SIZE + 1)
        # if it is not text or too long, decoding it reports the error
        with contextlib.suppress(OSError):
            raw = as_utf8(raw)
        return raw.decode("utf-8", "replace").strip()

    def _write(self, path: Path, token: str) -> None:
        """Write a file atomically, and sync it to disk before returning."""
        handle, temporary = tempfile.mkstemp(prefix=".", suffix=".tmp", dir=self.path)
        try:
            with os.fdopen(handle, "wb") as file:
                file.write(token.encode("utf-8"))
                file.flush()
                sync_file(file.fileno())
            os.chmod(temporary, _FILE_MODE)
            os.replace(temporary, path)
        except BaseException:
            with contextlib.suppress(OSError):
                os.unlink(temporary)
            raise

    def scan(self) -> None:
        """Read the files in the directory. Files that are not a JWT of their account are logged and
        ignored.

        Further calls have no effect.
        """
        if self._scanned:
            return
        self._scanned = True
        for path in sorted(self.path.glob(f"*{_EXTENSION}")):
            try:
                with self._lock:
                    self._find(path)
            except (OSError, CredentialsError) as error:
                self._log.error(
                    "Skipped {path}: {error}", path=str(path), error=str(error) or "unreadable"
                )

    def _find(self, path: Path) -> None:
        key = path.name[: -len(_EXTENSION)]
        token = self._read(path)
        if not is_key_id(key, KeyKind.ACCOUNT):
            raise CredentialsError("its name is not the public key of an account")
        claims = self._decode(token)
        if claims.subject != key:
            raise CredentialsError("it is the JWT of another account")
        self._track(key, hashlib.sha256(token.encode("utf-8")).digest(), claims)

    # entries

    def _claims(self, token: str) -> AccountClaims | None:
        try:
            return self._decode(token)
        except CredentialsError:
            return None

    def _track(self, key: str, digest: bytes, claims: AccountClaims | None) -> None:
        if key == self._system_account and not self._seen.exists():
            # A read-only directory is usable, and the server cannot remove the JWT from it.
            with contextlib.suppress(OSError):
                self._write(self._seen, "")
        if self._ttl:
            expires = self._wall() + self._ttl
        else:
            expires = float(claims.expires if claims is not None else 0) or float("inf")
        before = self._entries.pop(key, None)
        self._entries[key] = _Entry(digest, expires)
        if before is not None:
            digest = _xor(digest, before.digest)
        self._hash = _xor(self._hash, digest)

    def _used(self, key: str) -> None:
        entry = self._entries.get(key)
        if entry is None:
            return
        self._entries.move_to_end(key)
        if self._ttl:
            entry.expires = self._wall() + self._ttl

    def _forget(self, key: str) -> None:
        entry = self._entries.pop(key, None)
        if entry is not None:
            self._hash = _xor(self._hash, entry.digest)

    def _make_room(self) -> None:
        if not self._evict:
            raise CredentialsError("jwt store is full")
        oldest = next(iter(self._entries))
        with contextlib.suppress(FileNotFoundError):
            self._file(oldest).unlink()
        self._forget(oldest)


def _issue_time(token: str) -> int:
    """Return the epoch seconds when a JWT of any kind was issued, 0 if it cannot be read."""
    try:
        time = written_claims(token).get("iat")
    except CredentialsError, InvalidJson, IndexError:
        return 0
    return time if isinstance(time, int) else 0


def _xor(one: bytes, other: bytes) -> bytes:
    return bytes(a ^ b for a, b in zip(one, other, strict=True))
