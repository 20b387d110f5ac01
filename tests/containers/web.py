"""Requests to the monitoring port of a container."""

from __future__ import annotations

import base64
import socket
from http.client import HTTPException
from typing import Any
from urllib.error import HTTPError
from urllib.request import ProxyHandler, Request, build_opener

from websockets.exceptions import InvalidStatus
from websockets.sync.client import connect

_TIMEOUT = 30


def _authorization(password: str) -> dict[str, str]:
    return {"Authorization": "Basic " + base64.b64encode(f"admin:{password}".encode()).decode()}


def get(url: str, password: str = "", accept: str = "*/*") -> tuple[int, str]:
    """The status and the body; 0 and no body if nothing answers."""
    headers = {"Accept": accept, **(_authorization(password) if password else {})}
    try:
        with build_opener(ProxyHandler({})).open(
            Request(url, None, headers), None, _TIMEOUT
        ) as page:
            return page.status, page.read().decode()
    except HTTPError as error:
        with error:
            return error.code, error.read().decode()
    except OSError, HTTPException:
        return 0, ""


def log_in(port: int, password: str) -> str:
    """Log in as the dashboard at localhost does; return PONG or the refusal."""
    origin: Any = f"http://localhost:{port}"
    try:
        with connect(
            f"ws://localhost:{port}/dashboard/login",
            sock=socket.create_connection(("127.0.0.1", port)),
            origin=origin,
            additional_headers=_authorization(password),
            open_timeout=_TIMEOUT,
        ) as page:
            page.send(b'CONNECT {"verbose":false}\r\nPING\r\n')
            while "PONG" not in page.recv(_TIMEOUT, decode=True):
                pass
            return "PONG"
    except InvalidStatus as error:
        return f"{error.response.status_code} {bytes(error.response.body).decode()}"
