"""A service with the API of S3 that throttles, is silent, or gives wrong answers."""

from __future__ import annotations

import os
import re
import socket
from contextlib import nullcontext

import pytest
from twisted.logger import capturedLogs, formatEvent

from pubsub.errors import ConfigError
from pubsub.jetstream.store import s3_archive
from pubsub.jetstream.store.s3_archive import S3Archive, S3ArchivePlugin
from pubsub.jetstream.store.s3_client import S3Client
from tests.jetstream.store.scripted_s3 import DENIED, RIGHT, STORED, service
from tests.support.seaweed import use_s3

__all__ = ["service"]

THROTTLED = 429, {}, b"<Error><Code>TooManyRequests</Code></Error>"


WRONG = {
    "throttled": THROTTLED,
    "unavailable": (503, {}, b""),
    "whole object": (200, {"ETag": '"a"'}, b"0123456789"),
    "page of a proxy": (200, {}, b"<p/>"),
    "another range": (206, {"Content-Range": "bytes 0-3/10"}, b"0123"),
    "shorter range": (206, {"Content-Range": "bytes 2-3/10"}, b"23"),
    "longer body": (206, {"Content-Range": "bytes 2-5/10"}, b"23456"),
    "body ends early": (206, {"Content-Range": "bytes 2-5/10", "Content-Length": 4}, b"23"),
}


@pytest.mark.parametrize("wrong", WRONG)
def test_wrong_answer_is_an_error_and_the_request_is_repeated(service, wrong) -> None:
    service.answers = [WRONG[wrong]]
    with pytest.raises(OSError, match="streams/name: "):
        service.archive.read("name", 4, 2)
    assert len(service.bodies) == 4
    service.answers = [WRONG[wrong], RIGHT]
    assert service.archive.read("name", 4, 2) == b"2345"


def test_object_does_not_end_where_one_answer_claims(service) -> None:
    service.answers = [(416, {}, b""), (200, {}, b"0123456789"), RIGHT]
    assert service.archive.read("name", 4, 2) == b"2345"


def test_refusal_is_not_repeated(service) -> None:
    service.answers = [DENIED]
    with pytest.raises(OSError, match="AccessDenied"):
        service.archive.read("name", 4, 2)
    assert len(service.bodies) == 1


def test_repeated_upload_has_the_whole_file(service, tmp_path) -> None:
    (tmp_path / "segment").write_bytes(b"text")
    service.answers = [THROTTLED, STORED]
    service.archive.add("name", str(tmp_path / "segment"))
    assert service.bodies == [b"text", b"text"]


def warning_at_start(options) -> str:
    with capturedLogs() as events:
        S3ArchivePlugin().open(options)
    (event,) = events
    return formatEvent(event)


def test_throttling_does_not_stop_the_start(service) -> None:
    service.answers = [THROTTLED]
    assert "TooManyRequests" in warning_at_start(service.options)


def refusal(status: int, code: str):
    return status, {}, f"<Error><Code>{code}</Code></Error>".encode()


@pytest.mark.parametrize(
    ("status", "code"),
    [
        (403, "QuotaExceeded"),
        (400, "XMinioAdminBucketQuotaExceeded"),
        (403, "RequestTimeTooSkewed"),
    ],
)
def test_full_bucket_or_wrong_clock_does_not_stop_the_start(service, status, code) -> None:
    service.answers = [refusal(status, code)]
    assert code in warning_at_start(service.options)
    # Object Lock requires it
    assert service.requests[0][2]["Content-MD5"]


@pytest.mark.parametrize("is_rotated", [True, False])
def test_denied_keys_are_read_from_their_file_again(service, monkeypatch, tmp_path, is_rotated):
    def write(key: str) -> None:
        text = f"[default]\naws_access_key_id = {key}\naws_secret_access_key = secret\n"
        (tmp_path / "credentials").write_text(text)

    use_s3(monkeypatch, service.options["endpoint"])
    monkeypatch.delenv("AWS_ACCESS_KEY_ID")
    monkeypatch.setenv("AWS_SHARED_CREDENTIALS_FILE", str(tmp_path / "credentials"))
    write("old")
    archive = S3Archive(S3Client({}), "streams")
    write("new" if is_rotated else "old")
    service.answers = [refusal(403, "InvalidAccessKeyId"), RIGHT if is_rotated else DENIED]
    with nullcontext() if is_rotated else pytest.raises(OSError, match="AccessDenied"):
        assert archive.read("name", 4, 2) == b"2345"
    keys = [
        re.search(r"Credential=(\w+)", each["Authorization"])[1] for *_, each in service.requests
    ]
    assert keys == ["old", "new" if is_rotated else "old"]


def test_object_in_glacier_is_requested_once(service) -> None:
    frozen = refusal(403, "InvalidObjectState")
    service.answers = [frozen, STORED, DENIED, frozen, STORED, (202, {}, b""), frozen, RIGHT]
    for text in ("cannot be restored.*AccessDenied", "being restored", "being restored"):
        with pytest.raises(OSError, match=f"streams/name: it is in a Glacier class.*{text}"):
            service.archive.read("name", 4, 2)
    assert service.archive.read("name", 4, 2) == b"2345"
    assert [path for method, path, _ in service.requests if method == "POST"] == [
        "/streams/name?restore"
    ] * 2


def test_silence_does_not_stop_the_start(service, monkeypatch) -> None:
    monkeypatch.setattr(s3_archive, "_CHECK", 0.1)
    with socket.create_server(("127.0.0.1", 0)) as silent:
        endpoint = f"http://127.0.0.1:{silent.getsockname()[1]}"
        assert "no answer within" in warning_at_start(service.options | {"endpoint": endpoint})


def test_credentials_that_may_only_write_stop_the_start(service) -> None:
    service.answers = [STORED, DENIED]
    with pytest.raises(ConfigError, match="AccessDenied"):
        S3ArchivePlugin().open(service.options)


def test_invalid_name_of_a_bucket_stops_the_start(service) -> None:
    with pytest.raises(ConfigError, match="Invalid bucket name"):
        S3ArchivePlugin().open(service.options | {"bucket": "s3://streams"})


def test_missing_credentials_stop_the_start(service, monkeypatch) -> None:
    for name in [name for name in os.environ if name.startswith("AWS_")]:
        monkeypatch.delenv(name)
    for name in ("AWS_CONFIG_FILE", "AWS_SHARED_CREDENTIALS_FILE", "BOTO_CONFIG"):
        monkeypatch.setenv(name, os.devnull)
    monkeypatch.setenv("AWS_EC2_METADATA_DISABLED", "true")
    with pytest.raises(ConfigError, match="Unable to locate credentials"):
        S3ArchivePlugin().open(service.options | {"access_key": "", "secret_key": ""})
