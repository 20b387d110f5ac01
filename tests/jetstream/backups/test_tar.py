"""Tar files that arrive in pieces."""

from __future__ import annotations

import io
import tarfile

import pytest
from hypothesis import given
from hypothesis import strategies as st

from pubsub.jetstream.backups.contents import InvalidArchive
from pubsub.jetstream.backups.tar import TAR_END, TarReader, pack_file
from tests.jetstream.backups.archives import make_tar

__all__ = ["make_tar"]


@given(
    st.dictionaries(st.text("abcä.", min_size=1), st.binary(max_size=2000), max_size=4),
    st.integers(50, 700),
)
def test_files_are_read_in_any_pieces(files: dict[str, bytes], size: int) -> None:
    data, reader = make_tar(files), TarReader()
    found = [file for at in range(0, len(data), size) for file in reader.feed(data[at : at + size])]
    assert found == list(files.items())
    assert reader.is_complete


@given(
    st.dictionaries(
        st.text("abcä./", min_size=1, max_size=300).filter(lambda name: name[-1] != "/"),
        st.binary(max_size=2000),
        max_size=4,
    )
)
def test_files_are_written_as_other_programs_read_them(files: dict[str, bytes]) -> None:
    parts = [part for name, data in files.items() for part in pack_file(name, data, 7)]
    data = b"".join([*parts, TAR_END])
    with tarfile.open(fileobj=io.BytesIO(data)) as archive:
        found = [(each.name, each.mtime, archive.extractfile(each)) for each in archive]
        assert [(name, time, file and file.read()) for name, time, file in found] == [
            (name, 7, content) for name, content in files.items()
        ]
    assert list(TarReader().feed(data)) == list(files.items())


def test_large_files_are_written_in_small_pieces() -> None:
    pieces = list(pack_file("a", bytes(50_000), 0))
    assert max(map(len, pieces)) == 16384
    assert sum(map(len, pieces)) == 512 + 98 * 512


def test_long_names_are_in_additional_fields() -> None:
    name = "obs/" + "c" * 250 + "/o.dat"
    assert list(TarReader().feed(make_tar({name: b"x", "y": b"z"}))) == [(name, b"x"), ("y", b"z")]


def test_an_archive_without_its_end_is_not_complete() -> None:
    reader = TarReader()
    assert list(reader.feed(make_tar({"a": b"x"})[:1600])) == []
    assert not reader.is_complete


@pytest.mark.parametrize(
    ("data", "reason"),
    [
        (b"x" * 512, "damaged or is not a backup"),
        (make_tar({"a": b""}, tarfile.SYMTYPE), "an entry that is not a regular file"),
    ],
)
def test_other_data_is_refused(data: bytes, reason: str) -> None:
    with pytest.raises(InvalidArchive, match=reason):
        list(TarReader().feed(data))


def test_files_have_a_maximum_size() -> None:
    """The memory for a file is not allocated before the file arrives."""
    info = tarfile.TarInfo("a")
    info.size = 2**40
    with pytest.raises(InvalidArchive, match="too large: 1099511627776 bytes"):
        list(TarReader().feed(info.tobuf(tarfile.GNU_FORMAT)))
