"""The settings of the router for imports.

The types of mappers and observers are in :mod:`pubsub.interfaces`, which this module cannot import.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import Any, NamedTuple

from pubsub.values.accounts import ResponseType

__all__ = ["ServiceRoute", "ShadowSubscription"]


class ShadowSubscription(NamedTuple):
    """A subscription in the exporting account, for one that overlaps an imported stream."""

    account: str
    #: the subject in the exporting account
    subject: bytes
    #: maps a subject of the exporting account to the one that is delivered; ``None`` if they are
    #: equal
    mapper: Any
    #: message traces continue in the importing account
    allow_trace: bool = False


@dataclass(frozen=True)
class ServiceRoute:
    """An imported service."""

    #: the subject in the importing account; can have wildcards
    subject: bytes
    #: the exporting account
    account: str
    #: maps a subject of the importing account to that of the service; ``None`` if they are equal
    mapper: Any = None
    response: ResponseType = ResponseType.SINGLETON
    #: time limit for an answer, in seconds
    threshold: float = 120.0
    #: describe the requesting client to the service
    share: bool = False
    #: without ``share``: describe only the server and the cluster of the client
    located: bool = False
    #: identifies the export: a request that returns to the same export is dropped
    export: object = None
    observer: Any = None
    #: message traces continue in the exporting account
    allow_trace: bool = False
