"""NKeys: reading, writing and signing, as the public library does."""

from __future__ import annotations

import base64
import binascii
from collections.abc import Iterator

import nkeys
import pytest
from hypothesis import given
from hypothesis import strategies as st

from pubsub.credentials import nkeys as ours
from pubsub.credentials.algorithms import Algorithm
from pubsub.credentials.nkeys import (
    KeyKind,
    KeyPair,
    algorithm_of,
    decode_public_key,
    is_key_id,
    is_public_key,
    key_id,
    key_kind,
    looks_secret,
    read_key,
)
from pubsub.credentials.signatures import is_signed_by
from pubsub.errors import CredentialsError
from tests.support.credentials.post_quantum import key_pair, made_id

KINDS = {
    KeyKind.ACCOUNT: nkeys.PREFIX_BYTE_ACCOUNT,
    KeyKind.CLUSTER: nkeys.PREFIX_BYTE_CLUSTER,
    KeyKind.OPERATOR: nkeys.PREFIX_BYTE_OPERATOR,
    KeyKind.SERVER: nkeys.PREFIX_BYTE_SERVER,
    KeyKind.USER: nkeys.PREFIX_BYTE_USER,
}


def pair(kind: KeyKind) -> nkeys.KeyPair:
    return nkeys.from_seed(nkeys.encode_seed(b"7" * 32, KINDS[kind]))


def written(raw: bytes) -> str:
    checked = raw + binascii.crc_hqx(raw, 0).to_bytes(2, "little")
    return base64.b32encode(checked).decode().rstrip("=")


@pytest.mark.parametrize("kind", KINDS)
def test_key_of_the_nkeys_library_has_its_kind(kind: KeyKind) -> None:
    text = pair(kind).public_key.decode()
    assert key_kind(text) is kind
    assert decode_public_key(text)[1] == bytes(pair(kind)._keys.verify_key)
    assert is_public_key(text)
    assert is_public_key(text, kind)
    assert not is_public_key(text, KeyKind.CURVE)
    assert not looks_secret(text)


def test_curve_keys_begin_with_x() -> None:
    text = written(bytes([KeyKind.CURVE]) + bytes(32))
    assert text.startswith("X")
    assert is_public_key(text, KeyKind.CURVE)


@pytest.mark.parametrize("kind", KINDS)
def test_seed_is_no_public_key_and_looks_secret(kind: KeyKind) -> None:
    seed = bytes(pair(kind).seed).decode()
    assert not is_public_key(seed)
    assert looks_secret(seed)
    assert looks_secret(seed[:-1])


@pytest.mark.parametrize(
    ("text", "reason"),
    [
        ("", "a public key has 56 letters and digits"),
        ("U", "a public key has 56 letters and digits"),
        ("U" * 57, "a public key has 56 letters and digits"),
        ("u" * 56, "a public key is written in base32"),
        ("1" * 56, "a public key is written in base32"),
        ("ü" * 56, "a public key is written in base32"),
        ("U" * 56, "the checksum of the key is wrong"),
        # 18 << 3 is the kind of seeds, 25 << 3 is not a kind
        (written(bytes([18 << 3]) + bytes(32)), "it is not a public key"),
        (written(bytes([25 << 3]) + bytes(32)), "it is not a public key"),
        (written(bytes([(20 << 3) | 1]) + bytes(32)), "it is not a public key"),
    ],
)
def test_malformed_key_is_refused_and_not_shown(text: str, reason: str) -> None:
    with pytest.raises(ValueError, match=reason) as caught:
        decode_public_key(text)
    assert len(text) < 2 or text not in str(caught.value)
    assert key_kind(text) is None
    assert not is_public_key(text)


@given(st.integers(0, 55), st.sampled_from("ABCDEFGHIJKLMNOPQRSTUVWXYZ234567"))
def test_one_changed_character_is_detected(place: int, letter: str) -> None:
    good = pair(KeyKind.USER).public_key.decode()
    text = good[:place] + letter + good[place + 1 :]
    assert is_public_key(text) == (text == good)


@pytest.mark.parametrize("text", ["", "S", "SEED", "bob", "S" * 30, "S " * 30, "A" * 56])
def test_other_words_do_not_look_secret(text: str) -> None:
    assert not looks_secret(text)


LETTERS = ["O", "A", "U", "N"]


@pytest.mark.parametrize("letter", [*LETTERS, "X"])
def test_generated_key_has_its_kind(letter: str) -> None:
    pair = KeyPair.generate(letter)
    assert pair.public_key.startswith(letter)
    assert pair.seed.startswith(f"S{letter}")
    assert key_kind(pair.public_key) is ours.LETTERS[letter]


@pytest.mark.parametrize("letter", LETTERS)
def test_seeds_and_signatures_are_compatible_with_the_nkeys_library(letter: str) -> None:
    pair = KeyPair.generate(letter)
    theirs = nkeys.from_seed(pair.seed.encode())
    assert theirs.public_key.decode() == pair.public_key
    assert theirs.sign(b"text") == pair.sign(b"text")
    assert is_signed_by(pair.public_key, b"text", pair.sign(b"text"))


def test_seeds_of_the_nkeys_library_are_read() -> None:
    seed = nkeys.encode_seed(bytes(range(32)), nkeys.PREFIX_BYTE_USER).decode()
    assert KeyPair(f" {seed}\n").public_key == nkeys.from_seed(seed.encode()).public_key.decode()


def test_example_of_the_go_library_is_read() -> None:
    seed = "SUAKYRHVIOREXV7EUZTBHUHL7NUMHPMAS7QMDU3GTIUWEI5LDNOXD43IZY"
    theirs = nkeys.from_seed(bytearray(seed.encode())).public_key.decode()
    assert KeyPair(seed).public_key == theirs


def test_curve_key_encrypts_and_cannot_sign() -> None:
    pair = KeyPair.generate("X")
    assert is_public_key(pair.public_key, KeyKind.CURVE)
    with pytest.raises(CredentialsError, match="curve"):
        pair.sign(b"text")


def _damaged_seeds() -> Iterator[tuple[str, str]]:
    seed = KeyPair.generate("U").seed
    for text in (
        "",
        seed[:-1],
        seed + "A",
        seed.lower(),
        seed[:-1] + ("A" if seed[-1] != "A" else "E"),
        KeyPair.generate("U").public_key,
        "é" * 58,
    ):
        yield text, "not the seed of an NKEY"
    yield ours._encode(bytes([ours._SEED | 7, 31 << 3]) + bytes(32)), "unknown kind of key"


@pytest.mark.parametrize(("seed", "reason"), list(_damaged_seeds()))
def test_damaged_seed_is_refused_and_not_shown(seed: str, reason: str) -> None:
    with pytest.raises(CredentialsError, match=reason) as caught:
        KeyPair(seed)
    assert not seed or seed not in str(caught.value)


def test_repr_does_not_show_the_seed() -> None:
    pair = KeyPair.generate("U")
    assert pair.seed not in repr(pair)
    assert pair.public_key in repr(pair)


def test_shorter_key_with_padding_is_no_public_key() -> None:
    """It has a valid checksum and 56 characters."""
    body = bytes([KeyKind.USER]) + bytes(28)
    text = base64.b32encode(body + binascii.crc_hqx(body, 0).to_bytes(2, "little")).decode()
    assert len(text) == 56
    with pytest.raises(ValueError, match="checksum"):
        decode_public_key(text)


@pytest.mark.parametrize(
    ("name", "kind", "algorithm", "letters", "id_letters"),
    [
        ("user", KeyKind.USER, Algorithm.ML_DSA_44, 2108, 60),
        ("user65", KeyKind.USER, Algorithm.ML_DSA_65, 3132, 85),
        ("user87", KeyKind.USER, Algorithm.ML_DSA_87, 4156, 111),
        ("operator", KeyKind.OPERATOR, Algorithm.ML_DSA_65, 3132, 85),
        ("account", KeyKind.ACCOUNT, Algorithm.ML_DSA_44, 2108, 60),
        ("short_user", KeyKind.USER, Algorithm.ED25519, 56, 56),
    ],
)
def test_post_quantum_keys_and_ids_are_those_of_the_go_library(
    name: str, kind: KeyKind, algorithm: Algorithm, letters: int, id_letters: int
) -> None:
    pair = key_pair(name)
    public, short = pair.public_key, made_id(name)
    assert (len(public), len(short)) == (letters, id_letters)
    assert pair.id == short == key_id(public) == key_id(short)
    assert algorithm_of(public) is algorithm_of(short) is pair.algorithm is algorithm
    assert is_public_key(public, kind)
    assert is_key_id(short, kind)
    assert not is_key_id(short, KeyKind.CURVE)
    if algorithm.post_quantum:
        assert not is_key_id(public)
        assert not is_public_key(short)


@pytest.mark.parametrize("place", [0, 1, 3, 4, 30, -1])
def test_damaged_post_quantum_keys_are_refused(place: int) -> None:
    for text in (key_pair("user").public_key, made_id("user")):
        letters = list(text)
        letters[place] = "7" if letters[place] != "7" else "6"
        assert read_key("".join(letters)) is None
        assert read_key(text[:-1]) is None
        assert read_key(text + "A") is None
        assert read_key(text.lower()) is None
        assert read_key(f"{text}\n") is None


@pytest.mark.parametrize(
    ("head", "size"),
    [
        ("a3e1a1", 1312),  # a bit that means nothing
        ("a3e1a0", 1311),  # too short
        ("a3e1a8", 33),  # the ID is too long
        ("a3c1a0", 1312),  # not PQ
        ("a3e180", 1312),  # an unknown algorithm
        ("bbe1a0", 1312),  # a curve key with ML-DSA
        ("a3e160", 2528),  # a user with X-Wing
        ("cbe1a0", 1312),  # an unknown kind
    ],
)
def test_post_quantum_keys_with_a_wrong_head_are_refused(head: str, size: int) -> None:
    body = bytes.fromhex(head) + bytes(size)
    checksum = binascii.crc_hqx(body, 0).to_bytes(2, "little")
    text = base64.b32encode(body + checksum).decode("ascii").rstrip("=")
    assert read_key(text) is None


def test_post_quantum_pairs_are_generated_and_sign_for_a_purpose() -> None:
    pair = KeyPair.generate("A", Algorithm.ML_DSA_65)
    assert pair.seed.startswith("SAPQ3")
    assert KeyPair(pair.seed).public_key == pair.public_key
    assert repr(pair) == f"<KeyPair {pair.id}>"
    signature = pair.sign(b"x", b"purpose")
    assert is_signed_by(pair.public_key, b"x", signature, b"purpose")
    assert not is_signed_by(pair.public_key, b"x", signature)
    assert not is_signed_by(pair.id, b"x", signature, b"purpose")


def test_curve_keys_with_x_wing_encrypt_for_each_other() -> None:
    one, two = key_pair("curve"), KeyPair.generate("X", Algorithm.XWING)
    assert one.id == made_id("curve")
    assert is_public_key(one.public_key, KeyKind.CURVE)
    sealed = one.seal(b"secret", two.public_key)
    assert two.open(sealed, one.public_key) == b"secret"
    with pytest.raises(CredentialsError, match="a curve key cannot sign"):
        one.sign(b"x")
    for other in (KeyPair.generate("X").public_key, two.id, "x"):
        with pytest.raises(CredentialsError, match="not a public curve key with X-Wing"):
            one.seal(b"secret", other)


def test_damaged_post_quantum_seeds_are_refused() -> None:
    seed = key_pair("user").seed
    for damaged in (f"SUPQ7{seed[5:]}", f"{seed[:-1]}7"):
        with pytest.raises(CredentialsError, match="not the seed of an NKEY"):
            KeyPair(damaged)
    body = bytes.fromhex("951f0c00") + bytes(32)  # the letter after PQ is Y
    checksum = binascii.crc_hqx(body, 0).to_bytes(2, "little")
    text = base64.b32encode(body + checksum).decode("ascii").rstrip("=")
    with pytest.raises(CredentialsError, match="unknown kind of key"):
        KeyPair(text)
