"""Tokens and credentials files in the format of ``nsc``."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, TypeVar

from pubsub.credentials import jwt
from pubsub.credentials.nkeys import KeyPair
from pubsub.wire.gojson import Fields

__all__ = ["encode", "format_credentials", "read"]

_T = TypeVar("_T")


def encode(claims: Mapping[str, Any], signer: KeyPair, issued_at: float | None = None) -> str:
    """Return a token with these claims, signed by this key."""
    return jwt.encode(claims, signer.public_key, signer.sign, issued_at)


def read(claims: type[_T], payload: Mapping[str, Any]) -> _T:
    """Parse the JSON of a token as claims of this class."""
    made: _T = claims.read(Fields(payload))  # type: ignore[attr-defined]
    return made


def format_credentials(token: str, seed: str) -> str:
    """Return the content of a ``.creds`` file with a user's token and seed."""
    return (
        f"-----BEGIN NATS USER JWT-----\n{token}\n------END NATS USER JWT------\n\n"
        "************************* IMPORTANT *************************\n"
        "NKEY Seed printed below can be used to sign and prove identity.\n"
        "NKEYs are sensitive and should be treated as secrets.\n\n"
        f"-----BEGIN USER NKEY SEED-----\n{seed}\n------END USER NKEY SEED------\n\n"
        "*************************************************************\n"
    )
