"""Selects messages of a stream by subject: for consumers, purges and message requests."""

from __future__ import annotations

import re
from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING

from zope.interface import implementer

from pubsub.jetstream.patterns import PatternTree, in_parts
from pubsub.router.subjects import has_wildcard, is_valid_pattern
from pubsub.steps import complete
from pubsub.store_interfaces import ISubjectFilter

if TYPE_CHECKING:
    from pubsub.steps import Steps

__all__ = ["SubjectFilter", "make_filter"]

#: The number of results that a filter caches. Most streams have fewer subjects.
_REMEMBERED = 65_536
#: The number of patterns, and their bytes, up to which a regular expression is faster than a tree.
#: Compiling a long one takes much longer.
_FEW, _SHORT = 4, 256
#: The regular expressions for one token, and for one or more tokens. No token is empty.
_TOKENS = {b"*": rb"[^.]+", b">": rb"[^.]+(?:\.[^.]+)*"}


@implementer(ISubjectFilter)
class SubjectFilter:
    """Selects subjects that match at least one of several patterns.

    :param patterns: subjects with or without wildcards; at least one. Texts are encoded when the
        filter is prepared, since there may be 100,000 of them.
    :ivar literal: the only subject that the filter selects, ``b""`` if there can be several.
    """

    __slots__ = ("_known", "_match", "literal", "patterns")

    def __init__(self, patterns: Sequence[bytes] | Sequence[str]) -> None:
        self.patterns: Sequence[bytes | str] = tuple(patterns)
        only = _encoded(patterns[0]) if len(patterns) == 1 else b""
        self.literal = b"" if has_wildcard(only) else only
        self._known: dict[bytes, bool] = {}
        self._match: Callable[[bytes], object] | None = None

    def prepare(self) -> Steps[None]:
        """Prepare a filter with many patterns in steps, as the first use would take long."""
        if self._match is None and not self.literal:
            self._match = yield from _matcher(self.patterns)

    def matches(self, subject: bytes) -> bool:
        """Whether messages with this subject are selected."""
        if self.literal:
            return subject == self.literal
        known = self._known.get(subject)
        if known is None:
            if self._match is None:
                self._match = complete(_matcher(self.patterns))
            known = bool(self._match(subject))
            if len(self._known) < _REMEMBERED:
                self._known[subject] = known
        return known


def _encoded(pattern: bytes | str) -> bytes:
    return pattern.encode() if isinstance(pattern, str) else pattern


def _matcher(patterns: Sequence[bytes | str]) -> Steps[Callable[[bytes], object]]:
    """Create a function whose result is true for subjects that match one of the patterns."""
    if len(patterns) <= _FEW and sum(map(len, patterns)) <= _SHORT:
        valid = [each for each in map(_encoded, patterns) if is_valid_pattern(each)]
        return re.compile(b"|".join(map(_expression, valid)) if valid else b"(?!)").fullmatch
    literals: set[bytes] = set()
    tree: PatternTree[int] = PatternTree()
    for each, pause in in_parts(map(_encoded, patterns)):
        if not has_wildcard(each):
            literals.add(each)
        elif is_valid_pattern(each):
            tree.add(each.decode("latin-1"), 0)
        if pause:
            yield
    return lambda subject: (
        subject in literals or any(True for _ in tree.covering(subject.decode("latin-1")))
    )


def _expression(pattern: bytes) -> bytes:
    """A regular expression for the subjects that match a valid pattern."""
    return rb"\.".join(_TOKENS.get(token) or re.escape(token) for token in pattern.split(b"."))


def make_filter(patterns: Sequence[str]) -> SubjectFilter | None:
    """Create a filter for these patterns; ``None`` if every subject matches."""
    wanted = [*filter(None, patterns)] if "" in patterns else patterns
    return SubjectFilter(wanted) if wanted and ">" not in wanted else None
