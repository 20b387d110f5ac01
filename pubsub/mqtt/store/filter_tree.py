"""A tree of filters whose memory follows their bytes, however many levels they have."""

from __future__ import annotations

from dataclasses import dataclass, field

__all__ = ["FilterTree"]


@dataclass(slots=True)
class _Node:
    """A run of tokens without a branch. Below the root, it has an owner or several children."""

    #: the tokens, with their dots
    run: bytes
    #: by the first token of each
    children: dict[bytes, _Node] = field(default_factory=dict)
    #: of the pattern that ends here: ``a``, ``a.>``, or both
    owners: tuple[bytes, ...] = ()


class FilterTree:
    """Subjects with wildcards, each with the filters that it belongs to."""

    def __init__(self) -> None:
        self._root = _Node(b"")

    def add(self, pattern: bytes, owner: bytes) -> None:
        """Add a pattern that the owner does not have yet."""
        node, tokens, at = self._root, pattern.split(b"."), 0
        while at < len(tokens):
            child = node.children.get(tokens[at])
            if child is None:
                child = node.children[tokens[at]] = _Node(b".".join(tokens[at:]))
                at = len(tokens)
            else:
                run = child.run.split(b".")
                most = min(len(run), len(tokens) - at)
                same = next((n for n in range(most) if run[n] != tokens[at + n]), most)
                if same < len(run):
                    child.run = b".".join(run[same:])
                    child = _Node(b".".join(run[:same]), {run[same]: child})
                    node.children[tokens[at]] = child
                at += same
            node = child
        node.owners += (owner,)

    def remove(self, pattern: bytes, owner: bytes) -> None:
        """Remove a pattern that the owner has."""
        parent = node = self._root
        tokens, at, first = pattern.split(b"."), 0, b""
        while at < len(tokens):
            first = tokens[at]
            parent, node = node, node.children[first]
            at += node.run.count(b".") + 1
        node.owners = tuple(each for each in node.owners if each != owner)
        if not node.owners and not node.children:
            del parent.children[first]
            node = parent
        if node is not self._root and not node.owners and len(node.children) == 1:
            _, child = node.children.popitem()
            node.run += b"." + child.run
            node.children, node.owners = child.children, child.owners

    def matching(self, subject: bytes) -> list[bytes]:
        """The owners of the patterns that match a subject without wildcards."""
        found: list[bytes] = []
        tokens, todo = subject.split(b"."), [(self._root, 0)]
        while todo:
            node, at = todo.pop()
            if at == len(tokens):
                found += node.owners
                continue
            for first in {tokens[at], b"*", b">"} & node.children.keys():
                child = node.children[first]
                run = child.run.split(b".", len(tokens) - at)
                if len(run) <= len(tokens) - at and all(
                    each in (tokens[n], b"*", b">") for n, each in enumerate(run, at)
                ):
                    todo.append((child, len(tokens) if run[-1] == b">" else at + len(run)))
        return found
