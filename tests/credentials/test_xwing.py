"""Encrypted messages between curve keys with X-Wing."""

from __future__ import annotations

import pytest

from pubsub.credentials import xwing
from pubsub.credentials.xwing import CurvePublicKey
from pubsub.errors import CredentialsError
from tests.support.credentials.post_quantum import key_pair, sealed_message

SEEDS = bytes(range(32)), bytes(range(1, 33))


def public(seed: bytes) -> CurvePublicKey:
    # both sides only have to use the same digest, which is that of the ID
    return CurvePublicKey(xwing.public_key(seed), seed)


ONE, TWO = map(public, SEEDS)


def test_message_is_opened_by_its_recipient() -> None:
    for text in (b"", b"secret"):
        sealed = xwing.seal(text, SEEDS[0], ONE, TWO)
        assert len(sealed) == len(text) + 3560
        assert xwing.open_message(sealed, SEEDS[1], TWO, ONE) == text


def test_message_of_the_go_library_is_opened() -> None:
    pair = key_pair("curve")
    assert pair.open(sealed_message(), pair.public_key) == b"sealed by nkeys"


def test_message_for_or_from_others_is_refused() -> None:
    sealed = xwing.seal(b"secret", SEEDS[0], ONE, TWO)
    for seed, recipient, sender in (
        (SEEDS[0], ONE, TWO),
        (SEEDS[1], TWO, TWO),
        (SEEDS[1], TWO, CurvePublicKey(TWO.raw, ONE.digest)),
    ):
        with pytest.raises(CredentialsError, match="could not decrypt input"):
            xwing.open_message(sealed, seed, recipient, sender)


@pytest.mark.parametrize("place", [4, 1092, 1123, 2000, -1])
def test_changed_message_is_refused(place: int) -> None:
    sealed = bytearray(xwing.seal(b"secret", SEEDS[0], ONE, TWO))
    sealed[place] ^= 1
    with pytest.raises(CredentialsError, match="could not decrypt input"):
        xwing.open_message(bytes(sealed), SEEDS[1], TWO, ONE)


def test_other_formats_are_refused() -> None:
    sealed = xwing.seal(b"", SEEDS[0], ONE, TWO)
    for text in (b"", b"xkv1" + sealed[4:], sealed[:-1]):
        with pytest.raises(CredentialsError, match="not in the format xkv2"):
            xwing.open_message(text, SEEDS[1], TWO, ONE)


def test_invalid_recipient_is_refused() -> None:
    invalid = CurvePublicKey(b"\xff" * len(TWO.raw), TWO.digest)
    with pytest.raises(CredentialsError, match="curve key of the recipient is invalid"):
        xwing.seal(b"", SEEDS[0], ONE, invalid)
