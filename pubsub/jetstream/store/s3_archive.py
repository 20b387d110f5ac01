"""An archive in a bucket of Amazon S3, or of another service with the same API.

botocore is the part of Amazon's own library that sends requests: it finds credentials where all
tools for S3 find them, and its clients can be used by several threads.
"""

from __future__ import annotations

import base64
import hashlib
import os
from collections.abc import Callable, Mapping
from typing import Any, TypeVar

from twisted.logger import Logger
from twisted.plugin import IPlugin
from zope.interface import implementer

from pubsub.errors import ConfigError
from pubsub.store_interfaces import IDistantArchive, ISegmentArchivePlugin

try:
    from botocore.config import Config
    from botocore.exceptions import BotoCoreError, ClientError
    from botocore.session import Session
except ImportError:  # pragma: no cover  (the tests install it)
    Session = None

__all__ = ["S3Archive", "S3ArchivePlugin", "connect"]

_Result = TypeVar("_Result")

#: Seconds until a connection or an answer counts as failed. Such requests are repeated.
_CONNECT, _ANSWER = 5, 20
#: How often a request is sent, and how often an answer is read that ends too early.
_ATTEMPTS = 4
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
        """Call ``request``, and convert its errors."""
        try:
            return request()
        except (BotoCoreError, ClientError) as error:
            place = f"{self._bucket}/{self._prefix}{name}"
            raise OSError(None, f"{place}: {error}") from error

    def check(self) -> None:
        """Write a small object.

        :raises ClientError: the service has refused that.
        :raises BotoCoreError: it could not be reached.
        """
        self._client.put_object(**self._place(_MARK), Body=_MARK_TEXT)

    def add(self, name: str, path: str) -> None:
        """Upload a file; the service checks that it has received all bytes."""
        with open(path, "rb") as file:
            digest = hashlib.md5(usedforsecurity=False)
            while data := file.read(1024 * 1024):
                digest.update(data)
            file.seek(0)
            check = base64.b64encode(digest.digest()).decode()
            self._send(
                name,
                lambda: self._client.put_object(**self._place(name), Body=file, ContentMD5=check),
            )

    def read(self, name: str, size: int, offset: int) -> bytes:
        """Read a part of an object."""
        return self._send(name, lambda: self._read(name, f"bytes={offset}-{offset + size - 1}"))

    def _read(self, name: str, part: str) -> bytes:
        for attempt in range(1, _ATTEMPTS + 1):
            try:
                answer = self._client.get_object(**self._place(name), Range=part)
                data: bytes = answer["Body"].read()
            except ClientError as error:
                if error.response.get("Error", {}).get("Code") == "InvalidRange":
                    # nothing is behind the end
                    return b""
                raise
            except BotoCoreError:
                # botocore itself repeats requests, but not if a connection ends within an answer
                if attempt == _ATTEMPTS:
                    raise
            else:
                break
        return data

    def remove(self, name: str) -> None:
        """Remove an object."""
        self._send(name, lambda: self._client.delete_object(**self._place(name)))


@implementer(IPlugin, ISegmentArchivePlugin)
class S3ArchivePlugin:
    """The plugin for ``archive { plugin: s3 }``."""

    name = "s3"
    _log = Logger()

    def open(self, options: Mapping[str, Any]) -> S3Archive:
        """Open the archive in the bucket ``bucket``.

        The server also starts if the service cannot be reached, as newer messages are elsewhere.

        :raises ConfigError: the options are invalid, or the service refuses to store anything.
        """
        if Session is None:
            raise ConfigError("the archive s3 needs botocore: pip install 'txpubsub[s3]'")
        _check(options)
        archive = S3Archive(connect(options), options["bucket"], options.get("prefix", ""))
        try:
            archive.check()
        except ClientError as error:
            if error.response["ResponseMetadata"]["HTTPStatusCode"] < 500:
                raise ConfigError(f"the archive s3 is not usable: {error}") from None
            self._log.warn("The archive is currently unavailable: {error}", error=error)
        except BotoCoreError as error:
            self._log.warn("The archive is currently unavailable: {error}", error=error)
        return archive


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
        retries={"mode": "standard", "total_max_attempts": _ATTEMPTS},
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
