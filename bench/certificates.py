"""A certificate authority and certificates of a server for the TLS rows, generated for each run."""

from __future__ import annotations

import datetime as dt
import ipaddress
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from cryptography import x509
    from cryptography.hazmat.primitives.asymmetric import ec, rsa

    PrivateKey = ec.EllipticCurvePrivateKey | rsa.RSAPrivateKey

__all__ = ["Certificates", "make"]


@dataclass(frozen=True)
class Certificates:
    """The paths of the PEM files."""

    authority: Path
    #: certificate and key of the server, by the kind of its key: ``ecdsa`` (P-256), ``rsa`` (2048)
    pairs: dict[str, tuple[Path, Path]]


def _certificate(
    name: str, key: PrivateKey, issuer: str, signer: ec.EllipticCurvePrivateKey
) -> x509.Certificate:
    from cryptography import x509
    from cryptography.hazmat.primitives import hashes
    from cryptography.x509.oid import NameOID

    now = dt.datetime.now(dt.UTC)
    addresses = [x509.DNSName("localhost"), x509.IPAddress(ipaddress.ip_address("127.0.0.1"))]
    builder = (
        x509.CertificateBuilder()
        .subject_name(x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, name)]))
        .issuer_name(x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, issuer)]))
        .public_key(key.public_key())
        .serial_number(x509.random_serial_number())
        .not_valid_before(now - dt.timedelta(days=1))
        .not_valid_after(now + dt.timedelta(days=7))
        .add_extension(x509.BasicConstraints(ca=name == issuer, path_length=None), critical=True)
        .add_extension(x509.SubjectAlternativeName(addresses), critical=False)
    )
    return builder.sign(signer, hashes.SHA256())


def make(directory: Path) -> Certificates:
    """Write the files into ``directory``.

    :raises ImportError: without the ``cryptography`` package.
    """
    from cryptography.hazmat.primitives import serialization
    from cryptography.hazmat.primitives.asymmetric import ec, rsa

    authority = ec.generate_private_key(ec.SECP256R1())
    keys: dict[str, PrivateKey] = {
        "ecdsa": ec.generate_private_key(ec.SECP256R1()),
        "rsa": rsa.generate_private_key(public_exponent=65537, key_size=2048),
    }
    pem = serialization.Encoding.PEM
    issuer = "pubsub bench"
    files = Certificates(directory / "ca.pem", {})
    files.authority.write_bytes(
        _certificate(issuer, authority, issuer, authority).public_bytes(pem)
    )
    for kind, key in keys.items():
        pair = directory / f"{kind}.pem", directory / f"{kind}.key"
        pair[0].write_bytes(_certificate("localhost", key, issuer, authority).public_bytes(pem))
        pair[1].write_bytes(
            key.private_bytes(pem, serialization.PrivateFormat.PKCS8, serialization.NoEncryption())
        )
        files.pairs[kind] = pair
    return files
