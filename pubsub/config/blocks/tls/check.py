"""Checks OCSP options against the others."""

from __future__ import annotations

from pubsub.config.options import Options
from pubsub.config.places import Places

__all__ = ["validate_ocsp"]

#: nats-server's text
_NO_CERTIFICATES = (
    "OCSP peer verification for client connections requires TLS verify (mTLS) to be enabled"
)


def validate_ocsp(options: Options, places: Places) -> None:
    """Check that listeners with ``ocsp_peer`` require certificates.

    :raises InvalidOption: at the first error.
    """
    listeners = {
        "tls": options.tls,
        "websocket.tls": options.websocket.tls,
        "mqtt.tls": options.mqtt.tls,
        "http_gateway.tls": options.http_gateway.tls,
        "leafnodes.tls": options.leafnodes.tls,
    }
    for path, tls in listeners.items():
        if tls is not None and tls.ocsp_peer is not None and not tls.verify:
            raise places.error(_NO_CERTIFICATES, f"{path}.ocsp_peer", path)
