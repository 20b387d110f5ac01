"""Dictionaries for millions of entries, which never delay the clients of the server.

When a ``dict`` is full, Python moves all entries to a larger table at once. That takes a tenth of a
second for a million entries, and happens again and again if old entries are replaced by new ones.
The compiled classes (``native/large_dicts.pyx``) consist of many small dictionaries instead.

Without compiled modules, they are plain dictionaries: parts that are selected in Python would make
each message several times as slow. Those classes are also the reference for the compiled ones.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, MutableMapping
from contextlib import suppress
from itertools import islice
from typing import TYPE_CHECKING, TypeVar

from pubsub.runtime.extensions import are_enabled

__all__ = ["BytesDict", "PlainSequenceDict", "SequenceDict", "current_keys"]

Key = TypeVar("Key")
Value = TypeVar("Value")

#: The number of keys that are read at once to find the first ones.
_FRONT = 256


def current_keys(items: Mapping[Key, object]) -> Iterator[Key]:
    """The keys of a ``BytesDict`` that can change meanwhile. Removed ones may be among them, and
    added ones may be missing."""
    own = getattr(items, "current_items", None)
    return iter(list(items)) if own is None else (key for key, _ in own())


class PlainSequenceDict(dict[int, Value]):
    """A dictionary whose keys are sequences, or other numbers from 0 to 2**64 - 1.

    Its order is only defined if the keys were added in ascending order. To read it in steps, use
    :func:`pubsub.steps.current_items`.
    """

    __slots__ = ("_front",)

    #: the first keys, the first one last; some may have been removed
    _front: list[int]

    def first(self) -> int:
        """The lowest key, if the keys were added in ascending order; 0 if there is none."""
        # It takes long to find the first key of a dictionary after many were removed.
        front: list[int] = getattr(self, "_front", [])
        while self:
            while front:
                if front[-1] in self:
                    return front[-1]
                front.pop()
            front = self._front = [*islice(self, _FRONT)][::-1]
        # frees the table with the places of removed keys
        self.clear()
        return 0


SequenceDict = PlainSequenceDict
#: A dictionary whose keys are bytes or tuples of them, in no particular order.
BytesDict = dict

if are_enabled() and not TYPE_CHECKING:
    # otherwise they are not compiled
    with suppress(ImportError):
        from pubsub.router.native.large_dicts import HashParts, RangeParts

        class SequenceDict(RangeParts, MutableMapping):
            """The same as :class:`PlainSequenceDict`, in parts."""

            __slots__ = ()

        class BytesDict(HashParts, MutableMapping):
            """The same as a dictionary whose keys are bytes, in parts."""

            __slots__ = ()
