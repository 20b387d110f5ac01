"""Sends requests to Amazon S3, or to another service with the same API: for archives and backups.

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
from collections.abc import Callable, Iterable, Iterator, Mapping
from operator import methodcaller
from threading import Lock
from typing import Any, TypeVar

from pubsub.errors import ConfigError
from pubsub.runtime.extensions import advice_for_extra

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

__all__ = [
    "S3Client",
    "checksum",
    "code_of",
    "connect",
    "is_denial",
    "is_refusal",
    "range_length",
    "status_of",
]

_Result = TypeVar("_Result")

#: Seconds until a connection or an answer counts as failed. Such requests are repeated.
_CONNECT, _ANSWER = 5, 20
#: How often a request is sent.
_ATTEMPTS = 4
#: Seconds between attempts are up to two, four and eight times this.
_PAUSE = 0.25
#: Answers below 500 that are no refusals: time-outs, conflicts, throttling, damage on the way.
_PASSING = (408, 409, 425, 429)
_PASSING_CODES = ("BadDigest", "IncompleteBody", "RequestTimeout", "SlowDown", "Throttling")
_RANGE = re.compile(r"bytes (\d+)-(\d+)/(\d+)")
#: Answers to credentials that have been valid. Not all of them have the status 403.
_EXPIRED_CODES = ("ExpiredToken", "InvalidToken", "TokenRefreshRequired")
#: the arguments with which listings of objects, versions and uploads continue
_MARKERS = ("ContinuationToken", "KeyMarker", "UploadIdMarker", "VersionIdMarker")
#: Seconds between two searches for credentials. Each takes a tenth of a second of CPU time.
_RENEWAL = 5.0


class S3Client:
    """Repeats requests, and finds new credentials when the old ones are denied.

    :param options: ``endpoint``, ``region``, ``access_key`` and ``secret_key``; all are optional.
    :param purpose: see :func:`connect`.
    :ivar options: may be replaced at any time.
    :ivar current: botocore's client.
    """

    def __init__(self, options: Mapping[str, Any], purpose: str = "S3") -> None:
        self.options = self._connected = options
        self._purpose = purpose
        self._lock = Lock()
        self._renewed = -_RENEWAL
        self.current = connect(options, purpose)

    def send(self, request: Callable[[Any], _Result]) -> _Result:
        """Call ``request`` with botocore's client, again if that may help. Raises its last error.

        botocore's own retries cover neither the body of an answer nor every kind of throttling, and
        it lets exceptions of other libraries through.
        """
        if self.options != self._connected:
            with self._lock:
                self._connect()
        attempt = 1
        while True:
            client = self.current
            try:
                return request(client)
            except Exception as error:
                is_renewed = attempt == 1 and is_denial(error) and self._renew(client)
                if not is_renewed and (attempt >= _ATTEMPTS or is_refusal(error)):
                    raise
            if not is_renewed:
                time.sleep(random.uniform(0.5, 1) * _PAUSE * 2**attempt)
            attempt += 1

    def pages(self, method: str, **arguments: str) -> Iterator[Any]:
        """Yield the answers to a listing. Unlike with botocore's paginators, each is repeated."""
        while True:
            page = self.send(methodcaller(method, **arguments))
            yield page
            if not page.get("IsTruncated"):
                return
            following = {name: page[f"Next{name}"] for name in _MARKERS if page.get(f"Next{name}")}
            if following.items() <= arguments.items():
                raise OSError(None, "the service does not continue its listing")
            arguments |= following

    def _renew(self, denied: Any) -> bool:
        """Return whether there is a newer client. botocore reads a file with keys only once."""
        with self._lock:
            is_due = time.monotonic() - self._renewed >= _RENEWAL
            if self.current is denied and is_due and not self.options.get("access_key"):
                self._renewed = time.monotonic()
                self._connect()
            return self.current is not denied

    def _connect(self) -> None:
        options = self.options
        self.current, self._connected = connect(options, self._purpose), options


def checksum(parts: Iterable[bytes | bytearray]) -> str:
    """Return the ``ContentMD5`` of an upload. A bucket with Object Lock takes none without it."""
    digest = hashlib.md5(usedforsecurity=False)
    for part in parts:
        digest.update(part)
    return base64.b64encode(digest.digest()).decode()


def range_length(answer: Mapping[str, Any], size: int, offset: int) -> int:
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


def status_of(error: Exception) -> int:
    """The HTTP status of the answer that an error stands for; 0 if there was no answer."""
    answer = error.response if isinstance(error, ClientError) else {}
    return int(answer.get("ResponseMetadata", {}).get("HTTPStatusCode", 0))


def code_of(error: Exception) -> str:
    """The service's name for an error, such as ``NoSuchKey``; ``""`` if there was no answer."""
    answer = error.response if isinstance(error, ClientError) else {}
    return str(answer.get("Error", {}).get("Code", ""))


def is_denial(error: Exception) -> bool:
    """Whether credentials are missing, invalid, or not enough for the request."""
    if isinstance(error, NoCredentialsError | PartialCredentialsError):
        return True
    if code_of(error) == "InvalidObjectState":
        return False
    return status_of(error) in (401, 403) or code_of(error) in _EXPIRED_CODES


def is_refusal(error: Exception) -> bool:
    """Whether the request is wrong or not allowed, so that repeating it cannot help."""
    if isinstance(error, ClientError):
        passing = status_of(error) in _PASSING or code_of(error) in _PASSING_CODES
        return status_of(error) < 500 and not passing
    return isinstance(error, NoCredentialsError | ParamValidationError | PartialCredentialsError)


def connect(options: Mapping[str, Any], purpose: str = "S3") -> Any:
    """Create a client, which connects when it is used.

    :param purpose: the subject of error messages.
    :raises ConfigError: botocore is missing, or the options are invalid.
    """
    if Session is None:
        raise ConfigError(f"{purpose} needs botocore: {advice_for_extra('s3')}")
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
        raise ConfigError(f"{purpose} cannot be opened: {error}") from None
