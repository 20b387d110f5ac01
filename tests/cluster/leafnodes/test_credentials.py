"""Credentials that a leaf node sends to its hub."""

from __future__ import annotations

import pytest

from pubsub.cluster.leafnodes.credentials import credentials
from pubsub.config.options import LeafRemoteOptions, LeafUrl
from pubsub.credentials.nkeys import KeyPair
from pubsub.credentials.signatures import LEAF_NONCE, decode_signature, is_signed_by
from pubsub.errors import CredentialsError
from tests.support.credentials.post_quantum import key_pair

URL = LeafUrl("h")
FILE = (
    b"-----BEGIN NATS USER JWT-----\r\na.b.c\r\n------END NATS USER JWT------\r\n\r\n"
    b"************************* IMPORTANT *************************\r\n"
    b"-----BEGIN USER NKEY SEED-----\r\n%b\r\n------END USER NKEY SEED------\r\n"
)


def test_without_credentials_nothing_is_sent() -> None:
    assert credentials(LeafRemoteOptions((URL,)), URL, "n") == {}


def test_credentials_file_may_have_carriage_returns() -> None:
    remote = LeafRemoteOptions((URL,), credentials="f")
    seed = KeyPair.generate("U").seed.encode()
    shown = credentials(remote, URL, "n", lambda path: FILE % seed)
    assert shown["jwt"] == "a.b.c"
    assert len(shown["sig"]) == 86


@pytest.mark.parametrize(
    ("content", "complaint"),
    [
        (b"", "Credentials file malformed"),
        (b"-----BEGIN-----\na.b.c\n-----END-----\n", "Credentials file malformed"),
        (FILE % b"SUAXXX", "Credentials file has malformed seed"),
    ],
)
def test_error_about_a_credentials_file_does_not_show_its_content(
    content: bytes, complaint: str
) -> None:
    with pytest.raises(CredentialsError) as caught:
        credentials(LeafRemoteOptions((URL,), credentials="f"), URL, "n", lambda path: content)
    assert str(caught.value) == complaint


def test_missing_credentials_file_is_an_error() -> None:
    with pytest.raises(CredentialsError, match="open /nowhere/x: no such file or directory"):
        credentials(LeafRemoteOptions((URL,), credentials="/nowhere/x"), URL, "n")


def test_malformed_seed_is_an_error() -> None:
    remote = LeafRemoteOptions((URL,), nkey="SUAXXX")
    with pytest.raises(CredentialsError, match="Remote nkey has malformed seed"):
        credentials(remote, URL, "n")
    assert "SUAXXX" not in repr(remote)


def test_user_with_an_empty_password_is_no_token() -> None:
    url = LeafUrl("h", user="u", password="")
    assert credentials(LeafRemoteOptions((url,)), url, "n") == {"user": "u"}


def test_signature_with_a_post_quantum_key_is_only_for_leaf_nodes() -> None:
    pair = key_pair("user")
    shown = credentials(LeafRemoteOptions((URL,), nkey=pair.seed), URL, "n")
    assert shown["nkey"] == pair.public_key
    signature = decode_signature(shown["sig"])
    assert is_signed_by(pair.public_key, b"n", signature, LEAF_NONCE)
    assert not is_signed_by(pair.public_key, b"n", signature)
