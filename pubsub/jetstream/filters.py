"""Selects messages of a stream by subject: for consumers, purges and message requests."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from functools import lru_cache
from typing import TYPE_CHECKING

from zope.interface import implementer

from pubsub.jetstream.patterns import PatternTree, in_parts
from pubsub.router.subjects import has_empty_token, has_wildcard, is_valid_pattern
from pubsub.steps import complete
from pubsub.store_interfaces import ISubjectFilter

if TYPE_CHECKING:
    from pubsub.steps import Steps

__all__ = ["SubjectFilter", "make_filter", "make_filter_in_steps"]

#: The number of results that a filter with many patterns caches. Each consumer has its own, and the
#: subjects may have left the stream long ago.
_REMEMBERED = 4096
#: The number of patterns, and their bytes, up to which it is faster to try each than to use a tree.
_FEW, _SHORT = 4, 256
#: The number of patterns, and their bytes, up to which they are looked up in a tree of subjects.
#: Checking them takes about a millisecond.
_LISTED, _LISTED_BYTES = 2048, 256 * 1024


@implementer(ISubjectFilter)
class SubjectFilter:
    """Selects subjects that match at least one of several patterns.

    :param patterns: subjects with or without wildcards; at least one. Texts are encoded when the
        filter is prepared, since there may be 100,000 of them.
    :ivar literal: the only subject that the filter selects, ``b""`` if there can be several.
    :ivar valid_patterns: the encoded patterns without those that are invalid and match nothing;
        ``None`` if they are too many, or if only :meth:`matches` can tell what is selected.
    """

    __slots__ = ("_match", "literal", "patterns", "valid_patterns")

    def __init__(self, patterns: Sequence[bytes] | Sequence[str]) -> None:
        self.patterns: Sequence[bytes | str] = tuple(patterns)
        only = _encoded(patterns[0]) if len(patterns) == 1 else b""
        self.literal = b"" if has_wildcard(only) else only
        self.valid_patterns: tuple[bytes, ...] | None = None
        if self.literal:
            self.valid_patterns = None if has_empty_token(only) else (only,)
        elif len(patterns) <= _LISTED and sum(map(len, patterns)) <= _LISTED_BYTES:
            self.valid_patterns = tuple(filter(is_valid_pattern, map(_encoded, patterns)))
        self._match: Callable[[bytes], object] | None = None

    def prepare(self) -> Steps[None]:
        """Prepare a filter with many patterns in steps, as the first use would take long."""
        if self._match is None and not self.literal:
            self._match = yield from _matcher(self.patterns)

    def matches(self, subject: bytes) -> bool:
        """Whether messages with this subject are selected."""
        if self.literal:
            return subject == self.literal
        if self._match is None:
            self._match = complete(_matcher(self.patterns))
        return bool(self._match(subject))


def _encoded(pattern: bytes | str) -> bytes:
    return pattern.encode() if isinstance(pattern, str) else pattern


def _matcher(patterns: Sequence[bytes | str]) -> Steps[Callable[[bytes], object]]:
    """Create a function whose result is true for subjects that match one of the patterns."""
    if len(patterns) <= _FEW and sum(map(len, patterns)) <= _SHORT:
        # not at the top: ``extensions`` imports this module while it tries the compiled ones
        from pubsub.jetstream.subject_tree import matcher

        return matcher([each for each in map(_encoded, patterns) if is_valid_pattern(each)])
    literals: set[bytes] = set()
    tree: PatternTree[int] = PatternTree()
    for each, pause in in_parts(map(_encoded, patterns)):
        if not has_wildcard(each):
            literals.add(each)
        elif is_valid_pattern(each):
            tree.add(each.decode("latin-1"), 0)
        if pause:
            yield

    @lru_cache(_REMEMBERED)
    def matches(subject: bytes) -> bool:
        if has_empty_token(subject):
            return False
        text = subject.decode("latin-1")
        if ">" in text:
            # in a subject, this is one token, which only wildcards match
            text = ".".join(["*" if token == ">" else token for token in text.split(".")])
        return subject in literals or any(True for _ in tree.covering(text))

    return matches


def make_filter(patterns: Sequence[str]) -> SubjectFilter | None:
    """Create a filter for these patterns; ``None`` if every subject matches."""
    wanted = [*filter(None, patterns)] if "" in patterns else patterns
    return SubjectFilter(wanted) if wanted and ">" not in wanted else None


def make_filter_in_steps(patterns: Sequence[str]) -> Steps[tuple[list[str], SubjectFilter | None]]:
    """Return the patterns that are not empty, and their prepared filter.

    A direct get can have 250,000, for which :func:`make_filter` would take too long at once.
    """
    kept: list[str] = []
    selects_all = False
    for start in range(0, len(patterns), _LISTED):
        if start:
            yield
        part = patterns[start : start + _LISTED]
        # an empty pattern matches nothing here, unlike an empty filter
        kept += filter(None, part)
        selects_all |= ">" in part
    if selects_all or not kept:
        return kept, None
    selected = SubjectFilter(kept)
    yield from selected.prepare()
    return kept, selected
