"""The keys of a server: its id, signatures and encryption."""

from __future__ import annotations

import base64
import re
from binascii import crc_hqx
from collections.abc import Callable

import pytest
from nacl.public import Box, PrivateKey, PublicKey
from nacl.signing import SigningKey, VerifyKey
from zope.interface.verify import verifyObject

from pubsub.credentials.nkeys import KeyKind, encode_public_key
from pubsub.errors import CredentialsError
from pubsub.interfaces import IServerIdentity
from pubsub.process.identity import ServerIdentity, runtime_name

CURVE = KeyKind.CURVE


def fixed(seed: int) -> Callable[[int], bytes]:
    """Return a replacement of ``os.urandom`` with reproducible bytes, which differ for each
    call."""
    numbers = iter(range(seed, seed + 100))
    return lambda size: bytes([next(numbers)]) * size


def raw_key(text: str) -> bytes:
    return base64.b32decode(text)[1:-2]


def test_server_id_is_a_public_nkey() -> None:
    server_id = ServerIdentity().server_id
    assert re.fullmatch(r"N[A-Z2-7]{55}", server_id)
    raw = base64.b32decode(server_id)
    assert len(raw) == 35
    assert crc_hqx(raw[:-2], 0) == int.from_bytes(raw[-2:], "little")


def test_each_server_has_another_id() -> None:
    assert ServerIdentity().server_id != ServerIdentity().server_id


@pytest.mark.parametrize("seed", range(0, 250, 25))
def test_server_id_is_the_public_key_of_the_seed(seed: int) -> None:
    """Compared with PyNaCl."""
    server = ServerIdentity(fixed(seed))
    assert raw_key(server.server_id) == bytes(SigningKey(bytes([seed]) * 32).verify_key)


@pytest.mark.parametrize("seed", range(0, 250, 25))
def test_xkey_is_the_public_key_of_its_seed(seed: int) -> None:
    server = ServerIdentity(fixed(seed))
    assert raw_key(server.xkey) == bytes(PrivateKey(bytes([seed + 1]) * 32).public_key)


def test_signature_is_verified_with_the_server_id() -> None:
    server = ServerIdentity()
    signature = server.sign(b"claims")
    VerifyKey(raw_key(server.server_id)).verify(b"claims", signature)


def test_identity_provides_its_interface_and_does_not_show_its_seed() -> None:
    server = ServerIdentity(fixed(65))
    assert verifyObject(IServerIdentity, server)
    assert repr(server) == f"<ServerIdentity {server.server_id}>"


def test_sealed_data_is_opened_by_the_recipient() -> None:
    """In the format of nkeys: version, nonce, box."""
    server, service = ServerIdentity(), PrivateKey.generate()
    recipient = encode_public_key(CURVE, bytes(service.public_key))
    sealed = server.seal(b"who is it", recipient)
    assert sealed[:4] == b"xkv1"
    box = Box(service, PublicKey(raw_key(server.xkey)))
    assert box.decrypt(sealed[28:], sealed[4:28]) == b"who is it"
    assert b"who is it" not in sealed


def test_identity_opens_data_that_was_sealed_for_it() -> None:
    server, service = ServerIdentity(), PrivateKey.generate()
    box = Box(service, PublicKey(raw_key(server.xkey)))
    sender = encode_public_key(CURVE, bytes(service.public_key))
    nonce = b"n" * 24
    assert server.open(b"xkv1" + nonce + box.encrypt(b"it is me", nonce).ciphertext, sender) == (
        b"it is me"
    )


def test_two_identities_exchange_sealed_data() -> None:
    one, two = ServerIdentity(), ServerIdentity()
    assert two.open(one.seal(b"", two.xkey), one.xkey) == b""
    assert one.xkey.startswith("X")
    assert one.xkey is one.xkey


@pytest.mark.parametrize(
    "data",
    [b"", b"xkv1", b"xkv1" + b"n" * 24, b"xkv2" + b"n" * 40, b"xkv1" + b"n" * 60, b"\x00" * 100],
)
def test_malformed_sealed_data_is_refused(data: bytes) -> None:
    server, other = ServerIdentity(), ServerIdentity()
    with pytest.raises(CredentialsError):
        server.open(data, other.xkey)


def test_data_sealed_by_another_key_is_refused() -> None:
    server, other, third = ServerIdentity(), ServerIdentity(), ServerIdentity()
    with pytest.raises(CredentialsError, match="could not decrypt"):
        server.open(other.seal(b"x", server.xkey), third.xkey)


@pytest.mark.parametrize("key", ["", "X", "€", "N" * 56, "X" * 56, "XAB" * 1000])
def test_only_curve_keys_can_seal(key: str) -> None:
    server = ServerIdentity()
    with pytest.raises(CredentialsError, match="not a public curve key"):
        server.seal(b"x", key)
    with pytest.raises(CredentialsError, match="not a public curve key"):
        server.seal(b"x", server.server_id)


def test_runtime_name_includes_the_version() -> None:
    assert re.fullmatch(r"\w+ 3\.\d+\.\S+", runtime_name())
