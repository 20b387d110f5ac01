"""The keepers of a message from an MQTT client, and what their refusals mean; for both routers."""

from __future__ import annotations

import re

__all__ = ["COPY_OVERHEAD", "KEPT_BYTES", "RETAINED", "SESSIONS", "STREAM", "is_final"]

#: The keepers, as bits. A ticket ends with the number of its answer, and one of these digits.
STREAM, RETAINED, SESSIONS = 1, 2, 4
#: The memory for the unanswered copies of an account, and what each takes besides its own bytes.
KEPT_BYTES, COPY_OVERHEAD = 64 * 1024 * 1024, 1024

_TOO_LONG = re.compile(rb'"description":"(?:subject too long|message too large)"')
#: These have the code of an invalid message, too: a full account, and a hook with an exception.
_PASSING = re.compile(rb'"err_code":10002,|"description":"hook .* failed"')


def is_final(keeper: int, refusal: bytes) -> bool:
    """Whether a keeper refuses the message itself, so that no repetition would be stored."""
    if _TOO_LONG.search(refusal, 0, 256):
        return True
    # for the session store, the code means that a message is out of order
    is_invalid = keeper != SESSIONS and refusal.startswith(b'{"error":{"code":400')
    return is_invalid and not _PASSING.search(refusal, 0, 256)
