"""Opens the place where backups are kept: a folder, or a prefix in a bucket of S3."""

from __future__ import annotations

from pubsub.admin.backups.folder import FolderPlace
from pubsub.admin.backups.interfaces import (
    BackupPlace,
    PlaceAbsent,
    PlaceEntry,
    PlaceError,
    PlaceForbidden,
    PlaceTaken,
    PlaceUnavailable,
)

__all__ = [
    "BackupPlace",
    "PlaceAbsent",
    "PlaceEntry",
    "PlaceError",
    "PlaceForbidden",
    "PlaceTaken",
    "PlaceUnavailable",
    "open_place",
]


def open_place(text: str) -> BackupPlace:
    """Open a folder or ``s3://BUCKET/PREFIX``, without reading or writing anything there.

    :raises PlaceError: the text is neither, or botocore is missing.
    """
    scheme, is_url, rest = text.partition("://")
    if text and not is_url:
        return FolderPlace(text)
    bucket, _, prefix = rest.partition("/")
    if scheme.lower() != "s3" or not bucket:
        raise PlaceError(f"{text!r} is neither a folder nor s3://BUCKET/PREFIX")
    # botocore takes a while to import
    from pubsub.admin.backups.bucket import BucketPlace

    return BucketPlace(bucket, prefix.strip("/"))
