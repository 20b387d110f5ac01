"""Post-quantum keys and JWTs that nats-server's own libraries have made (nkeys 0.5.1, jwt 2.9.1).

``keys`` has the seed and the ID of each key, and signatures by users of the nonce
``AAECAwQFBgcICQo``. ``tokens`` has JWTs that these keys have signed:

* ``operator`` signs with ``operator_signer``, too;
* ``account`` signs with ``scoped_signer``, whose users may only subscribe to ``news.>``, and with
  ``short_signer``, a key with Ed25519. It exports ``news.>``, which ``other_account`` imports with
  ``activation``;
* ``migrated_account`` has the ID of ``other_account``, but the key of ``account`` signs for it.
"""

from __future__ import annotations

import json
from functools import cache
from pathlib import Path
from typing import Any

from pubsub.credentials.nkeys import KeyPair

__all__ = ["NONCE", "key_pair", "made_id", "made_signature", "sealed_message", "token"]

NONCE = b"AAECAwQFBgcICQo"


@cache
def _made() -> Any:
    return json.loads(Path(__file__).with_suffix(".json").read_text("utf-8"))


@cache
def key_pair(name: str) -> KeyPair:
    """Return the keys with this name."""
    return KeyPair(_made()["keys"][name]["seed"])


def made_id(name: str) -> str:
    """Return the ID of a key as the library has computed it."""
    return str(_made()["keys"][name]["id"])


def made_signature(name: str) -> str:
    """Return a user's signature of the nonce, as in CONNECT."""
    return str(_made()["keys"][name]["signature"])


def sealed_message() -> bytes:
    """Return a message that ``curve`` has encrypted for itself."""
    return bytes.fromhex(_made()["sealed"])


def token(name: str) -> str:
    """Return the JWT with this name."""
    return str(_made()["tokens"][name])
