"""An S3 service whose answers a test determines."""

from __future__ import annotations

from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from threading import Thread

import pytest

from pubsub.jetstream.store import s3_client
from pubsub.jetstream.store.s3_archive import S3Archive
from pubsub.jetstream.store.s3_client import S3Client
from tests.support.s3 import KEYS

RIGHT = 206, {"Content-Range": "bytes 2-5/10"}, b"2345"
DENIED = 403, {}, b"<Error><Code>AccessDenied</Code></Error>"
STORED = 200, {}, b""


class Scripted(BaseHTTPRequestHandler):
    """Gives the answers of its server in turn, and repeats the last one."""

    protocol_version = "HTTP/1.1"

    def do_GET(self) -> None:
        self.server.bodies.append(self.rfile.read(int(self.headers.get("Content-Length", 0))))
        self.server.requests.append((self.command, self.path, self.headers))
        answers = self.server.answers
        status, headers, body = answers.pop(0) if len(answers) > 1 else answers[0]
        self.send_response(status)
        for name, value in {"Content-Length": len(body), "Connection": "close", **headers}.items():
            self.send_header(name, str(value))
        self.end_headers()
        self.wfile.write(body if self.command != "HEAD" else b"")

    do_DELETE = do_POST = do_PUT = do_HEAD = do_GET

    def log_message(self, *arguments) -> None:
        """Write nothing to standard error."""


@pytest.fixture
def service(monkeypatch):
    monkeypatch.setattr(s3_client, "_PAUSE", 0)
    with ThreadingHTTPServer(("127.0.0.1", 0), Scripted) as server:
        server.bodies, server.requests = [], []
        endpoint = f"http://127.0.0.1:{server.server_port}"
        server.options = {"bucket": "streams", "endpoint": endpoint, **KEYS}
        server.archive = S3Archive(S3Client(server.options), "streams")
        Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        yield server
        server.shutdown()
