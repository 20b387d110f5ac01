"""Validity, matching and overlap of subjects. Pure functions on ``bytes``.

A subject is a sequence of tokens, separated by dots. In a subscription the whole token ``*`` stands
for any one token and ``>``, as the last token, for one or more; ``foo*`` is an ordinary
token. In a published subject no character is special. (nats-server: ``sublist.go``.)
"""

from __future__ import annotations

__all__ = [
    "escape_line_breaks",
    "has_empty_token",
    "has_line_break",
    "has_wildcard",
    "intersection",
    "is_publishable",
    "is_subset",
    "is_read_request",
    "is_valid",
    "is_valid_literal",
    "is_valid_pattern",
    "is_watcher",
    "literal_prefix",
    "matches",
    "overlaps",
    "token_count",
    "tokens",
]

_ANY = b"*"
_REST = b">"
_SPACES = b" \t\n\r\f"


def tokens(subject: bytes) -> list[bytes]:
    """The tokens, empty ones included: ``b"a..b"`` has three."""
    return subject.split(b".")


def token_count(subject: bytes) -> int:
    """The number of tokens; 0 for the empty subject."""
    return subject.count(b".") + 1 if subject else 0


def has_empty_token(subject: bytes) -> bool:
    """Whether a token is empty: such a subject has no subscribers."""
    return not subject or subject[0] == 46 or subject[-1] == 46 or b".." in subject


def has_line_break(text: bytes) -> bool:
    """Whether it contains CR or LF, at which other servers and clients would split a line."""
    return 13 in text or 10 in text


def escape_line_breaks(subject: bytes) -> bytes:
    """A stored subject as a line or a header can have it: earlier releases stored CR and LF."""
    return subject.replace(b"\r", b"%0D").replace(b"\n", b"%0A")


def has_wildcard(pattern: bytes) -> bool:
    """Whether a whole token is ``*`` or ``>``."""
    # A search for a byte as a number takes a fraction of the time.
    if _ANY[0] not in pattern and _REST[0] not in pattern:
        return False
    row = pattern.split(b".")
    return _ANY in row or _REST in row


def literal_prefix(pattern: bytes) -> bytes:
    """The tokens before the first wildcard of a valid pattern, without a final dot."""
    dotted = b".%b." % pattern
    end = dotted.find(b".*.")
    return dotted[1 : end if end >= 0 else dotted.find(b".>.")]


def is_watcher(pattern: bytes) -> bool:
    """Whether a subscription is for all subjects, all inboxes, or a whole namespace such as
    ``$JS.>``. Neither a publisher nor a consumer waits for it."""
    first, *rest = tokens(pattern)
    is_wide = first in (b"*", b">") or (bool(rest) and first.startswith((b"_INBOX", b"_R_", b"$")))
    return is_wide and all(token in (b"*", b">") for token in rest)


def is_read_request(subject: bytes) -> bool:
    """Whether a message is a pull request or a direct get, with or without a JetStream domain."""
    return subject.startswith(b"$JS.") and (
        b".API.CONSUMER.MSG.NEXT." in subject or b".API.DIRECT.GET." in subject
    )


def is_valid_pattern(pattern: bytes) -> bool:
    """Whether a client may subscribe to it: no empty token, ``>`` only at the end."""
    if has_empty_token(pattern):
        return False
    return _REST[0] not in pattern or _REST not in pattern.split(b".")[:-1]


def is_valid(subject: bytes) -> bool:
    """Whether it is a valid pattern without white space (``IsValidSubject``)."""
    return is_valid_pattern(subject) and subject.translate(None, _SPACES) == subject


def is_valid_literal(subject: bytes) -> bool:
    """Whether a pedantic client may publish to it: no empty token and no wildcard."""
    return not has_empty_token(subject) and not has_wildcard(subject)


def is_publishable(subject: bytes) -> bool:
    """Whether the server may publish on a subject from a file or from the JSON of a client.

    White space would end the subject in the line for a subscriber. So a client could write lines
    that other clients take for those of the server.
    """
    return is_valid(subject) and not has_wildcard(subject)


def matches(subject: bytes, pattern: bytes) -> bool:
    """Whether a message published on ``subject`` reaches a subscription to ``pattern``.

    Nothing matches a subject, or a pattern, with an empty token.
    """
    if has_empty_token(subject) or not is_valid_pattern(pattern):
        return False
    return _covers(pattern.split(b"."), subject.split(b"."))


def _covers(pattern: list[bytes], row: list[bytes]) -> bool:
    for at, token in enumerate(pattern):
        if at == len(row):
            return False
        if token == _REST:
            return True
        if token != _ANY and token != row[at]:
            return False
    return len(row) == len(pattern)


def is_subset(subject: bytes, pattern: bytes) -> bool:
    """Whether ``pattern`` matches all subjects that ``subject``, itself maybe a pattern, matches.

    ``foo.*`` is a subset of ``foo.>``, not of ``foo.bar``.
    """
    if not is_valid_pattern(subject) or not is_valid_pattern(pattern):
        return False
    narrow, wide = subject.split(b"."), pattern.split(b".")
    for at, token in enumerate(wide):
        if at == len(narrow):
            return False
        if token == _REST:
            return True
        if narrow[at] == _REST or (token != _ANY and token != narrow[at]):
            return False
    return len(narrow) == len(wide)


def overlaps(one: bytes, other: bytes) -> bool:
    """Whether some subject matches both patterns (``SubjectsCollide``)."""
    if not is_valid_pattern(one) or not is_valid_pattern(other):
        return False
    left, right = one.split(b"."), other.split(b".")
    for mine, yours in zip(left, right):  # noqa: B905 (the lengths are compared below)
        if _REST in (mine, yours):
            return True
        if _ANY not in (mine, yours) and mine != yours:
            return False
    return len(left) == len(right)


def intersection(one: bytes, other: bytes) -> bytes:
    """Return the pattern for the subjects that match two valid ones; ``b""`` if there are none."""
    if other[-2:] in (b">", b".>") and one.startswith(other[:-1]):
        return one
    left, right = one.split(b"."), other.split(b".")
    common: list[bytes] = []
    for at, (mine, yours) in enumerate(zip(left, right, strict=False)):
        if b">" in (mine, yours):
            return b".".join(common + (right if mine == b">" else left)[at:])
        if mine != yours and b"*" not in (mine, yours):
            return b""
        common.append(yours if mine == b"*" else mine)
    return b".".join(common) if len(left) == len(right) else b""
