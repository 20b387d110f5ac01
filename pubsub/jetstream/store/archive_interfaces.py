"""What the archives of this package offer beyond those of other plugins."""

from __future__ import annotations

from collections.abc import Mapping

from zope.interface import Attribute

from pubsub.errors import ConfigError
from pubsub.store_interfaces import ISegmentArchive

__all__ = ["EARLIER", "ArchiveRefused", "IKeyedArchive", "IListedArchive"]

#: between the name of a copy and the ID of an earlier version of it
EARLIER = "?versionId="


class IListedArchive(ISegmentArchive):
    """An archive in which ``pubsub-admin orphans`` can search."""

    location = Attribute("str: the same for archives with the same copies, whatever their keys")

    def sizes() -> dict[str, int]:
        """The sizes of everything in the archive, by name.

        If a copy was replaced and its earlier version was kept, that has a name with ``EARLIER``,
        which ``remove`` accepts.
        """


class IKeyedArchive(ISegmentArchive):
    """An archive whose credentials a reload can change."""

    def change_keys(options: Mapping[str, object]) -> None:
        """Use the credentials in these options for later requests. This does not wait."""


class ArchiveRefused(ConfigError):
    """The service of an archive refuses its options, which may have been right before.

    :ivar archive: works as soon as the service accepts them.
    """

    def __init__(self, message: str, archive: IListedArchive) -> None:
        super().__init__(message)
        self.archive = archive
