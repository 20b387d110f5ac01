"""The archive in S3, with a local server."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import pytest
from zope.interface.verify import verifyObject

from pubsub.errors import ConfigError
from pubsub.jetstream.store import s3_client
from pubsub.jetstream.store.archive_interfaces import IKeyedArchive, IListedArchive
from pubsub.jetstream.store.s3_archive import S3Archive, S3ArchivePlugin
from pubsub.store_interfaces import IDistantArchive, ISegmentArchivePlugin
from tests.jetstream.store.archives import check_archive
from tests.support.s3 import KEYS, check_versions, client_of, names, s3_server


@pytest.fixture(scope="module")
def service() -> Iterator[str]:
    with s3_server() as address:
        yield address


def open_archive(endpoint: str, **options: str) -> S3Archive:
    return S3ArchivePlugin().open({"bucket": "streams", "endpoint": endpoint, **KEYS, **options})


def test_copies_are_read_and_removed(service: str, tmp_path: Path) -> None:
    archive = open_archive(service, prefix="one/")
    for interface in (IDistantArchive, IKeyedArchive, IListedArchive):
        verifyObject(interface, archive)
    check_archive(archive, tmp_path)


def test_names_begin_with_the_prefix(service: str, tmp_path: Path) -> None:
    (tmp_path / "segment").write_bytes(b"text")
    open_archive(service, prefix="two/").add("name", str(tmp_path / "segment"))
    open_archive(service).add("name", str(tmp_path / "segment"))
    assert names(service, "two/") == ["two/name"]
    assert names(service, "name") == ["name"]


def test_all_versions_are_listed_and_removed(service: str, tmp_path: Path) -> None:
    client_of(service).create_bucket(Bucket="versions")
    archive = open_archive(service, bucket="versions", prefix="v/")
    check_versions(archive, client_of(service), "versions", tmp_path)


def test_locked_version_fails_the_removal_and_gathers_no_markers(
    service: str, tmp_path: Path
) -> None:
    client, place = client_of(service), {"Bucket": "locked", "Key": "name"}
    client.create_bucket(Bucket="locked", ObjectLockEnabledForBucket=True)
    archive = open_archive(service, bucket="locked")
    client.put_object(
        **place,
        Body=b"text",
        ContentMD5=s3_client.checksum([b"text"]),
        ObjectLockLegalHoldStatus="ON",
    )
    for _ in range(3):
        with pytest.raises(OSError, match="AccessDenied"):
            archive.remove("name")
    assert len(client.list_object_versions(Bucket="locked")["DeleteMarkers"]) == 1


def test_refusal_stops_the_start_and_does_not_show_the_key(service: str) -> None:
    with pytest.raises(ConfigError, match=r"s3 is not usable.*NoSuchBucket") as raised:
        open_archive(service, bucket="other")
    assert KEYS["secret_key"] not in str(raised.value)


def test_archive_can_be_opened_while_the_service_does_not_answer(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(s3_client, "_ATTEMPTS", 1)
    archive = open_archive("http://127.0.0.1:1")
    with pytest.raises(OSError, match="streams/name: Could not connect"):
        archive.read("name", 1, 0)


@pytest.mark.parametrize(
    "options",
    [
        {},
        {"bucket": ""},
        {"bucket": 5},
        {"bucket": "b", "colour": "x"},
        {"bucket": "b", "prefix": 1},
    ],
)
def test_wrong_options_are_refused(options: dict[str, object]) -> None:
    verifyObject(ISegmentArchivePlugin, S3ArchivePlugin())
    with pytest.raises(ConfigError, match="needs a bucket and accepts only these strings"):
        S3ArchivePlugin().open(options)


def test_keys_belong_together() -> None:
    with pytest.raises(ConfigError, match="both access_key and secret_key"):
        S3ArchivePlugin().open({"bucket": "b", "access_key": "name"})
