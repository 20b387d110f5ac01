"""Records of the catalog that lack later fields keep their meaning."""

from __future__ import annotations

import gzip
from pathlib import Path

from pubsub.jetstream.catalog.records import StreamRecord, decode_change
from pubsub.jetstream.catalog.snapshot import MetaFiles
from pubsub.jetstream.store.files.disk import Disk


def test_a_stream_without_the_field_of_consumers_has_none() -> None:
    stored = ["stream", "A", "S", 5, "{}", 7, [1, 2, 3], [1, 2, 3], 0, None, "", 4, []]
    expected = StreamRecord("A", "S", 5, b"{}", 7, (1, 2, 3), (1, 2, 3), version=4)
    assert decode_change(stored) == expected
    assert expected.consumers == ""


def test_a_catalog_of_format_1_is_read_and_written_as_format_2(tmp_path: Path) -> None:
    stored = Path(__file__).parents[2] / "testdata/stores/catalog-1.gz"
    path, files = tmp_path / "catalog", MetaFiles(Disk(), str(tmp_path))
    path.write_bytes(gzip.decompress(stored.read_bytes()))
    for version in (1, 2):
        assert path.read_bytes().startswith(b"pubsub catalog %d\n" % version)
        found = files.read_catalog()
        assert found is not None
        assert found.records == [StreamRecord("A", "S", 8, b"{}", consumers="kept")]
        files.write_catalog(found)
