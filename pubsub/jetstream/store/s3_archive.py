"""An archive in a bucket of Amazon S3, or of another service with the same API."""

from __future__ import annotations

import time
from collections import Counter
from collections.abc import Callable, Iterator, Mapping
from contextlib import closing, contextmanager
from operator import methodcaller
from queue import Empty, SimpleQueue
from typing import Any, TypeVar

from twisted.logger import Logger
from twisted.plugin import IPlugin
from zope.interface import implementer

from pubsub.errors import ConfigError
from pubsub.jetstream.store.archive_interfaces import (
    EARLIER,
    ArchiveRefused,
    IKeyedArchive,
    IListedArchive,
)
from pubsub.jetstream.store.s3_client import (
    S3Client,
    checksum,
    code_of,
    is_refusal,
    range_length,
    status_of,
)
from pubsub.runtime.threads import OwnedThread
from pubsub.store_interfaces import IDistantArchive, ISegmentArchivePlugin

__all__ = ["S3Archive", "S3ArchivePlugin"]

_Result = TypeVar("_Result")

#: Seconds that the start of the server waits for the service. No client can connect meanwhile.
_CHECK = 8.0
_BEHIND_THE_END, _NOT_IMPLEMENTED = 416, 501
#: The refusals that only other options can end, unlike those of a full bucket or of a wrong clock.
_MISCONFIGURED = (
    *("AccessDenied", "InvalidAccessKeyId", "SignatureDoesNotMatch"),
    *("AuthorizationHeaderMalformed", "InvalidBucketName", "NoSuchBucket", "PermanentRedirect"),
)
#: The days for which an object from Glacier stays readable, and the seconds between two requests.
_RESTORED_DAYS, _RESTORE_AGAIN = 7, 600.0
#: The options, and whether they are required.
_OPTIONS = {
    "bucket": True,
    "prefix": False,
    "endpoint": False,
    "region": False,
    "access_key": False,
    "secret_key": False,
}
#: Written at the start of the server, to notice wrong credentials before they are needed.
_MARK = "pubsub-archive.txt"
_MARK_TEXT = b"This folder contains older parts of streams. The server needs them.\n"


@implementer(IDistantArchive, IKeyedArchive, IListedArchive)
class S3Archive:
    """Objects in one bucket.

    :param prefix: the beginning of the names of all objects.
    """

    def __init__(self, client: S3Client, bucket: str, prefix: str = "") -> None:
        self._client = client
        self._bucket = bucket
        self._prefix = prefix
        self.location = f"{client.current.meta.endpoint_url}/{bucket}/{prefix}"
        #: the objects whose return from Glacier was requested since a time
        self._restoring: set[str] = set()
        self._restoring_since = time.monotonic()

    def change_keys(self, options: Mapping[str, object]) -> None:
        """Use other credentials from the next request on."""
        self._client.options = options

    def _place(self, name: str) -> dict[str, str]:
        return {"Bucket": self._bucket, "Key": self._prefix + name}

    @contextmanager
    def _converted(self, name: str) -> Iterator[None]:
        try:
            yield
        except Exception as error:
            raise OSError(None, f"{self._bucket}/{self._prefix}{name}: {error}") from error

    def _send(self, name: str, request: Callable[[Any], _Result]) -> _Result:
        with self._converted(name):
            return self._client.send(request)

    def check(self) -> None:
        """Write a small object and read it, with one attempt. Raises what botocore does."""
        client = self._client.current
        client.put_object(**self._place(_MARK), Body=_MARK_TEXT, ContentMD5=checksum([_MARK_TEXT]))
        if self._read(client, _MARK, 4, 5) != _MARK_TEXT[5:9]:
            raise OSError(None, "the service has returned other bytes than it got")

    def add(self, name: str, path: str) -> None:
        """Upload a file; the service checks that it has received all bytes."""
        with open(path, "rb") as file:
            check = checksum(iter(lambda: file.read(1024 * 1024), b""))

            def upload(client: Any) -> None:
                file.seek(0)
                client.put_object(**self._place(name), Body=file, ContentMD5=check)

            self._send(name, upload)

    def read(self, name: str, size: int, offset: int) -> bytes:
        """Read a part of an object."""
        if size <= 0:
            return b""
        with self._converted(name):
            try:
                return self._client.send(lambda client: self._read(client, name, size, offset))
            except Exception as error:
                if code_of(error) != "InvalidObjectState":
                    raise
                raise OSError(self._restore(self._client.current, name)) from error

    def _read(self, client: Any, name: str, size: int, offset: int) -> bytes:
        """Return exactly the requested bytes, as far as the object has them. Any other answer is an
        error, since the store would take it for damage."""
        place = self._place(name)
        try:
            answer = client.get_object(**place, Range=f"bytes={offset}-{offset + size - 1}")
        except Exception as error:
            if status_of(error) != _BEHIND_THE_END:
                raise
            if client.head_object(**place)["ContentLength"] > offset:
                raise OSError(None, "the service has denied a part that the object has") from None
            return b""
        with closing(answer["Body"]) as body:
            expected = range_length(answer, size, offset)
            data: bytes = body.read()
        if len(data) != expected:
            raise OSError(None, f"the answer has {len(data)} bytes instead of {expected}")
        return data

    def _restore(self, client: Any, name: str) -> str:
        """Request an object that a lifecycle rule has moved to Glacier; return what to expect."""
        if time.monotonic() - self._restoring_since > _RESTORE_AGAIN:
            self._restoring, self._restoring_since = set(), time.monotonic()
        if name not in self._restoring:
            place = self._place(name)
            try:
                # this class moves the object back for good, and refuses a number of days
                stays = client.head_object(**place).get("StorageClass") == "INTELLIGENT_TIERING"
                client.restore_object(
                    **place, RestoreRequest={} if stays else {"Days": _RESTORED_DAYS}
                )
            except Exception as error:  # noqa: BLE001  it is passed on
                if code_of(error) != "RestoreAlreadyInProgress":
                    return f"it is in a Glacier class, and cannot be restored: {error}"
            self._restoring.add(name)
        return "it is in a Glacier class and is being restored, which takes hours"

    def remove(self, name: str) -> None:
        """Remove an object with all its versions: any of them may have an erased message."""
        name, _, version = name.partition(EARLIER)
        place = self._place(name)
        if version:
            self._send(name, methodcaller("delete_object", **place, VersionId=version))
            return
        answer = self._send(name, lambda client: client.delete_object(**place))
        if not answer.get("DeleteMarker") and not answer.get("VersionId"):
            return
        with self._converted(name):
            versions = [
                each
                for page in self._pages("list_object_versions", name)
                for each in (*page.get("DeleteMarkers", ()), *page.get("Versions", ()))
                if each["Key"] == place["Key"]
            ]
            # if a version is locked, the latest marker has to stay, but none of earlier attempts
            for each in sorted(versions, key=lambda each: (each["IsLatest"], "Size" in each)):
                self._client.send(
                    methodcaller("delete_object", **place, VersionId=each["VersionId"])
                )

    def _pages(self, method: str, name: str = "") -> Iterator[Any]:
        return self._client.pages(method, Bucket=self._bucket, Prefix=self._prefix + name)

    def _sizes(self, method: str, field: str) -> dict[str, int]:
        found: Counter[str] = Counter()
        present = set()
        for page in self._pages(method):
            # the versions of an object are listed from the latest on
            for each in page.get(field, ()):
                name = each["Key"].removeprefix(self._prefix)
                if each.get("IsLatest", True):
                    present.add(name)
                elif name in present:
                    name += EARLIER + each["VersionId"]
                found[name] += each["Size"]
        return dict(found)

    def sizes(self) -> dict[str, int]:
        """The sizes of all objects, with their earlier versions if these can be listed."""
        with self._converted(""):
            try:
                return self._sizes("list_object_versions", "Versions")
            except Exception as error:
                if not is_refusal(error) and status_of(error) != _NOT_IMPLEMENTED:
                    raise
            return self._sizes("list_objects_v2", "Contents")


@implementer(IPlugin, ISegmentArchivePlugin)
class S3ArchivePlugin:
    """The plugin for ``archive { plugin: s3 }``."""

    name = "s3"
    _log = Logger()

    def open(self, options: Mapping[str, Any]) -> S3Archive:
        """Open the archive in the bucket ``bucket``.

        The server also starts if the service cannot be reached, as newer messages are elsewhere.

        :raises ConfigError: the options are invalid.
        :raises ArchiveRefused: the service does not know the bucket or the credentials, or these
            lack a permission.
        """
        _check(options)
        archive = S3Archive(
            S3Client(options, "the archive s3"), options["bucket"], options.get("prefix", "")
        )
        error = _try_out(archive)
        if error is not None and _is_misconfigured(error):
            text = f"the archive s3 is not usable: {' '.join(str(error).split())}"
            raise ArchiveRefused(text, archive)
        if error is not None:
            self._log.warn("The archive is currently unavailable: {error}", error=str(error))
        return archive


def _is_misconfigured(error: Exception) -> bool:
    return code_of(error) in _MISCONFIGURED if status_of(error) else is_refusal(error)


def _try_out(archive: S3Archive) -> Exception | None:
    """Return why the archive does not work. The time limits of botocore apply to single steps, so
    the check has a thread, which may be left behind."""
    results: SimpleQueue[Exception | None] = SimpleQueue()

    def check() -> None:
        try:
            archive.check()
        except Exception as error:  # noqa: BLE001  it is passed on
            results.put(error)
        else:
            results.put(None)

    OwnedThread(target=check, name="pubsub archive").start()
    try:
        return results.get(timeout=_CHECK)
    except Empty:
        return TimeoutError(f"no answer within {_CHECK:g} seconds")


def _check(options: Mapping[str, Any]) -> None:
    unknown = options.keys() - _OPTIONS.keys()
    missing = [name for name, required in _OPTIONS.items() if required and not options.get(name)]
    wrong = [name for name, value in options.items() if not isinstance(value, str)]
    if unknown or missing or wrong:
        known = ", ".join(_OPTIONS)
        raise ConfigError(f"the archive s3 needs a bucket and accepts only these strings: {known}")
    if bool(options.get("access_key")) != bool(options.get("secret_key")):
        raise ConfigError("the archive s3 needs both access_key and secret_key, or none of them")
