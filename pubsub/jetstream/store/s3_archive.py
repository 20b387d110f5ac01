"""An archive in a bucket of Amazon S3, or of another service with the same API.

botocore is the part of Amazon's own library that sends requests: it finds credentials where all
tools for S3 find them, and its clients can be used by several threads.
"""

from __future__ import annotations

import base64
import hashlib
import os
import random
import re
import time
from collections.abc import Callable, Mapping
from contextlib import closing
from queue import Empty, SimpleQueue
from typing import Any, TypeVar

from twisted.logger import Logger
from twisted.plugin import IPlugin
from zope.interface import implementer

from pubsub.errors import ConfigError
from pubsub.extensions import advice_for_extra
from pubsub.store_interfaces import IDistantArchive, ISegmentArchivePlugin
from pubsub.threads import OwnedThread

try:
    from botocore.config import Config
    from botocore.exceptions import (
        BotoCoreError,
        ClientError,
        NoCredentialsError,
        ParamValidationError,
        PartialCredentialsError,
    )
    from botocore.session import Session
except ImportError:  # pragma: no cover  (the tests install it)
    Session = None

__all__ = ["S3Archive", "S3ArchivePlugin", "connect"]

_Result = TypeVar("_Result")

#: Seconds until a connection or an answer counts as failed. Such requests are repeated.
_CONNECT, _ANSWER = 5, 20
#: How often a request is sent.
_ATTEMPTS = 4
#: Seconds between attempts are up to two, four and eight times this.
_PAUSE = 0.25
#: Seconds that the start of the server waits for the service. No client can connect meanwhile.
_CHECK = 8.0
#: Answers below 500 that are no refusals: time-outs, conflicts, throttling, damage on the way.
_PASSING = (408, 409, 425, 429)
_PASSING_CODES = ("BadDigest", "IncompleteBody", "RequestTimeout", "SlowDown", "Throttling")
_BEHIND_THE_END = 416
_RANGE = re.compile(r"bytes (\d+)-(\d+)/(\d+)")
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


@implementer(IDistantArchive)
class S3Archive:
    """Objects in one bucket.

    :param client: botocore's client for S3.
    :param prefix: the beginning of the names of all objects.
    """

    def __init__(self, client: Any, bucket: str, prefix: str = "") -> None:
        self._client = client
        self._bucket = bucket
        self._prefix = prefix

    def _place(self, name: str) -> dict[str, str]:
        return {"Bucket": self._bucket, "Key": self._prefix + name}

    def _send(self, name: str, request: Callable[[], _Result]) -> _Result:
        """Call ``request``, again if that may help, and convert its errors.

        botocore's own retries cover neither the body of an answer nor every kind of throttling, and
        it lets exceptions of other libraries through.
        """
        attempt = 1
        while True:
            try:
                return request()
            except Exception as error:
                if attempt >= _ATTEMPTS or _is_refusal(error):
                    place = f"{self._bucket}/{self._prefix}{name}"
                    raise OSError(None, f"{place}: {error}") from error
            time.sleep(random.uniform(0.5, 1) * _PAUSE * 2**attempt)
            attempt += 1

    def check(self) -> None:
        """Write a small object and read it, with one attempt. Raises what botocore does."""
        self._client.put_object(**self._place(_MARK), Body=_MARK_TEXT)
        if self._read(_MARK, 4, 5) != _MARK_TEXT[5:9]:
            raise OSError(None, "the service has returned other bytes than it got")

    def add(self, name: str, path: str) -> None:
        """Upload a file; the service checks that it has received all bytes."""
        with open(path, "rb") as file:
            digest = hashlib.md5(usedforsecurity=False)
            while data := file.read(1024 * 1024):
                digest.update(data)
            check = base64.b64encode(digest.digest()).decode()

            def upload() -> None:
                file.seek(0)
                self._client.put_object(**self._place(name), Body=file, ContentMD5=check)

            self._send(name, upload)

    def read(self, name: str, size: int, offset: int) -> bytes:
        """Read a part of an object."""
        return self._send(name, lambda: self._read(name, size, offset)) if size > 0 else b""

    def _read(self, name: str, size: int, offset: int) -> bytes:
        """Return exactly the requested bytes, as far as the object has them. Any other answer is an
        error, since the store would take it for damage."""
        place = self._place(name)
        try:
            answer = self._client.get_object(**place, Range=f"bytes={offset}-{offset + size - 1}")
        except ClientError as error:
            if _status(error) != _BEHIND_THE_END:
                raise
            if self._client.head_object(**place)["ContentLength"] > offset:
                raise OSError(None, "the service has denied a part that the object has") from None
            return b""
        with closing(answer["Body"]) as body:
            expected = _length(answer, size, offset)
            data: bytes = body.read()
        if len(data) != expected:
            raise OSError(None, f"the answer has {len(data)} bytes instead of {expected}")
        return data

    def remove(self, name: str) -> None:
        """Remove an object."""
        self._send(name, lambda: self._client.delete_object(**self._place(name)))


def _length(answer: Mapping[str, Any], size: int, offset: int) -> int:
    """Return the number of bytes that the body of an answer must have.

    :raises OSError: the answer is not the requested range.
    """
    given, length = answer.get("ContentRange", ""), answer.get("ContentLength")
    if found := _RANGE.fullmatch(given):
        first, last, total = map(int, found.groups())
        expected = min(size, total - offset)
        if (first, last) == (offset, offset + expected - 1) and length in (None, expected):
            return expected
    elif not given and not offset and "ETag" in answer and length is not None and length <= size:
        # the whole object, which the range covers; the page of a proxy has no ETag
        return int(length)
    raise OSError(
        None,
        f"the answer is not the {size} bytes from {offset} on, but {given or 'without a range'}",
    )


def _status(error: ClientError) -> int:
    return int(error.response.get("ResponseMetadata", {}).get("HTTPStatusCode", 0))


def _is_refusal(error: Exception) -> bool:
    """Whether the request is wrong or not allowed, so that repeating it cannot help."""
    if isinstance(error, ClientError):
        passing = error.response.get("Error", {}).get("Code") in _PASSING_CODES
        return _status(error) < 500 and _status(error) not in _PASSING and not passing
    return isinstance(error, NoCredentialsError | ParamValidationError | PartialCredentialsError)


@implementer(IPlugin, ISegmentArchivePlugin)
class S3ArchivePlugin:
    """The plugin for ``archive { plugin: s3 }``."""

    name = "s3"
    _log = Logger()

    def open(self, options: Mapping[str, Any]) -> S3Archive:
        """Open the archive in the bucket ``bucket``.

        The server also starts if the service cannot be reached, as newer messages are elsewhere.

        :raises ConfigError: the options are invalid, or the service refuses to store anything, or
            to give it back.
        """
        if Session is None:
            raise ConfigError(f"the archive s3 needs botocore: {advice_for_extra('s3')}")
        _check(options)
        archive = S3Archive(connect(options), options["bucket"], options.get("prefix", ""))
        error = _try_out(archive)
        if error is not None and _is_refusal(error):
            raise ConfigError(f"the archive s3 is not usable: {' '.join(str(error).split())}")
        if error is not None:
            self._log.warn("The archive is currently unavailable: {error}", error=str(error))
        return archive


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


def connect(options: Mapping[str, Any]) -> Any:
    """Create a client, which connects when it is used."""
    config = Config(
        connect_timeout=_CONNECT,
        read_timeout=_ANSWER,
        retries={"mode": "standard", "total_max_attempts": 1},
        # other services than Amazon's do not know the newer checksums; uploads have an older one
        request_checksum_calculation="when_required",
        response_checksum_validation="when_required",
        # endpoints that are no domain have no subdomains for buckets
        s3={"addressing_style": "path" if options.get("endpoint") else "auto"},
    )
    region = options.get("region") or os.environ.get("AWS_REGION")
    try:
        return Session().create_client(
            "s3",
            region_name=region or None,
            endpoint_url=options.get("endpoint") or None,
            aws_access_key_id=options.get("access_key") or None,
            aws_secret_access_key=options.get("secret_key") or None,
            config=config,
        )
    except (BotoCoreError, ValueError) as error:
        raise ConfigError(f"the archive s3 cannot be opened: {error}") from None
