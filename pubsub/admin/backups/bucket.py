"""Backups in a bucket of Amazon S3, or of another service with the same API."""

from __future__ import annotations

import io
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from typing import TYPE_CHECKING, Any, BinaryIO, TypeVar, cast

from pubsub.admin.backups.interfaces import (
    PlaceAbsent,
    PlaceEntry,
    PlaceError,
    PlaceForbidden,
    PlaceTaken,
    PlaceUnavailable,
    check_name,
)
from pubsub.errors import ConfigError
from pubsub.jetstream.store.s3_client import (
    S3Client,
    checksum,
    code_of,
    is_denial,
    range_length,
    status_of,
)

if TYPE_CHECKING:
    from _typeshed import ReadableBuffer, WriteableBuffer

__all__ = ["BucketPlace"]

_Result = TypeVar("_Result")

#: The bytes of a part of an upload, which is in memory. S3 requires at least 5 MiB.
_PART = 8 * 1024 * 1024
#: An upload has at most 10,000 parts, so their size doubles after this many: up to 1.4 TiB in all.
_PARTS_OF_A_SIZE = 1500
_BUFFER = 256 * 1024
_PRECONDITION_FAILED = 412


class _Object:
    """An object or a prefix, and the requests about it."""

    def __init__(self, client: S3Client, bucket: str, key: str) -> None:
        self._client = client
        self.address = {"Bucket": bucket, "Key": key}
        self.url = f"s3://{bucket}/{key}"

    @contextmanager
    def _converted(self) -> Iterator[None]:
        try:
            yield
        except Exception as error:
            raise _kind(error)(f"{self.url}: {' '.join(str(error).split())}") from error

    def send(self, request: Callable[[Any], _Result]) -> _Result:
        with self._converted():
            return self._client.send(request)

    def call(self, method: str, **arguments: Any) -> Any:
        return self.send(lambda client: getattr(client, method)(**self.address, **arguments))

    def pages(self, method: str) -> Iterator[Any]:
        """Yield the pages of a listing of this prefix."""
        with self._converted():
            yield from self._client.pages(
                method, Bucket=self.address["Bucket"], Prefix=self.address["Key"]
            )


def _kind(error: Exception) -> type[PlaceError]:
    # Not each 404: one from a proxy, or for the bucket, says nothing about the piece.
    if code_of(error) in ("NoSuchKey", "NoSuchUpload"):
        return PlaceAbsent
    if status_of(error) == _PRECONDITION_FAILED:
        return PlaceTaken
    return PlaceForbidden if is_denial(error) else PlaceUnavailable


class _Download(io.RawIOBase):
    """The body of an object. If the answer breaks off, another request continues it."""

    _body: Any = None

    def __init__(self, source: _Object) -> None:
        self._source = source
        self._offset = 0
        self._size, self._tag = source.send(self._begin)

    def _begin(self, client: Any) -> tuple[int, str]:
        answer = client.get_object(**self._source.address)
        self._body = answer["Body"]
        if "ETag" not in answer or "ContentLength" not in answer:
            self._drop()
            raise OSError(None, "the answer is not an object")
        return answer["ContentLength"], answer["ETag"]

    def _drop(self) -> None:
        body, self._body = self._body, None
        if body is not None:
            body.close()

    def _next(self, client: Any, most: int) -> bytes:
        rest = self._size - self._offset
        try:
            if self._body is None:
                wanted = f"bytes={self._offset}-{self._size - 1}"
                answer = client.get_object(**self._source.address, Range=wanted)
                self._body = answer["Body"]
                length = range_length(answer, rest, self._offset)
                if (length, answer.get("ETag")) != (rest, self._tag):
                    raise OSError(None, "the object has changed while it was read")
            data: bytes = self._body.read(min(most, rest))
            if not data:
                raise OSError(None, f"the answer ends after {self._offset} of {self._size} bytes")
        except Exception:
            self._drop()
            raise
        return data

    def readable(self) -> bool:
        return True

    def readinto(self, buffer: WriteableBuffer, /) -> int:
        view = memoryview(buffer)
        if self._offset == self._size or not len(view):
            return 0
        data = self._source.send(lambda client: self._next(client, len(view)))
        view[: len(data)] = data
        self._offset += len(data)
        return len(data)

    def close(self) -> None:
        self._drop()
        super().close()


class _Upload(io.RawIOBase):
    """Sends an object in parts, or with one request if it is small."""

    def __init__(self, target: _Object) -> None:
        self._target = target
        self._pending = bytearray()
        self._size = 0
        self._id = ""
        self._parts: list[dict[str, Any]] = []

    def writable(self) -> bool:
        return True

    def write(self, data: ReadableBuffer, /) -> int:
        rest = memoryview(data).cast("B")
        size = len(rest)
        while len(rest):
            full = _PART << len(self._parts) // _PARTS_OF_A_SIZE
            if len(self._pending) == full:
                self._send_part()
                continue
            room = full - len(self._pending)
            self._pending += rest[:room]
            rest = rest[room:]
        self._size += size
        return size

    def _body(self) -> dict[str, Any]:
        return {"Body": self._pending, "ContentMD5": checksum([self._pending])}

    def _send_part(self) -> None:
        self._id = self._id or self._target.call("create_multipart_upload")["UploadId"]
        number = len(self._parts) + 1
        with self._still_open():
            answer = self._target.call(
                "upload_part", UploadId=self._id, PartNumber=number, **self._body()
            )
        self._parts.append({"PartNumber": number, "ETag": answer["ETag"]})
        self._pending = bytearray()

    @contextmanager
    def _still_open(self) -> Iterator[None]:
        try:
            yield
        except PlaceAbsent as error:
            raise PlaceUnavailable(f"{self._target.url}: the upload was aborted") from error

    def finish(self) -> None:
        if not self._id:
            self._target.call("put_object", **self._body())
            return
        self._send_part()
        parts = {"Parts": self._parts}
        with self._still_open():
            try:
                self._target.call(
                    "complete_multipart_upload", UploadId=self._id, MultipartUpload=parts
                )
            except PlaceAbsent:
                # an attempt whose answer was lost may have completed it
                answer = self._target.call("get_object", Range="bytes=0-0")
                answer["Body"].close()
                if not answer.get("ContentRange", "").endswith(f"/{self._size}"):
                    raise

    def abort(self) -> None:
        # BucketPlace.clean takes what this cannot
        with suppress(PlaceError):
            if self._id:
                self._target.call("abort_multipart_upload", UploadId=self._id)


class BucketPlace:
    """A :class:`BackupPlace` of objects. The environment has the endpoint and the credentials.

    :param prefix: without a slash at either end; may be empty.
    """

    def __init__(self, bucket: str, prefix: str) -> None:
        self._bucket = bucket
        self._prefix = prefix and f"{prefix}/"
        try:
            self._client = S3Client({}, str(self))
        except ConfigError as error:
            raise PlaceError(str(error)) from None

    def __str__(self) -> str:
        return f"s3://{self._bucket}/{self._prefix}".rstrip("/")

    def _object(self, name: str) -> _Object:
        return _Object(self._client, self._bucket, self._prefix + name)

    def entries(self, prefix: str = "") -> Iterator[PlaceEntry]:
        """Yield the objects, a page at a time."""
        for page in self._object(prefix).pages("list_objects_v2"):
            for each in page.get("Contents", ()):
                name = each["Key"].removeprefix(self._prefix)
                # consoles create empty objects that stand for folders
                if name and not name.endswith("/") and "/." not in f"/{name}":
                    yield PlaceEntry(name, each["Size"], each["LastModified"].timestamp())

    def reading(self, name: str) -> BinaryIO:
        """Begin to download an object."""
        return io.BufferedReader(_Download(self._object(check_name(name))), _BUFFER)

    def read(self, name: str) -> bytes:
        """Return an object."""
        with self.reading(name) as file:
            return file.read()

    @contextmanager
    def writing(self, name: str) -> Iterator[BinaryIO]:
        """Upload an object. The service checks each part."""
        upload = _Upload(self._object(check_name(name)))
        try:
            yield cast("BinaryIO", upload)
            upload.finish()
        except BaseException:
            upload.abort()
            raise

    def create(self, name: str, data: bytes) -> None:
        """Upload an object on the condition that it does not exist."""
        target = self._object(check_name(name))
        try:
            target.call("put_object", Body=data, ContentMD5=checksum([data]), IfNoneMatch="*")
        except PlaceTaken:
            # an attempt whose answer was lost may have created it
            if self.read(name) != data:
                raise PlaceTaken(f"{target.url} exists") from None

    def delete(self, name: str) -> None:
        """Delete an object. A bucket with versions keeps it until its own rules remove it."""
        with suppress(PlaceAbsent):
            self._object(check_name(name)).call("delete_object")

    def clean(self, before: float) -> int:
        """Abort the uploads that began before a time."""
        old = [
            (_Object(self._client, self._bucket, each["Key"]), each["UploadId"])
            for page in self._object("").pages("list_multipart_uploads")
            for each in page.get("Uploads", ())
            if self._beginning(each) < before
        ]
        for target, upload in old:
            with suppress(PlaceAbsent):
                target.call("abort_multipart_upload", UploadId=upload)
        return len(old)

    def _beginning(self, upload: dict[str, Any]) -> float:
        began = upload.get("Initiated")
        if began is None:
            # SeaweedFS dates only the parts
            target = _Object(self._client, self._bucket, upload["Key"])
            with suppress(PlaceAbsent):
                parts = target.call("list_parts", UploadId=upload["UploadId"]).get("Parts", ())
                began = min((each["LastModified"] for each in parts), default=None)
        return float("inf" if began is None else began.timestamp())
