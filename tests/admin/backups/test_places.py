"""The places of backups: the same tests for a folder and for a real S3 server."""

from __future__ import annotations

import errno
import os
import random
import sys
import time
import tracemalloc
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress

import pytest

from pubsub.admin.backups import bucket, folder
from pubsub.admin.backups.places import (
    PlaceAbsent,
    PlaceError,
    PlaceForbidden,
    PlaceTaken,
    PlaceUnavailable,
    open_place,
)
from pubsub.jetstream.store import s3_client
from pubsub.jetstream.store.s3_archive import S3ArchivePlugin
from tests.jetstream.store.scripted_s3 import service  # noqa: F401
from tests.support.s3 import check_versions
from tests.support.seaweed import client_of, s3_url, seaweed, use_s3  # noqa: F401

MIB = 1024 * 1024
BLOCK = random.Random(1).randbytes(MIB + 1)


def no_link(source, target):
    raise OSError(errno.EPERM, "Operation not permitted")


@pytest.fixture(params=["folder", "folder without links", "s3"])
def place(request, tmp_path, monkeypatch):
    if request.param == "folder without links":
        monkeypatch.setattr(os, "link", no_link)
    is_s3 = request.param == "s3"
    return open_place(request.getfixturevalue("s3_url") if is_s3 else str(tmp_path / "a" / "b"))


def names(place, prefix=""):
    return [each.name for each in place.entries(prefix)]


def on_request(place, event, handler):
    place._client.current.meta.events.register(event, handler)


def test_pieces_are_listed_read_and_deleted(place) -> None:
    assert names(place) == []
    for name in ("b/2", "a", "b/1/x", "bc", "é $%+&"):
        place.create(name, name.encode())
    assert names(place) == ["a", "b/1/x", "b/2", "bc", "é $%+&"]
    assert names(place, "b/") == ["b/1/x", "b/2"]
    assert names(place, "b/1/") == ["b/1/x"]
    for each in place.entries():
        assert place.read(each.name) == each.name.encode()
        assert each.size == len(each.name.encode())
        assert abs(each.modified - time.time()) < 3600
    place.delete("b/1/x")
    place.delete("b/1/x")
    assert names(place, "b") == ["b/2", "bc"]
    with pytest.raises(PlaceAbsent, match=r"b.1.x"):
        place.reading("b/1/x")


@pytest.mark.parametrize("blocks", [0, 1, 30])
def test_piece_is_streamed_in_bounded_memory_and_appears_at_its_end(place, blocks) -> None:
    tracemalloc.start()
    try:
        with place.writing("piece") as file:
            for _ in range(blocks):
                file.write(BLOCK)
            assert names(place) == []
        with place.reading("piece") as file:
            assert all(file.read(len(BLOCK)) == BLOCK for _ in range(blocks))
            assert file.read(1) == b""
        assert tracemalloc.get_traced_memory()[1] < 22 * MIB
    finally:
        tracemalloc.stop()


def test_failed_write_leaves_nothing(place) -> None:
    with suppress(ConnectionResetError), place.writing("piece") as file:
        file.write(BLOCK * 9)
        raise ConnectionResetError
    assert (names(place), place.clean(time.time() + 60)) == ([], 0)


def test_only_old_unfinished_writes_are_cleaned(place) -> None:
    place.create("run/manifest", b"1")
    killed = place.writing("run/piece")
    killed.__enter__().write(BLOCK * 9)
    assert place.clean(time.time() - 3600) == 0
    assert place.clean(time.time() + 60) == 1
    assert place.clean(time.time() + 60) == 0
    with pytest.raises(PlaceUnavailable, match="piece"):
        killed.__exit__(None, None, None)
    assert names(place) == ["run/manifest"]


def test_one_of_several_creations_wins(place) -> None:
    def create(data: bytes) -> bytes | None:
        with suppress(PlaceTaken):
            place.create("manifest", data)
            return data
        return None

    with ThreadPoolExecutor(4) as threads:
        (winner,) = filter(None, threads.map(create, [b"1", b"2", b"3", b"4"]))
    assert (create(winner), create(b"5"), place.read("manifest")) == (winner, None, winner)
    assert place.clean(time.time() + 60) == 0


@pytest.mark.parametrize("name", ["", "../x", "/x", "a//b", "a/.b", "a\\b", "c:x"])
def test_names_stay_in_the_place(place, name) -> None:
    for call in (place.read, place.delete, lambda name: place.create(name, b"")):
        with pytest.raises(PlaceError, match="not a valid name"):
            call(name)


@pytest.mark.parametrize("text", ["", "s3://", "s3:///prefix", "gs://bucket"])
def test_other_urls_are_refused(text) -> None:
    with pytest.raises(PlaceError, match="neither a folder nor s3"):
        open_place(text)


@pytest.mark.skipif(sys.platform == "win32", reason="files get the rights of their directory")
def test_folder_is_private_durable_and_keeps_no_empty_directories(tmp_path, monkeypatch) -> None:
    synced = []
    monkeypatch.setattr(folder, "sync_file", lambda each: synced.append(os.fstat(each).st_ino))
    place = open_place(str(tmp_path / "root"))
    place.create("a/b", b"")
    paths = [tmp_path / each for each in ("", "root", "root/a/b", "root/a")]
    assert synced == [each.stat().st_ino for each in paths]
    assert [each.stat().st_mode & 0o777 for each in paths[1:]] == [0o700, 0o600, 0o700]
    place.delete("a/b")
    assert [*tmp_path.rglob("*")] == [tmp_path / "root"]


@pytest.mark.parametrize(
    ("number", "kind"),
    [(errno.EACCES, PlaceForbidden), (errno.EROFS, PlaceForbidden), (errno.EIO, PlaceUnavailable)],
)
def test_folder_that_fails_is_not_empty(tmp_path, monkeypatch, number, kind) -> None:
    def fail(*arguments):
        raise OSError(number, os.strerror(number))

    place = open_place(str(tmp_path))
    with monkeypatch.context() as patch:
        patch.setattr(os, "scandir", fail)
        patch.setattr(folder, "_open", fail)
        for call in (place.read, lambda name: place.create(name, b""), lambda _: names(place)):
            with pytest.raises(kind):
                call("piece")


def test_keys_that_may_only_read(s3_url, seaweed, monkeypatch) -> None:  # noqa: F811
    open_place(s3_url).create("piece", b"1")
    use_s3(monkeypatch, seaweed, "reader")
    place = open_place(s3_url + "/")
    assert (names(place), place.read("piece")) == (["piece"], b"1")
    with pytest.raises(PlaceForbidden, match=f"{s3_url}/other"):
        place.create("other", b"2")
    with pytest.raises(PlaceUnavailable, match="NoSuchBucket"):
        open_place("s3://missing").read("piece")
    use_s3(monkeypatch, seaweed, "stranger")
    with pytest.raises(PlaceForbidden):
        open_place(s3_url).read("absent")


def test_listing_has_all_pages_of_only_its_prefix(s3_url) -> None:  # noqa: F811
    place, pages = open_place(s3_url), []
    open_place(f"{s3_url}-neighbour").create("piece", b"")
    for name in "abcde":
        place.create(name, b"")
    event = "provide-client-params.s3.ListObjectsV2"
    on_request(place, event, lambda params, **_: pages.append(params.update(MaxKeys=2)))
    assert (names(place), len(pages)) == ([*"abcde"], 3)


@pytest.mark.parametrize("operation", ["PutObject", "UploadPart", "CompleteMultipartUpload"])
def test_lost_answer_is_no_failure(s3_url, monkeypatch, operation) -> None:  # noqa: F811
    monkeypatch.setattr(s3_client, "_PAUSE", 0)
    place, lost = open_place(s3_url), [ConnectionResetError()]

    def lose(**_):
        if lost:
            raise lost.pop()

    on_request(place, f"after-call.s3.{operation}", lose)
    place.create("manifest", b"1")
    with place.writing("piece") as file:
        file.write(BLOCK * 9)
    assert (lost, place.read("piece") == BLOCK * 9) == ([], True)


def test_archive_removes_versions_on_this_server_too(seaweed, s3_url, tmp_path) -> None:  # noqa: F811
    """It is here since the start of SeaweedFS takes a while."""
    client_of(seaweed).create_bucket(Bucket="versions")
    archive = S3ArchivePlugin().open({"bucket": "versions", "prefix": "v/"})
    check_versions(archive, client_of(seaweed), "versions", tmp_path)


@pytest.fixture
def scripted(service, monkeypatch):  # noqa: F811
    use_s3(monkeypatch, service.options["endpoint"])
    service.place = open_place("s3://streams")
    assert service.bodies == []
    return service


def test_download_that_breaks_off_is_continued_with_the_same_object(scripted, monkeypatch) -> None:
    monkeypatch.setattr(bucket, "_BUFFER", 2)
    begun = 200, {"ETag": "a", "Content-Length": 6}, b"01"
    rest = {"ETag": "a", "Content-Range": "bytes 2-5/6"}
    scripted.answers = [begun, (206, rest, b"2345")]
    with scripted.place.reading("piece") as file:
        assert file.read(2) + file.read(4) == b"012345"
    for wrong in (begun, (206, rest | {"ETag": "b"}, b"2345")):
        scripted.answers = [begun, wrong]
        with pytest.raises(PlaceUnavailable, match="piece"):
            scripted.place.read("piece")


@pytest.mark.parametrize("status", [200, 404, 503])
def test_page_of_a_proxy_is_neither_a_piece_nor_its_absence(scripted, status) -> None:
    scripted.answers = [(status, {}, b"<p/>")]
    with pytest.raises(PlaceUnavailable):
        scripted.place.read("piece")


def test_missing_library_is_named(monkeypatch) -> None:
    monkeypatch.setattr(s3_client, "Session", None)
    with pytest.raises(PlaceError, match=r"s3://b/p needs botocore: .*install"):
        open_place("s3://b/p")
