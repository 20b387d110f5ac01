"""Finds subjects that overlap among many, such as those of all streams in an account."""

from __future__ import annotations

from collections.abc import Hashable, Iterable, Iterator
from typing import Any, Generic, TypeVar

__all__ = ["PatternTree", "in_parts"]

Owner = TypeVar("Owner", bound=Hashable)
Subject = TypeVar("Subject", str, bytes)

_ANY = "*"
_REST = ">"
#: The key for the owners of the pattern that ends at a node. No token is empty.
_OWNERS = ""


#: The number of subjects between two steps.
_TOGETHER = 64
#: The length from which on a subject counts as several.
_USUAL = 64


def in_parts(subjects: Iterable[Subject]) -> Iterator[tuple[Subject, bool]]:
    """Return each subject, and whether the caller has to yield after it.

    A subject takes some microseconds, but one with hundreds of tokens takes a millisecond.
    """
    size = 0
    for subject in subjects:
        size += max(len(subject), _USUAL)
        last = size >= _TOGETHER * _USUAL
        yield subject, last
        if last:
            size = 0


class PatternTree(Generic[Owner]):
    """Valid subjects with or without wildcards, each with the owners that added it."""

    def __init__(self) -> None:
        #: by token: the nodes of the next tokens
        self._root: dict[str, Any] = {}

    @property
    def is_empty(self) -> bool:
        """Whether it has no subject."""
        return not self._root

    def add(self, pattern: str, owner: Owner) -> None:
        """Add a subject."""
        node = self._root
        for token in pattern.split("."):
            node = node.setdefault(token, {})
        node.setdefault(_OWNERS, {})[owner] = None

    def remove(self, pattern: str, owner: Owner) -> None:
        """Remove a subject, if it was added."""
        tokens, path = pattern.split("."), [self._root]
        for token in tokens:
            path.append(path[-1].get(token, {}))
        if owner not in path[-1].get(_OWNERS, ()):
            return
        del path[-1][_OWNERS][owner]
        if not path[-1][_OWNERS]:
            del path[-1][_OWNERS]
        while tokens and not path.pop():
            del path[-1][tokens.pop()]

    def overlapping(self, pattern: str) -> Iterator[Owner]:
        """Find the owners of the subjects that can match the same message as this one. An owner may
        be found several times."""
        return _overlapping(self._root, pattern.split("."), 0) if self._root else iter(())

    def matching(self, subject: str) -> list[Owner]:
        """Find the owners of the subjects that match a message, in whose subject no token is a
        wildcard. An empty token matches wildcards."""
        found: list[Owner] = []
        nodes = [self._root]
        for token in subject.split("."):
            below = []
            for node in nodes:
                if _REST in node:
                    found += node[_REST][_OWNERS]
                if _ANY in node:
                    below.append(node[_ANY])
                if token in node and token not in (_OWNERS, _ANY, _REST):
                    below.append(node[token])
            if not below:
                return found
            nodes = below
        for node in nodes:
            found += node.get(_OWNERS, ())
        return found

    def covering(self, pattern: str) -> Iterator[Owner]:
        """Find the owners of the subjects that match everything that this one matches."""
        return _covering(self._root, pattern.split("."), 0)


def _overlapping(node: dict[str, Any], tokens: list[str], at: int) -> Iterator[Any]:
    if at == len(tokens):
        yield from node.get(_OWNERS, ())
        return
    token = tokens[at]
    if token == _REST:
        yield from _below(node)
        return
    if _REST in node:
        yield from node[_REST][_OWNERS]
    if token == _ANY:
        for each, child in node.items():
            if each not in (_OWNERS, _REST):
                yield from _overlapping(child, tokens, at + 1)
        return
    for each in (token, _ANY):
        if each in node:
            yield from _overlapping(node[each], tokens, at + 1)


def _covering(node: dict[str, Any], tokens: list[str], at: int) -> Iterator[Any]:
    if at == len(tokens):
        yield from node.get(_OWNERS, ())
        return
    if _REST in node:
        yield from node[_REST][_OWNERS]
    for each in {tokens[at], _ANY} - {_REST} if tokens[at] != _REST else ():
        if each in node:
            yield from _covering(node[each], tokens, at + 1)


def _below(node: dict[str, Any]) -> Iterator[Any]:
    """The owners of all longer subjects."""
    for token, child in node.items():
        if token != _OWNERS:
            yield from child.get(_OWNERS, ())
            yield from _below(child)
