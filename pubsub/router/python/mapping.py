"""Mapped subjects, cached if the mapper gives the same result for all messages on a subject."""

from __future__ import annotations

from pubsub.interfaces import ISubjectMapper
from pubsub.values.links import LONGEST_CACHED

__all__ = ["MAX_MAPPED", "Mapping"]

#: Maximum number of cached results of a mapper: the same as for results of matching.
MAX_MAPPED = 4096


class Mapping:
    """A mapper with its cached results."""

    __slots__ = ("__weakref__", "_known", "_mapper")

    def __init__(self, mapper: ISubjectMapper) -> None:
        self._mapper = mapper
        self._known: dict[bytes, bytes] = {}

    def __call__(self, subject: bytes) -> bytes:
        """The subject that the mapper returns for ``subject``."""
        known = self._known
        mapped = known.get(subject)
        if mapped is None:
            mapped, always = self._mapper.map(subject)
            if always and len(subject) <= LONGEST_CACHED:
                if len(known) >= MAX_MAPPED:
                    del known[next(iter(known))]
                known[subject] = mapped
        return mapped

    def recall(self, subject: bytes) -> bytes | None:
        """The cached result, without a call of the mapper; ``None`` if there is none."""
        return self._known.get(subject)
