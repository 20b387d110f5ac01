"""A web server for the pages that a browser loads."""

from __future__ import annotations

import threading
from functools import partial
from http.server import SimpleHTTPRequestHandler, ThreadingHTTPServer
from typing import Any


class _Pages(SimpleHTTPRequestHandler):
    """Serves files, and pages that are made for a test."""

    def __init__(self, *arguments: Any, pages: dict[str, str], **options: Any) -> None:
        self._pages = pages
        super().__init__(*arguments, **options)

    def do_GET(self) -> None:
        page = self._pages.get(self.path)
        if page is None:
            super().do_GET()
            return
        self.send_response(200)
        self.send_header("Content-Type", "text/html; charset=utf-8")
        self.end_headers()
        self.wfile.write(page.encode())

    def log_message(self, *arguments: object) -> None:
        """Log nothing."""


class Site:
    """A web server.

    :ivar pages: the pages by path.
    """

    def __init__(self, directory: str) -> None:
        self.pages = {"/favicon.ico": ""}
        handler = partial(_Pages, pages=self.pages, directory=directory)
        self._server = ThreadingHTTPServer(("127.0.0.1", 0), handler)
        self.url = f"http://127.0.0.1:{self._server.server_port}"
        self._thread = threading.Thread(target=self._server.serve_forever)
        self._thread.start()

    def close(self) -> None:
        self._server.shutdown()
        self._thread.join()
        self._server.server_close()
