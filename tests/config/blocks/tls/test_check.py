"""OCSP options and the other options of a ``tls`` block."""

from __future__ import annotations

import pytest

from pubsub.config.build import configure
from pubsub.errors import ConfigError

TLS = "tls { cert_file: c, key_file: k, ocsp_peer: true %s }"
TEXT = "OCSP peer verification for client connections requires TLS verify (mTLS) to be enabled"


@pytest.mark.parametrize(
    ("text", "column"),
    [("%s", 34), ("websocket { port: 1, %s }", 55), ("leafnodes { port: 1, %s }", 55)],
)
def test_checks_need_certificates(text: str, column: int) -> None:
    with pytest.raises(ConfigError) as caught:
        configure(text=text % (TLS % ""), path="f")
    assert str(caught.value) == f"f:1:{column}: {TEXT}"
    configure(text=text % (TLS % ", verify: true, ca_file: ca"))


def test_remotes_always_have_certificates() -> None:
    text = "leafnodes { remotes: [ { url: 'tls://a', tls { ocsp_peer: true } } ] }"
    [remote] = configure(text=text).options.leafnodes.remotes
    assert remote.tls is not None
    assert remote.tls.ocsp_peer is not None
