"""The options of the blocks ``streams`` and ``buckets``."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from pubsub.config.tokens import Token

__all__ = ["Declaration"]


@dataclass(frozen=True)
class Declaration:
    """One entry. :mod:`pubsub.declared` checks its fields, since they are those of the API."""

    name: str
    #: ``""`` for an entry at the top level that names none
    account: str
    fields: Mapping[str, object]
    #: the entry with the positions of its fields
    token: Token = field(repr=False, compare=False)
