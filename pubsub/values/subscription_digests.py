"""Names a subscription without telling its subject.

With the inbox of a worker, a client could send it false jobs. So the info of a consumer has only
digests, which a user who may list connections resolves with a ``CONNZ`` request.
"""

from __future__ import annotations

from hashlib import blake2s

__all__ = ["subscription_digest"]


def subscription_digest(subject: bytes, queue: bytes = b"") -> str:
    """Return 16 hex digits for a subject, which may have wildcards, and a queue group."""
    return blake2s(b"%b %b" % (subject, queue), digest_size=8).hexdigest()
