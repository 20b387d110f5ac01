"""Reads the monitoring pages of a server that has an ``http_url``, in any process."""

from __future__ import annotations

import json
from typing import Any
from urllib.error import HTTPError
from urllib.request import urlopen

from tests.support.patience import PATIENCE


def page_text(server: Any, path: str) -> str:
    """:raises HTTPError: the status is that of an error."""
    with urlopen(f"{server.http_url}/{path.removeprefix('/')}", timeout=PATIENCE) as answer:
        return answer.read().decode()


def page(server: Any, path: str) -> Any:
    """:raises HTTPError: the status is that of an error."""
    return json.loads(page_text(server, path))


def response(server: Any, path: str) -> tuple[int, str]:
    """Return the status and the text of a page, also those of an error."""
    try:
        with urlopen(f"{server.http_url}/{path.removeprefix('/')}", timeout=PATIENCE) as answer:
            return answer.status, answer.read().decode()
    except HTTPError as error:
        with error:
            return error.code, error.read().decode()


def health(server: Any, query: str = "") -> str:
    """Return the error of ``/healthz``; ``""`` if the server is healthy."""
    status, text = response(server, f"healthz{query}")
    return "" if status == 200 else json.loads(text).get("error") or text
