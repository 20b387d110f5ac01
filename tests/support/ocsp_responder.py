"""An OCSP responder for tests, in a thread, so that servers in other processes can use it, too."""

from __future__ import annotations

import base64
import datetime as dt
import threading
import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from types import TracebackType
from urllib.parse import unquote

from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.serialization import Encoding
from cryptography.x509 import ocsp

from tests.support.certs import Authority, Issued

STATUS = {
    "good": ocsp.OCSPCertStatus.GOOD,
    "revoked": ocsp.OCSPCertStatus.REVOKED,
    "unknown": ocsp.OCSPCertStatus.UNKNOWN,
}


def make_response(
    authority: Authority,
    certificate: x509.Certificate,
    status: str = "good",
    *,
    begins: float = -60.0,
    ends: float | None = 3600.0,
    signer: Issued | None = None,
    impostor: Issued | None = None,
) -> bytes:
    """Return a response that is valid from ``begins`` to ``ends`` seconds from now.

    :param signer: signs instead of the authority, and its certificate is in the response.
    :param impostor: signs instead of the authority, which the response does not reveal.
    """
    now = dt.datetime.now(dt.UTC).replace(microsecond=0)
    builder = ocsp.OCSPResponseBuilder().add_response(
        cert=certificate,
        issuer=authority.certificate,
        algorithm=hashes.SHA1(),
        cert_status=STATUS[status],
        this_update=now + dt.timedelta(seconds=begins),
        next_update=None if ends is None else now + dt.timedelta(seconds=ends),
        revocation_time=now if status == "revoked" else None,
        revocation_reason=None,
    )
    signing = signer or impostor or Issued(authority.certificate, authority.key, "", "")
    builder = builder.responder_id(ocsp.OCSPResponderEncoding.HASH, signing.certificate)
    if signer is not None:
        builder = builder.certificates([signer.certificate])
    return builder.sign(signing.key, hashes.SHA256()).public_bytes(Encoding.DER)


class OcspResponder:
    """Answers requests about the certificates of one authority.

    :ivar status: of each certificate that is not in ``statuses``.
    :ivar changes: keyword arguments for :func:`make_response`.
    :ivar delay: seconds before each answer.
    :ivar methods: the HTTP methods that are supported.
    :ivar requests: the method of each request, with the serial number in it.
    """

    def __init__(self, authority: Authority) -> None:
        self.authority = authority
        self.status = "good"
        self.statuses: dict[int, str] = {}
        self.changes: dict[str, object] = {}
        self.delay = 0.0
        self.methods = {"GET", "POST"}
        self.requests: list[tuple[str, int]] = []
        self.known: dict[int, x509.Certificate] = {}
        self._server = ThreadingHTTPServer(("127.0.0.1", 0), self._handler())
        self._server.daemon_threads = True
        self.url = f"http://127.0.0.1:{self._server.server_port}"
        self._thread = threading.Thread(target=self._server.serve_forever, args=(0.01,))

    def issue(self, name: str, **more: object) -> Issued:
        """Issue a certificate that names this responder."""
        issued = self.authority.issue(name, responder=self.url, **more)  # type: ignore[arg-type]
        self.known[issued.certificate.serial_number] = issued.certificate
        return issued

    def __enter__(self) -> OcspResponder:
        self._thread.start()
        return self

    def __exit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        traceback: TracebackType | None,
    ) -> None:
        self.stop()

    def stop(self) -> None:
        """Refuse all further connections."""
        if self._thread.is_alive():
            self._server.shutdown()
            self._thread.join()
            self._server.server_close()

    def answer(self, method: str, der: bytes) -> bytes:
        """Return the response to a request, ``b""`` for an HTTP error."""
        serial = ocsp.load_der_ocsp_request(der).serial_number
        self.requests.append((method, serial))
        time.sleep(self.delay)
        if method not in self.methods:
            return b""
        status = self.statuses.get(serial, self.status)
        return make_response(self.authority, self.known[serial], status, **self.changes)  # type: ignore[arg-type]

    def _handler(self) -> type[BaseHTTPRequestHandler]:
        responder = self

        class Handler(BaseHTTPRequestHandler):
            def do_GET(self) -> None:
                self._answer(base64.b64decode(unquote(self.path[1:])))

            def do_POST(self) -> None:
                self._answer(self.rfile.read(int(self.headers["Content-Length"])))

            def _answer(self, der: bytes) -> None:
                body = responder.answer(self.command, der)
                self.send_response(200 if body else 405)
                self.send_header("Content-Type", "application/ocsp-response")
                self.send_header("Content-Length", str(len(body)))
                self.end_headers()
                self.wfile.write(body)

            def log_message(self, *arguments: object) -> None:
                """Do not write to the terminal."""

        return Handler
