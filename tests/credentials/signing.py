"""Signs tokens with any header and payload, also invalid ones."""

from __future__ import annotations

import base64
import json

from tests.auth.jwt.world import signature


def part(value):
    raw = value if isinstance(value, bytes) else json.dumps(value).encode()
    return base64.urlsafe_b64encode(raw).decode().rstrip("=")


def signed(payload, signer, head=None, old=False):
    head = part(head or {"typ": "JWT", "alg": "ed25519-nkey"})
    body = part(payload)
    text = body if old else f"{head}.{body}"
    return f"{head}.{body}.{signature(signer.sign(text.encode()))}"
