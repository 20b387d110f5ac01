"""The rule for matching subjects, and random patterns to test it with."""

from __future__ import annotations

from random import Random


def is_match(pattern: bytes, subject: bytes) -> bool:
    """The rule, token by token."""
    wanted, tokens = pattern.split(b"."), subject.split(b".")
    if wanted[-1] == b">" and len(tokens) >= len(wanted):
        wanted[-1:] = [b"*"] * (len(tokens) - len(wanted) + 1)
    if len(wanted) != len(tokens) or b"" in tokens:
        return False
    return all(each in (token, b"*") for each, token in zip(wanted, tokens, strict=True))


def pattern_for(random: Random, subject: bytes) -> bytes:
    """A valid pattern that is similar to a subject."""
    tokens = [each if each not in (b"", b">") else b"a" for each in subject.split(b".")]
    tokens = [b"*" if random.random() < 0.35 else each for each in tokens]
    if random.random() < 0.3:
        tokens[random.randrange(len(tokens)) :] = [b">"]
    return b".".join(tokens)
