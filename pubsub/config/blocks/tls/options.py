"""The options of a ``tls`` block."""

from __future__ import annotations

from dataclasses import dataclass

__all__ = [
    "CertificatePair",
    "OcspCacheOptions",
    "OcspOptions",
    "OcspPeerOptions",
    "TlsOptions",
]


@dataclass(frozen=True)
class CertificatePair:
    """One entry of ``tls { certs }``: PEM file paths."""

    cert_file: str
    key_file: str


@dataclass(frozen=True)
class OcspOptions:
    """``ocsp``: OCSP responses that the server staples to its own certificates."""

    #: ``auto``: for certificates that require it; ``must``: the same, and stop if one is revoked;
    #: ``always``: for all certificates, and stop if one is revoked; ``never``
    mode: str = "auto"
    #: responders to use instead of those in the certificate
    urls: tuple[str, ...] = ()
    #: seconds that the clock of a responder may be ahead
    allowed_clockskew: float = 30.0


@dataclass(frozen=True)
class OcspPeerOptions:
    """``tls { ocsp_peer }``: OCSP checks of the other side's certificate. Times are seconds."""

    #: for the answer of one responder
    ca_timeout: float = 2.0
    allowed_clockskew: float = 30.0
    #: only log the certificates that would be refused
    warn_only: bool = False
    unknown_is_good: bool = False
    allow_when_ca_unreachable: bool = False
    cache_ttl_when_next_update_unset: float = 3600.0


@dataclass(frozen=True)
class OcspCacheOptions:
    """``ocsp_cache``: the responses for certificates of others."""

    #: ``local`` or ``none``
    type: str = "local"
    #: relative to the working directory, as in nats-server
    local_store: str = "_rc_"
    preserve_revoked: bool = False
    #: seconds
    save_interval: float = 300.0


@dataclass(frozen=True)
class TlsOptions:
    """The ``tls`` block of the client listener."""

    cert_file: str = ""
    key_file: str = ""
    ca_file: str = ""
    #: require a client certificate signed by ``ca_file``
    verify: bool = False
    #: take the user from the client certificate; implies ``verify``
    verify_and_map: bool = False
    #: routes and gateways: the certificate has to name a server of ``routes`` or ``gateways``;
    #: implies ``verify``
    check_known_urls: bool = False
    #: accepted for compatibility with nats-server; only affects outgoing connections
    insecure: bool = False
    #: seconds for the handshake
    timeout: float = 2.0
    #: True: TLS starts before INFO. A number: the same, but INFO is sent in plain text if the
    #: client has not started TLS after that many seconds (``auto`` is 0.05)
    handshake_first: bool | float = False
    #: SHA-256 of the DER public keys (SubjectPublicKeyInfo) of accepted clients, lower-case
    #: hexadecimal; empty: any
    pinned_certs: frozenset[str] = frozenset()
    #: names as Go spells them (``TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256``); empty: the defaults
    cipher_suites: tuple[str, ...] = ()
    #: names as nats-server spells them (``X25519``, ``CurveP256``); empty: the defaults
    curve_preferences: tuple[str, ...] = ()
    #: ``"1.2"``, ``"1.3"`` or ``""`` for the default (1.2)
    min_version: str = ""
    #: handshakes a second, 0 for any number
    connection_rate_limit: int = 0
    #: more certificates, selected by the server name that the client requests
    certs: tuple[CertificatePair, ...] = ()
    #: verify the certificate of a client that presents one
    verify_optional: bool = False
    #: ``None``: no OCSP checks
    ocsp_peer: OcspPeerOptions | None = None

    @property
    def requires_certificate(self) -> bool:
        """Whether a port with this block refuses a peer without a certificate."""
        return bool(self.verify or self.verify_and_map or self.pinned_certs)
