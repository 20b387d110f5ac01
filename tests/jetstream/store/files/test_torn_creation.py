"""A power failure before the first sync of a stream is no damage, whichever sectors it keeps."""

from __future__ import annotations

import pytest

from tests.jetstream.store.stores import EncryptedFiles, Files


@pytest.mark.parametrize("make", [Files, EncryptedFiles])
@pytest.mark.parametrize("is_confirmed", [False, True])
def test_a_missing_first_sector_is_damage_only_after_a_sync(make, is_confirmed):
    files = make()
    stream = files.create()
    for time in (1, 2, 3):
        stream.append(time, b"a", b"", b"x" * 1000)
        # this entry names the stream again
        stream.update(b"{}")
        stream.write()
        stream.committer.flush()
        files.clock.advance(0)
        if is_confirmed:
            assert files.settle(stream.commit()) is None
    (segment,) = (file for path, file in files.disk.tree.items() if path.endswith(".log"))
    files.disk.kill()
    assert len(segment.data) > 3000
    segment.data[:512] = bytes(512)
    files.open()
    assert bool(files.store.problems()) == is_confirmed
