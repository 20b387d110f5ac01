"""Runs npm's ``oidc-provider``, from the directory in ``NATS_JS``."""

from __future__ import annotations

import json
import os
import ssl
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from functools import cache
from pathlib import Path
from typing import Any
from urllib.parse import urlencode
from urllib.request import urlopen

import pytest
from cryptography.hazmat.primitives.asymmetric import rsa
from jwt.algorithms import RSAAlgorithm

from tests.support.certs import Authority
from tests.support.patience import PATIENCE


@cache
def rsa_key(name: str) -> rsa.RSAPrivateKey:
    return rsa.generate_private_key(65537, 2048)


def packages() -> Path:
    found = Path(os.environ.get("NATS_JS", ""))
    if not (found / "node_modules" / "oidc-provider").is_dir():
        pytest.skip("run npm install in examples/shop, and set NATS_JS to that directory")
    return found.absolute()


@contextmanager
def node(script: str, *arguments: str) -> Iterator[Any]:
    command = ["node", "--input-type=module", "-e", script, *arguments]
    with subprocess.Popen(
        command, cwd=packages(), stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True, bufsize=1
    ) as process:
        try:
            yield process
        finally:
            process.kill()


class Provider:
    def __init__(self, process: Any, ca_file: str | None) -> None:
        self._process, self.ca_file = process, ca_file
        self._tls = ssl.create_default_context(cafile=ca_file)
        self.use_key("first")

    def use_key(self, name: str | None) -> None:
        """Replace the signing key; without one, the provider drops all connections."""
        keys = name and [{**RSAAlgorithm.to_jwk(rsa_key(name), as_dict=True), "kid": name}]
        for key in keys or ():
            del key["key_ops"]
        self._process.stdin.write(json.dumps(keys) + "\n")
        self.url = self._process.stdout.readline().strip()
        assert self.url.startswith("http")

    def token(
        self, user: str = "ann", audience: str = "shop", seconds: int = 600, **claims: Any
    ) -> str:
        wanted = json.dumps({"audience": audience, "seconds": seconds, "claims": claims})
        form = {"grant_type": "client_credentials", "client_id": user, "client_secret": "secret"}
        body = urlencode({**form, "wanted": wanted}).encode()
        with urlopen(f"{self.url}/token", body, PATIENCE, context=self._tls) as response:
            return json.load(response)["access_token"]


@contextmanager
def running(authority: Authority | None = None) -> Iterator[Provider]:
    issued = authority and authority.issue("provider")
    files = (issued.cert_file, issued.key_file) if issued else ()
    with node(Path(__file__).with_suffix(".mjs").read_text(), *files) as process:
        yield Provider(process, authority and authority.cert_file)
