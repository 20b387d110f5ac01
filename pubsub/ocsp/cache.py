"""The cache of OCSP responses for certificates of others (``ocsp_cache``)."""

from __future__ import annotations

import base64
import json
from collections import Counter
from collections.abc import Callable
from pathlib import Path
from threading import Lock
from typing import Any

from twisted.logger import Logger

from pubsub.config.options import OcspCacheOptions
from pubsub.ocsp.files import write_file
from pubsub.ocsp.responses import (
    GOOD,
    MAX_RESPONSE,
    REVOKED,
    UNKNOWN,
    CertificateStatus,
)
from pubsub.runtime.text_files import read_file
from pubsub.wire.gotime import rfc3339
from pubsub.wire.s2 import S2Reader, frames

__all__ = ["ResponseCache"]

_FILE = "cache.json"
#: Seconds after its expiry from which on a response is dropped: more than any allowed clock skew.
_OVERDUE = 24 * 3600


class ResponseCache:
    """Responses by the fingerprint of the certificate, in memory and in a file.

    The file is that of nats-server, in which each response is an S2 stream.

    :param wall: returns epoch seconds.
    """

    _log = Logger()

    def __init__(self, options: OcspCacheOptions, wall: Callable[[], float]) -> None:
        self.options = options
        self._wall = wall
        self._path = Path(options.local_store or OcspCacheOptions().local_store) / _FILE
        #: the fields of each response as in the file
        self._entries: dict[str, dict[str, Any]] = {}
        self._changed = False
        #: the contents that the file should have, and those of the last write
        self._latest = self._saved = b""
        self._writing = Lock()
        self._hits = self._misses = 0
        if self._enabled:
            self._load()

    @property
    def _enabled(self) -> bool:
        return self.options.type == "local"

    def find(self, key: str) -> bytes:
        """Return the response for a certificate, ``b""`` if there is none."""
        if not self._enabled:
            return b""
        entry = self._entries.get(key)
        if entry is None:
            self._misses += 1
            return b""
        self._hits += 1
        der = b""
        try:
            for chunk in S2Reader(MAX_RESPONSE).feed(base64.b64decode(entry["resp"])):
                if len(der := der + chunk) > MAX_RESPONSE:
                    return b""
        except ValueError:
            return b""
        return der

    def store(self, key: str, subject: str, found: CertificateStatus) -> None:
        """Store a response that was verified.

        :param subject: of the certificate, for readers of the file.
        """
        if not self._enabled:
            return
        self._changed = True
        self._entries[key] = {
            "subject": subject,
            "cached_at": rfc3339(round(self._wall())),
            "resp_status": found.status,
            "resp_expires": rfc3339(found.next_update) if found.next_update else _NO_TIME,
            "resp": base64.b64encode(frames(found.der, first=True)).decode("ascii"),
        }

    def drop(self, key: str) -> None:
        """Remove a response that is not valid any more, unless revocations are kept. The last
        :meth:`find` then counts as a miss."""
        self._hits -= 1
        self._misses += 1
        if self.options.preserve_revoked and self._entries[key]["resp_status"] == REVOKED:
            return
        self._changed = True
        del self._entries[key]

    def figures(self) -> dict[str, Any]:
        """Return ``ocsp_peer_cache`` of ``/varz``; empty without a cache."""
        if not self._enabled:
            return {}
        statuses = Counter(entry["resp_status"] for entry in self._entries.values())
        return {
            "cache_type": self.options.type,
            "cache_hits": self._hits,
            "cache_misses": self._misses,
            "cached_responses": len(self._entries),
            "cached_revoked_responses": statuses[REVOKED],
            "cached_good_responses": statuses[GOOD],
            "cached_unknown_responses": statuses[UNKNOWN],
        }

    def _load(self) -> None:
        try:
            entries = json.loads(read_file(str(self._path)))
            for key, entry in entries.items():
                entry["resp"], entry["resp_status"] = str(entry["resp"]), str(entry["resp_status"])
                self._entries[key] = entry
        except FileNotFoundError:
            pass
        except (OSError, ValueError, KeyError, TypeError, AttributeError) as error:
            self._entries = {}
            self._log.warn("Unable to load OCSP peer cache: {error}", error=error)

    def save(self, in_thread: Callable[..., object] | None = None) -> None:
        """Write the file if something has changed; in a thread, unless one is writing already."""
        if self._changed:
            self._drop_expired()
            self._changed, self._latest = False, json.dumps(self._entries).encode("ascii")
        if in_thread is None:
            self._write()
        elif self._latest is not self._saved and not self._writing.locked():
            in_thread(self._write)

    def _drop_expired(self) -> None:
        """Short-lived certificates do not return, so :meth:`drop` is never called for them."""
        oldest, preserves = rfc3339(self._wall() - _OVERDUE), self.options.preserve_revoked
        self._entries = {
            key: entry
            for key, entry in self._entries.items()
            if not _NO_TIME < str(entry.get("resp_expires", "")) < oldest
            or (preserves and entry["resp_status"] == REVOKED)
        }

    def _write(self) -> None:
        with self._writing:
            if self._latest is not self._saved:
                self._saved = self._latest
                try:
                    write_file(self._path, self._saved)
                except OSError as error:
                    self._log.error("Unable to save OCSP peer cache: {error}", error=error)


#: Go's text for a time that is not set
_NO_TIME = "0001-01-01T00:00:00Z"
