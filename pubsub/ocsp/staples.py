"""OCSP stapling: the server sends the OCSP responses for its own certificates to its clients.

Theory of operation
===================

Each certificate has a :class:`Staple`. At the start of the server, its response is read from
``<store_dir>/ocsp/<SHA-256 of the certificate>``, or else requested from a responder::

    start       valid file, or a valid response      otherwise: the server does not start
    renewal     after half of the remaining time     error: try again after half of the rest
    revoked     modes always and must: the server    other modes: clients receive the response,
                stops                                and decide themselves

(nats-server: ``ocsp.go``, whose files are compatible.)
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING, Any

from cryptography import x509
from twisted.internet.defer import CancelledError, Deferred, ensureDeferred, execute
from twisted.logger import Logger

from pubsub.config.durations import format_duration
from pubsub.ocsp.files import write_file
from pubsub.ocsp.responses import (
    GOOD,
    CertificateStatus,
    OcspError,
    create_request,
    fingerprint,
    read_response,
    responders,
)
from pubsub.transport.certificates import LoadedCertificate, find_issuer_among, load_authorities
from pubsub.wire.gotime import rfc3339

if TYPE_CHECKING:
    from twisted.internet.interfaces import IDelayedCall

    from pubsub.ocsp.responders import ResponderClient

__all__ = ["Staple", "StapledCertificate", "find_issuer"]

#: seconds for one request, as in nats-server
TIMEOUT = 30.0
#: seconds between two requests if responses have no end
_DAY = 24 * 3600.0
#: seconds to wait after a response has expired
_EXPIRED = 120.0
#: the minimum time between two requests
_SHORTEST = 1.0


def find_issuer(loaded: LoadedCertificate, ca_file: str) -> x509.Certificate:
    """Return the certificate of the authority that issued a certificate.

    :param ca_file: searched if ``cert_file`` contains no chain.
    :raises OcspError: it is in neither file.
    """
    candidates = load_authorities(loaded.cert_file)[1:2]
    if not candidates and ca_file:
        candidates = load_authorities(ca_file)
    if issuer := find_issuer_among(loaded.certificate, candidates):
        return issuer
    raise OcspError(
        f"no issuers found: append the authority's certificate to {loaded.cert_file!r},"
        " or write its file as ca_file"
    )


@dataclass(frozen=True)
class StapledCertificate:
    """A certificate of this server, and the source of its responses."""

    #: the connections for which it is used, for the log
    kind: str
    loaded: LoadedCertificate
    issuer: x509.Certificate
    #: replace the responders in the certificate
    urls: Sequence[str] = ()
    #: stop the server if the certificate is revoked
    must_be_good: bool = False


class Staple:
    """The current response for one certificate.

    :param directory: of the files; ``None`` for none.
    :param wall: returns epoch seconds.
    :param revoked: called when the status is not ``good`` any more, in modes always and must.
    :param skew: returns the seconds that the clock of the responder may be ahead.
    :param in_thread: reads and writes the file.
    """

    _log = Logger()

    def __init__(
        self,
        subject: StapledCertificate,
        client: ResponderClient,
        clock: Any,
        wall: Callable[[], float],
        directory: Path | None,
        revoked: Callable[[], object],
        skew: Callable[[], float] = float,
        in_thread: Callable[..., Deferred[Any]] = execute,
    ) -> None:
        self.subject = subject
        self._client = client
        self._clock = clock
        self._wall = wall
        key = fingerprint(subject.loaded.certificate).hex()
        self._path = directory / key if directory is not None else None
        self._revoked = revoked
        self._skew = skew
        self._in_thread = in_thread
        self._current: CertificateStatus | None = None
        self._timer: IDelayedCall | None = None
        self._renewal: Deferred[None] | None = None

    def response(self) -> bytes:
        """Return the response for clients, ``b""`` while there is no valid one."""
        current = self._current
        if current is None or self._time_fault(current):
            return b""
        return current.der

    async def start(self) -> None:
        """Obtain the first response, and renew it from now on.

        :raises OcspError: there is none; or it is not ``good`` although it must be.
        """
        subject, where = self.subject, self.subject.loaded.cert_file
        try:
            stored = self._path and await self._in_thread(self._read_file)
            self._current = stored or await self._request()
        except OcspError as error:
            text = f"bad OCSP status update for certificate at {where!r}: {error}"
            raise OcspError(text) from None
        status = self._current.status
        if status != GOOD and subject.must_be_good:
            raise OcspError(f"found existing OCSP status for certificate at {where!r}: {status}")
        self._report("Found")
        self._plan()

    def stop(self) -> None:
        """Stop renewing the response."""
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None
        if self._renewal is not None:
            self._renewal.cancel()

    def _read_file(self) -> CertificateStatus | None:
        """Return the response in the file, ``None`` if that is missing or not valid any more."""
        if self._path is None:
            return None
        with suppress(OSError, OcspError):
            return self._check(self._path.read_bytes())
        return None

    def _check(self, der: bytes) -> CertificateStatus:
        subject = self.subject
        found = read_response(der, subject.loaded.certificate, subject.issuer)
        fault = self._time_fault(found)
        if fault:
            raise OcspError(fault)
        return found

    def _time_fault(self, found: CertificateStatus) -> str:
        """Return why a response is not valid now, ``""`` if it is."""
        now = self._wall()
        return found.time_fault(max(now, min(found.this_update, now + self._skew())))

    async def _request(self) -> CertificateStatus:
        """Request a response from the responders, one after the other.

        :raises OcspError: none has sent a valid one.
        """
        subject = self.subject
        urls = subject.urls or responders(subject.loaded.certificate)
        request = create_request(subject.loaded.certificate, subject.issuer)
        problem = "no available ocsp servers"
        for url in urls:
            try:
                found = self._check(await self._fetch(url, request))
            except OcspError as error:
                problem = f"exhausted ocsp servers: {url}: {error}"
            else:
                if self._path is not None:
                    await self._in_thread(self._write_file, self._path, found)
                return found
        raise OcspError(problem)

    async def _fetch(self, url: str, request: bytes) -> bytes:
        try:
            return await self._client.post(url, request, TIMEOUT)
        except OcspError:
            # some responders support only GET
            return await self._client.get(url, request, TIMEOUT)

    def _write_file(self, path: Path, found: CertificateStatus) -> None:
        try:
            write_file(path, found.der)
        except OSError as error:
            # the file only saves a request at the next start
            self._log.error("failed to write ocsp status: {error}", error=error)

    def _plan(self) -> None:
        self._timer = self._clock.callLater(self._next_request(), self._renew)

    def _next_request(self) -> float:
        """Return the seconds until the response should be renewed."""
        assert self._current is not None
        end = self._current.next_update
        if not end:
            return _DAY
        rest = end - self._wall()
        return max(rest / 2, _SHORTEST) if rest > 0 else _EXPIRED

    def _renew(self) -> None:
        self._timer = None
        self._renewal = ensureDeferred(self._renew_once())
        self._renewal.addErrback(lambda failure: failure.trap(CancelledError))

    async def _renew_once(self) -> None:
        try:
            self._current = await self._request()
        except OcspError as error:
            self._log.error(
                "Bad OCSP status update for certificate {where!r}: {error}, trying again in {next}",
                where=self.subject.loaded.cert_file,
                error=error,
                next=format_duration(round(self._next_request())),
            )
        else:
            self._report("Received")
            if self._current.status != GOOD and self.subject.must_be_good:
                self._revoked()
                return
        self._plan()

    def _report(self, how: str) -> None:
        """Log a new response."""
        assert self._current is not None
        status, end = self._current.status, self._current.next_update
        kind, where = self.subject.kind, self.subject.loaded.cert_file
        text = f"{how} OCSP status for {kind} certificate at {where!r}: {status}"
        if status != GOOD:
            self._log.error("{text}", text=text)
            return
        until = rfc3339(end) if end else "unknown"
        following = format_duration(round(self._next_request()))
        text = f"{text}, next update {until}, checking again in {following}"
        self._log.info("{text}", text=text)
