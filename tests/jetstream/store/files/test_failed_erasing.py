"""A write that fails while a message is overwritten costs no other message."""

from __future__ import annotations

import pytest

from pubsub.jetstream.store.files import reclaim, rollover
from pubsub.jetstream.store.files import stream as stream_module
from tests.jetstream.store.files.crashes import contents
from tests.jetstream.store.files.looking import SECRET, let_work
from tests.jetstream.store.stores import EncryptedFiles, Files


@pytest.mark.parametrize("make", [Files, EncryptedFiles])
@pytest.mark.parametrize("killed", [False, True])
def test_half_written_erasure_is_completed(
    make: type[Files], killed: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(rollover, "MOST_SEQUENCES", 19)
    monkeypatch.setattr(stream_module, "RECLAIM_AFTER", 100)
    monkeypatch.setattr(reclaim, "_LITTLE", 100)
    files = make()
    stream = files.create()
    for seq in range(1, 21):
        stream.append(seq, b"a", b"", SECRET * 20 if seq in (2, 3) else bytes(200))
    assert files.settle(stream.commit()) is None
    let_work(files)
    first = stream.log.in_order()[0].path
    expected = {seq: each for seq, each in contents(stream)[2].items() if seq in (1, 4, 20)}
    files.disk.on_call = lambda name, path: 100 if (name, path) == ("write", first) else None
    for seq in (2, 3):
        stream.remove(seq, erase=True)
        assert files.settle(stream.commit()) is None
        let_work(files)
        files.clock.advance(5)
    stream.remove_all(range(5, 20))
    assert files.settle(stream.commit()) is None
    let_work(files)
    assert contents(stream)[2] == expected
    (problem,) = files.store.problems()
    assert "cannot overwrite" in problem.text
    files.disk.on_call = lambda name, path: None
    if killed:
        files.disk.kill()
        files.restart()
        stream = files.streams["S"]
    files.clock.advance(30)
    let_work(files)
    assert contents(stream)[2] == expected
    assert files.store.problems() == []
    size = stream.log.in_order()[0].size
    assert SECRET not in stream.log.files.read(first, size, 0, size)
