"""Removes secrets from log lines, as a second line of defence.

The code that logs protocol lines removes the known secrets (fields of CONNECT). This module finds
others, such as in the text of an exception or from a plugin, by patterns. In doubtful cases, these
match too much rather than too little.
"""

from __future__ import annotations

import re

__all__ = ["REDACTED", "is_secret_name", "redact"]

#: nats-server's replacement text.
REDACTED = "[REDACTED]"

_NAMES = (
    "password|passwd|pass|auth_token|token|jwt|sig|nkey_seed|seed|secret|api_key|apikey|key_pass"
)

# Only the last of these is compiled at import; the module re compiles the others when a text is
#: suspect. ``"pass":"x"``, ``password = x``, ``token: 'x'``
_NAMED = (
    rf"""(?i)(?P<name>(?<![A-Za-z0-9_])["']?(?:{_NAMES})["']?\s*(?::|=)\s*)"""
    r"""(?P<value>\[REDACTED\]|"(?:[^"\\]|\\.)*"?|'(?:[^'\\]|\\.)*'?|[^\s,;&}\])"']+)"""
)
# Peers control much of the text, so each pattern must take linear time. For this, a match begins
#: only at the start of a run of the characters that it repeats. user information in a URL:
#: everything between ``://`` and ``@``
_URL = r"(?<=://)[^\s/@:\[\]]*(?::[^\s/@]*)?@"
#: three base64url parts, of which the first two are JSON objects
_JWT = r"(?<![A-Za-z0-9_-])eyJ[A-Za-z0-9_-]{8,}\.eyJ[A-Za-z0-9_-]+\.[A-Za-z0-9_-]*"
#: seeds of NKEYs: 58 characters of base32, or 61 for post-quantum keys
_SEED = r"\bS[ACNOUXP][A-Z2-7]{56}(?:[A-Z2-7]{3})?\b"
_SECRET_NAME = rf"(?i)(?:{_NAMES})\Z"
#: A fast check whether any of the patterns above can match a text, after ``casefold``: with
#: ``re.IGNORECASE``, the search takes several times as long.
_SUSPECT = re.compile(r"pass|token|jwt|sig|seed|secret|api_?key|://|eyj|s[acnouxp][a-z2-7]{56}")


def is_secret_name(name: str) -> bool:
    """Whether a structured field of that name contains a secret."""
    return re.match(_SECRET_NAME, name) is not None


def redact(text: str) -> str:
    """Replace everything in ``text`` that looks like a secret by :data:`REDACTED`."""
    # ``re.IGNORECASE`` also takes the Turkish forms of the letter i for it.
    if _SUSPECT.search(text.casefold()) is None and "\u0130" not in text and "\u0131" not in text:
        return text
    text = re.sub(_NAMED, _blank_value, text)
    text = re.sub(_URL, f"{REDACTED}@", text)
    text = re.sub(_JWT, REDACTED, text)
    return re.sub(_SEED, REDACTED, text)


def _blank_value(match: re.Match[str]) -> str:
    value = match["value"]
    quote = value[0] if value[0] in "\"'" else ""
    return f"{match['name']}{quote}{REDACTED}{quote}"
