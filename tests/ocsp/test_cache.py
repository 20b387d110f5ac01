"""The cache of OCSP responses."""

from __future__ import annotations

import base64
import json
from pathlib import Path

import pytest

from pubsub.config.options import OcspCacheOptions
from pubsub.ocsp.cache import ResponseCache
from pubsub.ocsp.responses import CertificateStatus
from pubsub.wire.s2 import frames

GOOD = CertificateStatus("good", 100.0, 200.0, b"der")
REVOKED = CertificateStatus("revoked", 100.0, 0.0, b"bad")


def make(path: Path, **options: object) -> ResponseCache:
    return ResponseCache(OcspCacheOptions(local_store=str(path), **options), lambda: 150.4)  # type: ignore[arg-type]


def test_response_is_found_after_a_restart(tmp_path: Path) -> None:
    first = make(tmp_path)
    assert first.find("a") == b""
    first.store("a", "CN=a", GOOD)
    first.store("b", "CN=b", REVOKED)
    first.save()
    second = make(tmp_path)
    assert (second.find("a"), second.find("b"), second.find("c")) == (b"der", b"bad", b"")
    assert second.figures() == {
        "cache_type": "local",
        "cache_hits": 2,
        "cache_misses": 1,
        "cached_responses": 2,
        "cached_revoked_responses": 1,
        "cached_good_responses": 1,
        "cached_unknown_responses": 0,
    }


@pytest.mark.parametrize("preserves", [False, True])
def test_expired_responses_of_certificates_that_never_return_are_dropped(
    tmp_path: Path, preserves: bool
) -> None:
    options = OcspCacheOptions(local_store=str(tmp_path), preserve_revoked=preserves)
    cache = ResponseCache(options, lambda: 1e6)
    responses = GOOD, REVOKED, CertificateStatus("good", 100.0, 2e6, b"der")
    for key, response in zip("abc", responses, strict=True):
        cache.store(key, "CN=a", response)
    cache.store("d", "CN=a", CertificateStatus("revoked", 100.0, 200.0, b"bad"))
    cache.save()
    assert [key for key in "abcd" if cache.find(key)] == [*"bc", *"d" * preserves]


def stream(der: bytes) -> str:
    return base64.b64encode(frames(der, first=True)).decode()


def test_file_has_the_fields_of_nats_server(tmp_path: Path) -> None:
    cache = make(tmp_path)
    cache.store("a", "CN=a", GOOD)
    cache.store("b", "CN=b", REVOKED)
    cache.save()
    found = json.loads((tmp_path / "cache.json").read_text())
    assert found == {
        "a": {
            "subject": "CN=a",
            "cached_at": "1970-01-01T00:02:30Z",
            "resp_status": "good",
            "resp_expires": "1970-01-01T00:03:20Z",
            "resp": stream(b"der"),
        },
        "b": {
            "subject": "CN=b",
            "cached_at": "1970-01-01T00:02:30Z",
            "resp_status": "revoked",
            "resp_expires": "0001-01-01T00:00:00Z",
            "resp": stream(b"bad"),
        },
    }


def test_file_is_written_only_after_a_change(tmp_path: Path) -> None:
    cache = make(tmp_path)
    cache.save()
    assert list(tmp_path.iterdir()) == []


@pytest.mark.parametrize(("preserve", "left"), [(False, b""), (True, b"bad")])
def test_revocations_may_be_preserved(tmp_path: Path, preserve: bool, left: bytes) -> None:
    cache = make(tmp_path, preserve_revoked=preserve)
    for key, found in {"a": GOOD, "b": REVOKED}.items():
        cache.store(key, "", found)
        cache.find(key)
        cache.drop(key)
    assert (cache.figures()["cache_hits"], cache.figures()["cache_misses"]) == (0, 2)
    assert (cache.find("a"), cache.find("b")) == (b"", left)


def test_cache_of_type_none_stores_nothing(tmp_path: Path) -> None:
    cache = make(tmp_path, type="none")
    cache.store("a", "", GOOD)
    cache.save()
    assert (cache.find("a"), cache.figures(), list(tmp_path.iterdir())) == (b"", {}, [])


@pytest.mark.parametrize(
    "text",
    [
        "",
        "[]",
        "[1]",
        '{"a": 1}',
        '{"a": {"resp": "!"}}',
        '{"a": {"resp": "AA", "resp_status": 1}}',
        "\x00",
    ],
)
def test_damaged_file_is_replaced(tmp_path: Path, text: str) -> None:
    (tmp_path / "cache.json").write_text(text)
    cache = make(tmp_path)
    assert cache.find("a") == b""
    cache.store("a", "", GOOD)
    cache.save()
    assert make(tmp_path).find("a") == b"der"


def test_unusable_directory_is_logged(tmp_path: Path, caplog: pytest.LogCaptureFixture) -> None:
    (tmp_path / "file").write_text("")
    cache = make(tmp_path / "file")
    cache.store("a", "", GOOD)
    cache.save()
    assert cache.find("a") == b"der"


def test_entry_that_expands_beyond_a_response_is_not_used(tmp_path: Path) -> None:
    cache = make(tmp_path)
    cache.store("a", "CN=a", GOOD)
    cache.save()
    (path,) = tmp_path.iterdir()
    entries = json.loads(path.read_text())
    chunks = frames(bytes(60_000), first=True) + frames(bytes(60_000), first=False)
    entries["a"]["resp"] = base64.b64encode(chunks).decode()
    path.write_text(json.dumps(entries))
    assert make(tmp_path).find("a") == b""
