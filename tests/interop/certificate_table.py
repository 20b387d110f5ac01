"""Certificates in the shapes that common tools issue, and the verdict that each must get.

The rows imitate the keys, subjects, extensions and chain files of those tools; none of them runs.
Each row has its own authorities, so one ``ca_file`` can hold what all rows trust.
"""

import datetime as dt
from dataclasses import dataclass, replace
from functools import cache
from ipaddress import ip_address

from cryptography import x509
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from cryptography.hazmat.primitives.hashes import SHA256
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat
from cryptography.x509.oid import ExtendedKeyUsageOID

from tests.support.certs import new_key

SERVER, CLIENT = ExtendedKeyUsageOID.SERVER_AUTH, ExtendedKeyUsageOID.CLIENT_AUTH
NAME = "certificate is not for"
UNKNOWN = "certificate signed by unknown authority"
DATES = "certificate has expired or is not yet valid"
USAGE = "certificate specifies an incompatible key usage"
URN = "URI:urn:uuid:00000000-0000-4000-8000-000000000007"
SPIFFE_ID = "URI:spiffe://example.test/ns/prod/sa/nats"
_USAGES = [
    "digital_signature",
    "content_commitment",
    "key_encipherment",
    "data_encipherment",
    "key_agreement",
    "key_cert_sign",
    "crl_sign",
    "encipher_only",
    "decipher_only",
]
_NAME_TYPES = {
    "DNS": x509.DNSName,
    "IP": lambda text: x509.IPAddress(ip_address(text)),
    "URI": x509.UniformResourceIdentifier,
    "email": x509.RFC822Name,
}


@dataclass(frozen=True)
class Row:
    #: The host that is dialled, and the alternative names of the certificate.
    host: str = "nats.test"
    names: str = "DNS:nats.test"
    #: ``None`` stands for the subject of the issuer.
    subject: str | None = "CN=nats.test"
    key: str = "ec"
    usages: str = "digital_signature"
    purposes: tuple = (SERVER, CLIENT)
    days: tuple = (-1, 30)
    has_key_identifiers: bool = True
    #: An extension that only the tool knows, and whether it is critical.
    private_extension: tuple = ()
    #: Who signs it, which certificates follow it in its file, and which are in ``ca_file``.
    issuer: str = "intermediate"
    sent: str = "intermediate"
    trusted: str = "root"
    intermediate_days: tuple = (-1, 30)
    #: The only domain for which the intermediate may sign.
    constraint: str = ""
    #: A part of the logged reason for each role, or ``""`` if the certificate is accepted.
    as_server: str = ""
    as_client: str = ""
    #: Whether nats-server accepts it regardless.
    is_known_difference: bool = False

    def but(self, refused="", **changes):
        return replace(self, **{"as_server": refused, "as_client": refused, **changes})


_RSA = {"key": "rsa", "usages": "digital_signature key_encipherment"}
CERT_MANAGER = Row(
    "nats-0.nats.prod.svc",
    "DNS:nats DNS:*.nats DNS:*.nats.prod DNS:*.nats.prod.svc",
    subject="",
    purposes=(),
    issuer="root",
    sent="",
    **_RSA,
)
VAULT = Row(key="rsa", usages=f"{_RSA['usages']} key_agreement", trusted="intermediate")
STEP = Row(private_extension=("1.3.6.1.4.1.37476.9000.64.1", False))
MKCERT = Row(
    "localhost",
    "DNS:localhost IP:127.0.0.1 IP:::1",
    "O=mkcert development certificate",
    issuer="root",
    sent="",
    **_RSA,
)
SPIFFE = Row(names=f"{SPIFFE_ID} DNS:nats.test", subject="O=SPIRE,C=US", usages=VAULT.usages)

ROWS = {
    "cert-manager": CERT_MANAGER,
    "cert-manager, short pod name": CERT_MANAGER.but(host="nats-0.nats"),
    "cert-manager, service name": CERT_MANAGER.but(host="nats"),
    "cert-manager, letter case": CERT_MANAGER.but(host="nats-0.nats", names="DNS:*.NATS"),
    "cert-manager, self-signed": CERT_MANAGER.but(subject="O=own", issuer="own", trusted="own"),
    "cert-manager, other namespace": CERT_MANAGER.but(host="nats-0.nats.dev.svc", as_server=NAME),
    "cert-manager, two labels": CERT_MANAGER.but(host="a.nats-0.nats", as_server=NAME),
    "cert-manager, no label": CERT_MANAGER.but(host="nats.prod", as_server=NAME),
    "cert-manager, bare wildcard": CERT_MANAGER.but(host="nats", names="DNS:*", as_server=NAME),
    "cert-manager, common name": Row(names="", as_server="the common name does not count"),
    "Vault, issuing CA": VAULT,
    "Vault, issuing CA not sent": VAULT.but(sent=""),
    "Vault, root sent": VAULT.but(sent="intermediate root"),
    "Vault, CA chain": VAULT.but(trusted="intermediate root"),
    "Vault, the certificate itself": VAULT.but(trusted="own"),
    "Vault, itself for another host": VAULT.but(trusted="own", host="nats", as_server=NAME),
    "Vault, sibling CA": VAULT.but(UNKNOWN, issuer="sibling", sent="sibling root"),
    "Vault, parent CA": VAULT.but(UNKNOWN, issuer="root", sent="root"),
    "Vault, expired CA": VAULT.but(DATES, intermediate_days=(-30, -1)),
    "Vault, client role": VAULT.but(purposes=(CLIENT,), as_server=USAGE),
    "Vault, permitted domain": VAULT.but(constraint="test"),
    "Vault, other domain": VAULT.but("name constraints", constraint="other.test"),
    "Vault, glob": VAULT.but(names="DNS:na*.test", as_server=NAME),
    "step-ca": STEP,
    "step-ca, Ed25519": STEP.but(key="ed25519"),
    "step-ca, device": STEP.but(names=f"{URN} email:ops@nats.test DNS:nats.test"),
    "step-ca, other device": STEP.but(names=f"DNS:device.test {URN}", as_server=NAME),
    "step-ca, URL of the host": STEP.but(
        names="URI:https://nats.test:8443/", subject="CN=device", as_server=NAME
    ),
    "step-ca, expired": STEP.but(DATES, days=(-2, -1)),
    "step-ca, not yet valid": STEP.but(DATES, days=(1, 2)),
    "step-ca, no chain": STEP.but(UNKNOWN, sent=""),
    "step-ca, critical extension": STEP.but("critical", private_extension=("1.2.3.4", True)),
    "mkcert": MKCERT.but(purposes=(SERVER,), as_client=USAGE),
    "mkcert -client": MKCERT,
    "mkcert, address": MKCERT.but(host="127.0.0.1"),
    "mkcert, other address": MKCERT.but(host="127.0.0.1", names="IP:127.0.0.2", as_server=NAME),
    "mkcert, underscore": MKCERT.but(host="nats_1", names="DNS:nats_1"),
    "mkcert, other machine": MKCERT.but(UNKNOWN, trusted=""),
    "SPIFFE, with a DNS name": SPIFFE,
    "SPIFFE": SPIFFE.but(names=SPIFFE_ID, as_server="names no host"),
    "SPIFFE, other trust domain": SPIFFE.but(UNKNOWN, trusted=""),
    "openssl, no key identifiers": Row(has_key_identifiers=False),
    "openssl, address as a name": Row("127.0.0.1", "DNS:127.0.0.1", as_server="as a DNS name"),
    "openssl, address wildcard": Row("127.0.0.1", "DNS:*.0.0.1", as_server=NAME),
    "openssl, subject of the CA": MKCERT.but(
        "needs key identifiers",
        key="ec",
        subject=None,
        has_key_identifiers=False,
        is_known_difference=True,
    ),
    "openssl, only encipherment": MKCERT.but(
        usages="key_encipherment", as_client="lacks digitalSignature", is_known_difference=True
    ),
}


@cache
def _own_key(kind):
    return Ed25519PrivateKey.generate() if kind == "ed25519" else new_key(kind)


def _usage(names):
    return x509.KeyUsage(*(each in names.split() for each in _USAGES)), True


def _own_extensions(row):
    yield x509.BasicConstraints(False, None), True
    yield _usage(row.usages)
    if row.purposes:
        yield x509.ExtendedKeyUsage(row.purposes), False
    if names := [each.split(":", 1) for each in row.names.split()]:
        typed = [_NAME_TYPES[kind](name) for kind, name in names]
        yield x509.SubjectAlternativeName(typed), row.subject == ""
    if row.private_extension:
        oid, is_critical = row.private_extension
        yield x509.UnrecognizedExtension(x509.ObjectIdentifier(oid), b"\x30\0"), is_critical


def issue(row, number):
    """Return the certificate with its chain and key, and what ``ca_file`` has, both as PEM."""
    keys = {each: new_key() for each in ("root", "intermediate", "sibling")}
    subjects = {each: f"CN={each} {number}" for each in keys}
    keys["own"] = _own_key(row.key)
    subjects["own"] = subjects[row.issuer] if row.subject is None else row.subject

    def sign(name, issuer, days, *extensions):
        public, now = keys[name].public_key(), dt.datetime.now(dt.UTC)
        builder = x509.CertificateBuilder(
            *(x509.Name.from_rfc4514_string(subjects[each]) for each in (issuer, name)),
            public,
            x509.random_serial_number(),
            *(now + dt.timedelta(each) for each in days),
        )
        if row.has_key_identifiers:
            signer = x509.AuthorityKeyIdentifier.from_issuer_public_key(keys[issuer].public_key())
            own = x509.SubjectKeyIdentifier.from_public_key(public)
            extensions += (own, False), (signer, False)
        for each in extensions:
            builder = builder.add_extension(*each)
        return builder.sign(keys[issuer], SHA256()).public_bytes(Encoding.PEM)

    ca = (x509.BasicConstraints(True, None), True), _usage("key_cert_sign crl_sign")
    limits = [
        (x509.NameConstraints([x509.DNSName(each)], None), True) for each in row.constraint.split()
    ]
    pems = {
        "root": sign("root", "root", (-1, 30), *ca),
        "intermediate": sign("intermediate", "root", row.intermediate_days, *ca, *limits),
        "sibling": sign("sibling", "root", (-1, 30), *ca),
        "own": sign("own", row.issuer, row.days, *_own_extensions(row)),
        "key": keys["own"].private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption()),
    }
    return [b"".join(map(pems.get, each.split())) for each in (f"own {row.sent} key", row.trusted)]
