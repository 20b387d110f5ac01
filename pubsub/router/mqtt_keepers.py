"""The keepers of a message from an MQTT client, and what their refusals mean; for both routers."""

from __future__ import annotations

import re

__all__ = [
    "COPY_OVERHEAD",
    "KEPT_BYTES",
    "RETAINED",
    "SESSIONS",
    "STREAM",
    "is_final",
    "is_over_quota",
]

#: The keepers, as bits. A ticket ends with the number of its answer, and one of these digits.
STREAM, RETAINED, SESSIONS = 1, 2, 4
#: The memory for the unanswered copies of an account, and what each takes besides its own bytes.
KEPT_BYTES, COPY_OVERHEAD = 64 * 1024 * 1024, 1024

_TOO_LONG = re.compile(rb'"description":"(?:subject too long|message too large)"')
#: These have the code of an invalid message, too: a full account, and a failing hook of 0.6.0.
_PASSING = re.compile(rb'"err_code":10002,|"description":"hook .* failed"')
#: The number of this error stands for any failure of a store, so only its text shows a quota.
_QUOTA = re.compile(
    rb'"description":"maximum (?:messages|keys) per prefix exceeded|^rate limit exceeded'
)


def is_final(keeper: int, refusal: bytes) -> bool:
    """Whether a keeper refuses the message itself, so that no repetition would be stored."""
    if _TOO_LONG.search(refusal, 0, 256):
        return True
    # for the session store, the code means that a message is out of order
    is_invalid = keeper != SESSIONS and refusal.startswith(b'{"error":{"code":400')
    return is_invalid and not _PASSING.search(refusal, 0, 256)


def is_over_quota(refusal: bytes) -> bool:
    """Whether a message was not stored because of the quota of its prefix, or a rate limit."""
    return _QUOTA.search(refusal, 0, 256) is not None
