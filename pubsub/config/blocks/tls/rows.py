"""The rows about encryption: tls blocks, OCSP."""

from __future__ import annotations

from typing import Any

from pubsub.config.row import Flag, Option
from pubsub.config.row import ValueKind as K

__all__ = ["ROWS", "tls_rows"]

_CERT_STORE = "the Windows certificate store"
_SECONDS = {"unit": "seconds"}


def _tls(name: str, kind: K, description: str, **keywords: Any) -> Option:
    keywords.setdefault("reloadable", True)
    return Option(f"tls.{name}", kind, description, **keywords)


def _flag(name: str, argument: str, description: str) -> Flag:
    return Flag((name,), argument, "TLS", description)


_TLS_BLOCK = (
    Option(
        "tls",
        K.BLOCK,
        "TLS for clients",
        reloadable=True,
        flag=_flag("tls", "", "Enable TLS, do not verify clients"),
    ),
    _tls(
        "cert_file",
        K.STRING,
        "Server certificate file",
        flag=_flag("tlscert", "<file>", "Server certificate file"),
    ),
    _tls(
        "key_file",
        K.STRING,
        "Private key for server certificate",
        flag=_flag("tlskey", "<file>", "Private key for server certificate"),
    ),
    _tls(
        "ca_file",
        K.STRING,
        "Client certificate CA for verification",
        flag=_flag("tlscacert", "<file>", "Client certificate CA for verification"),
    ),
    _tls(
        "verify",
        K.BOOL,
        "Verify client certificates: true, false, or optional to verify only those that are sent",
        flag=_flag("tlsverify", "", "Enable TLS, verify client certificates"),
    ),
    _tls("insecure", K.BOOL, "Do not verify the servers that this one connects to"),
    _tls(
        "timeout", K.SECONDS, "Time limit for the handshake", unit="seconds", zero_is_default=True
    ),
    _tls(
        "handshake_first",
        K.ANY,
        'Handshake before INFO: true, false, "auto", or how long to wait for it before INFO',
        aliases=("first", "immediate"),
        since="2.10",
    ),
    _tls(
        "pinned_certs",
        K.STRINGS,
        "SHA-256 of the public keys of accepted clients, hexadecimal",
    ),
    _tls("cipher_suites", K.STRINGS, "Cipher suites, see --help_tls"),
    _tls("curve_preferences", K.STRINGS, "Elliptic curves, see --help_tls"),
    _tls("min_version", K.CHOICE, "Minimum version of TLS", choices=("1.2", "1.3")),
    _tls(
        "connection_rate_limit",
        K.INTEGER,
        "Maximum number of handshakes per second; 0 for no limit",
        since="2.7",
        minimum=0,
        reloadable=False,
        go_name="TLSRateLimit",
    ),
    _tls(
        "certs",
        K.LIST,
        "Additional certificates, selected by the requested server name",
        aliases=("certificates",),
    ),
    _tls("certs.cert_file", K.STRING, "Server certificate file", attribute=None),
    _tls("certs.key_file", K.STRING, "Private key of the certificate", attribute=None),
    _tls(
        "allow_insecure_cipher_suites",
        K.BOOL,
        "Accept cipher suites that are known to be weak",
        default=False,
        attribute=None,
    ),
    _tls(
        "verify_and_map",
        K.BOOL,
        "Verify client certificates, and use the name in them as the user",
        reloadable=False,
        go_name="TLSMap",
    ),
    _tls(
        "verify_cert_and_check_known_urls",
        K.BOOL,
        "Require a certificate with the host name of a configured "
        "route or gateway; not for clients",
        reloadable=False,
        attribute="check_known_urls",
        go_name="TLSCheckKnownURLs",
    ),
    _tls(
        "ocsp_peer",
        K.ANY,
        "Check certificates of clients and leaf nodes with OCSP: true, false or a block",
        since="2.10",
        default=False,
    ),
    *(
        _tls(f"ocsp_peer.{name}", kind, description, default=default, attribute=None, **more)
        for name, kind, description, default, more in (
            ("verify", K.BOOL, "Enable the OCSP check", False, {}),
            ("ca_timeout", K.SECONDS, "Time limit for a responder", 2, _SECONDS),
            (
                "allowed_clockskew",
                K.SECONDS,
                "Tolerance for the times in responses",
                30,
                _SECONDS,
            ),
            ("warn_only", K.BOOL, "Log a failed check, and accept the connection", False, {}),
            ("unknown_is_good", K.BOOL, "Accept certificates with status unknown", False, {}),
            (
                "allow_when_ca_unreachable",
                K.BOOL,
                "Accept certificates without a response, unless one was revoked before",
                False,
                {},
            ),
            (
                "cache_ttl_when_next_update_unset",
                K.SECONDS,
                "Validity of responses without nextUpdate",
                3600,
                _SECONDS,
            ),
        )
    ),
    *(
        _tls(name, K.STRING, description, unsupported=_CERT_STORE)
        for name, description in (
            ("cert_store", "Certificate store of the operating system"),
            ("cert_match", "What to look for in the store"),
            ("cert_match_by", "Issuer, Subject or Thumbprint"),
            ("ca_certs_match", "CA certificates to look for in the store"),
            ("cert_match_skip_invalid", "Skip certificates that have expired"),
        )
    ),
)


def tls_rows(path: str, description: str, feature: str = "") -> tuple[Option, ...]:
    """The rows of the tls block at ``path``, for any listener but the clients'.

    :param description: describes the block itself.
    :param feature: the feature that the block belongs to, if that is not built yet.
    """
    return tuple(
        row.with_changes(
            path=path + row.path.removeprefix("tls"),
            description=description if row.path == "tls" else row.description,
            unsupported=feature or row.unsupported,
            attribute=None,
            reloadable=not feature,
            flag=None,
        )
        for row in _TLS_BLOCK
    )


ROWS = (
    *_TLS_BLOCK,
    Option(
        "allow_non_tls",
        K.BOOL,
        "Accept clients without TLS on the same port",
        since="2.2",
        go_name="AllowNonTLS",
    ),
    Option("ocsp", K.ANY, "OCSP stapling: true, false or a block", since="2.3", default=False,
           reloadable=True),
    Option("ocsp.mode", K.CHOICE, "When to staple", default="auto", attribute=None,
           choices=("auto", "always", "must", "never")),
    Option("ocsp.urls", K.STRINGS, "Responders to use instead of those in the certificate",
           aliases=("url",), attribute=None),
    Option("ocsp.allowed_clockskew", K.SECONDS, "How far a responder's clock may be ahead",
           since="2.15", default=30, unit="seconds", attribute=None),
    Option("ocsp_cache", K.ANY, "Cache of OCSP responses for ocsp_peer: true, false or a block",
           since="2.10", default=True, reloadable=True),
    Option("ocsp_cache.type", K.CHOICE, "Cache in memory and in a file, or not at all",
           default="local",
           choices=("none", "local"), attribute=None),
    Option("ocsp_cache.local_store", K.STRING, "Directory of the cache file", default="_rc_",
           attribute=None),
    Option("ocsp_cache.preserve_revoked", K.BOOL, "Keep revocations permanently", default=False,
           attribute=None),
    Option("ocsp_cache.save_interval", K.SECONDS, "Time between writes of the cache file",
           default=300, unit="seconds", attribute=None),
)  # fmt: skip
