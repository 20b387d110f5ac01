"""Finds the subjects that match a pattern among millions, in a time that follows their number.

A subject is in two places:

*The tree* has a node for each sequence of tokens that subjects begin with. A subject belongs to the
``ends`` of the node for all its tokens but the last, so a level with a million keys needs no node.
Adding a subject adds at most one node: if it would need more, it becomes the ``tail`` of that
one, and stays there. So ``orders.ID.eu.paid.card`` takes one node for each id, not three.

*The list for its last token* has the subjects with as many tokens that end in the same way. It
finds ``*.email`` among a million first tokens.

Neither helps with a rare token between two wildcards, as in ``*.paid.*``, if the first wildcard
stands for very many tokens. A look-up gives up at a limit: then, and if very many subjects match,
it is better to compare them all, which can be done in steps.

``native/subject_tree.pyx`` is the compiled version.
"""

from __future__ import annotations

import re
import sys
from collections.abc import Callable, Collection, Iterator, Sequence
from itertools import islice
from typing import TYPE_CHECKING, TypeVar

from pubsub.jetstream.extensions import COMPILED
from pubsub.router.subjects import has_empty_token

__all__ = ["TokenTree", "matcher", "shrunk"]

#: The deepest level with nodes, which bounds recursion. Longer subjects are among its ``ends``.
_DEEPEST = 32
#: The limit with which both ways to find a pattern are tried first.
_FIRST_TRY = 64
#: The regular expressions for one token, and for one or more tokens. No token is empty.
_TOKENS = {b"*": rb"[^.]+", b">": rb"[^.]+(?:\.[^.]+)*"}
#: The removals from a dictionary after which its size is checked.
_CHECKED = 256
#: The bytes for each item from which on a dictionary is mostly empty; a growing one has up to 110.
_WASTEFUL = 256

_K = TypeVar("_K")
_V = TypeVar("_V")


def shrunk(items: dict[_K, _V]) -> dict[_K, _V]:
    """A dictionary after a removal, or a smaller copy: removals alone never free its memory.

    The copy takes less time than the last growth of the dictionary did.
    """
    if len(items) % _CHECKED != _CHECKED - 1 or sys.implementation.name != "cpython":
        return items
    return dict(items) if sys.getsizeof(items) > _WASTEFUL * len(items) else items


def matcher(patterns: Sequence[bytes]) -> Callable[[bytes], object]:
    """Create a function whose result is true for subjects that match one of a few short and valid
    patterns."""
    expressions = [
        rb"\.".join(_TOKENS.get(token) or re.escape(token) for token in pattern.split(b"."))
        for pattern in patterns
    ]
    return re.compile(b"|".join(expressions) if patterns else b"(?!)").fullmatch


def _is_match(wanted: list[bytes], subject: bytes) -> bool:
    """Whether a subject matches the tokens of a valid pattern."""
    tokens = subject.split(b".")
    if len(tokens) < len(wanted) or (len(tokens) > len(wanted) and wanted[-1] != b">"):
        return False
    pairs = zip(wanted, tokens, strict=False)
    return b"" not in tokens and all(each == token or each in _TOKENS for each, token in pairs)


def _last_token(subject: bytes) -> int:
    """The key of the list for a subject. Lists may share a key, as their subjects are compared."""
    return hash(subject[subject.rfind(b".") + 1 :]) + subject.count(b".")


class _Node:
    __slots__ = ("children", "ends", "tail")

    def __init__(self) -> None:
        self.children: dict[bytes, _Node] = {}
        self.ends: dict[bytes, None] = {}
        self.tail: bytes | None = None


class TokenTree:
    """A set of subjects."""

    def __init__(self) -> None:
        self._root = _Node()
        #: the lists for last tokens; most have only one subject
        self._alike: dict[int, bytes | dict[bytes, None]] = {}
        self._count = 0
        #: the bytes of all subjects, and the number of nodes below the root
        self.text_size = self.branches = 0
        #: what all subjects begin with; nothing if one has an empty token, which no pattern matches
        self._shared = b""

    def __len__(self) -> int:
        return self._count

    def add(self, subject: bytes) -> None:
        """Add a subject that the tree does not have."""
        if has_empty_token(subject):
            self._shared = b""
        elif not self._count:
            self._shared = subject
        elif not subject.startswith(self._shared):
            pairs = enumerate(zip(subject, self._shared, strict=False))
            self._shared = subject[: next((at for at, (a, b) in pairs if a != b), len(subject))]
        self._count += 1
        self.text_size += len(subject)
        self._add_to_node(subject)
        key = _last_token(subject)
        alike = self._alike.setdefault(key, subject)
        if isinstance(alike, dict):
            alike[subject] = None
        elif alike is not subject:
            self._alike[key] = {alike: None, subject: None}

    def _add_to_node(self, subject: bytes) -> None:
        node = self._root
        *tokens, rest = subject.split(b".", _DEEPEST)
        for depth, token in enumerate(tokens, 1):
            child = node.children.get(token)
            if child is None:
                child = node.children[token] = _Node()
                self.branches += 1
                if depth < len(tokens) or b"." in rest:
                    child.tail = subject
                    return
            node = child
        node.ends[subject] = None

    def remove(self, subject: bytes) -> None:
        """Remove a subject that the tree has."""
        path, tokens = [self._root], subject.split(b".", _DEEPEST)[:-1]
        for token in tokens:
            path.append(path[-1].children[token])
            if path[-1].tail == subject:
                path[-1].tail = None
                break
        else:
            del path[-1].ends[subject]
            path[-1].ends = shrunk(path[-1].ends)
        node = path.pop()
        while path and node.tail is None and not node.ends and not node.children:
            node = path.pop()
            del node.children[tokens[len(path)]]
            node.children = shrunk(node.children)
            self.branches -= 1
        self._count -= 1
        self.text_size -= len(subject)
        key = _last_token(subject)
        alike = self._alike[key]
        if isinstance(alike, dict) and len(alike) > 1:
            del alike[subject]
            self._alike[key] = shrunk(alike)
        else:
            del self._alike[key]
            self._alike = shrunk(self._alike)

    def covers(self, pattern: bytes) -> bool:
        """Whether all subjects are known to match a valid pattern."""
        return self._count > 0 and pattern.endswith(b".>") and self._shared.startswith(pattern[:-1])

    def matching(self, patterns: Collection[bytes], most: int) -> list[bytes] | None:
        """The subjects that match one of some valid patterns; ``None`` if that needs a look at
        more than ``most`` nodes and subjects."""
        found: dict[bytes, None] = {}
        for pattern in patterns:
            wanted = pattern.split(b".")
            seen = self._candidates(pattern, wanted, most)
            if seen is None:
                return None
            most -= len(seen)
            found.update({each: None for each in seen if each and _is_match(wanted, each)})
        return [*found]

    def _candidates(
        self, pattern: bytes, wanted: list[bytes], most: int
    ) -> Collection[bytes] | None:
        """At most so many subjects, with all that match; ``b""`` stands for a node."""
        if wanted[-1] not in _TOKENS:
            alike = self._alike.get(_last_token(pattern), {})
            listed = alike if isinstance(alike, dict) else [alike]
            if b"*" not in wanted:
                return [pattern] if pattern in listed else []
            if len(listed) <= min(most, _FIRST_TRY):
                return listed
            if len(listed) <= most:
                return _within(_walk(self._root, wanted, 0), len(listed)) or listed
        return _within(_walk(self._root, wanted, 0), most)


def _within(seen: Iterator[bytes], most: int) -> list[bytes] | None:
    taken = [*islice(seen, max(most, 0) + 1)]
    return taken if len(taken) <= most else None


def _walk(node: _Node, wanted: list[bytes], depth: int) -> Iterator[bytes]:
    """The subjects from a node on that may match a pattern; ``b""`` for each node without one."""
    yield node.tail or b""
    is_last = depth >= len(wanted) - 1
    if is_last or depth == _DEEPEST:
        yield from node.ends
    token = wanted[-1 if is_last else depth]
    if token == b">" or (token == b"*" and not is_last):
        for child in node.children.values():
            yield from _walk(child, wanted, depth + 1)
    elif not is_last and token in node.children:
        yield from _walk(node.children[token], wanted, depth + 1)


if COMPILED and not TYPE_CHECKING:
    from pubsub.jetstream.native.subject_tree import Matcher as matcher  # noqa: N813
    from pubsub.jetstream.native.subject_tree import TokenTree
