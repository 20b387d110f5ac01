"""The image's HEALTHCHECK: requests ``PUBSUB_HEALTH_URL``, with ``PUBSUB_HEALTH_TOKEN`` if set.

Without a URL, it tries the usual monitoring port. A configuration may move, protect or omit that
port, so only a server error or a timeout fails the check then.
"""

from __future__ import annotations

import os
import ssl
import sys
from collections.abc import Mapping
from http.client import HTTPException
from urllib.error import HTTPError
from urllib.request import HTTPSHandler, ProxyHandler, Request, build_opener

DEFAULT_URL = "http://127.0.0.1:8222/healthz?js-server-only=true"
TIMEOUT = 5.0


def check(environment: Mapping[str, str]) -> tuple[bool, str]:
    """Return whether the check passes, and the text for ``docker inspect``."""
    url, token = environment.get("PUBSUB_HEALTH_URL"), environment.get("PUBSUB_HEALTH_TOKEN")
    headers = {"Authorization": f"Bearer {token}"} if token else {}
    # The server shares the environment, and would also trust a CA in SSL_CERT_FILE.
    ca_file = environment.get("PUBSUB_HEALTH_CA_FILE")
    try:
        context = ssl.create_default_context(cafile=ca_file) if ca_file else None
    except OSError as error:
        return False, f"PUBSUB_HEALTH_CA_FILE: {ca_file}: {error}"
    # Docker may set http_proxy in every container.
    opener = build_opener(ProxyHandler({}), HTTPSHandler(context=context))
    try:
        with opener.open(Request(url or DEFAULT_URL, headers=headers), timeout=TIMEOUT) as answer:
            return True, answer.read().decode(errors="replace")
    except HTTPError as error:
        with error:
            text = f"{error}: {error.read().decode(errors='replace')}"
        is_fault = error.code >= 500
    except (OSError, HTTPException, ValueError) as error:
        text = str(error)
        is_fault = isinstance(getattr(error, "reason", error), TimeoutError)
    if url or is_fault:
        return False, text
    return True, f"Not checked, since PUBSUB_HEALTH_URL is not set. {DEFAULT_URL}: {text}"


if __name__ == "__main__":
    passed, report = check(os.environ)
    sys.stdout.write(f"{report}\n")
    sys.exit(0 if passed else 1)
