"""On a disk without a free byte, the store opens, reads and removes, and gives space back.

The disk is a small tmpfs in a mount namespace of a child process, which runs :func:`fill_and_free`.
"""

from __future__ import annotations

import os
import shutil
import subprocess
import sys
from contextlib import suppress
from pathlib import Path

import pytest
from zope.interface.verify import verifyObject

from pubsub.store_interfaces import IReservingStore
from tests.jetstream.store.stores import Sqlite
from tests.support.patience import PATIENCE

ROOT = Path(__file__).parents[4]


def take_the_rest(directory: str) -> None:
    with open(f"{directory}/other", "ab", buffering=0) as file, suppress(OSError):
        while True:
            file.write(bytes(4096))
    assert shutil.disk_usage(directory).free == 0


def fill_and_free(directory: str, size: int, how: str) -> None:
    place = Sqlite()
    place.close()
    place.open(directory)
    assert verifyObject(IReservingStore, place.store)
    assert not place.store.is_full()
    stream = place.create()
    count = max(1, 100_000 // (size + 50))
    while True:
        for number in range(count):
            stream.append(1, b"%d" % (number % 2), b"", os.urandom(size))
        if (failure := place.settle(stream.commit())) is not None:
            break
    assert failure.value.full
    stored, taken = stream.messages, stream.size
    assert taken > 2_000_000
    assert place.store.is_full()
    take_the_rest(directory)
    place.close()
    take_the_rest(directory)
    place.open(directory)
    take_the_rest(directory)
    stream = place.streams["S"]
    assert (stream.messages, len(stream.load(stored).payload)) == (stored, size)
    assert place.store.is_full()
    kept = stream.add_consumer("C", b"{}")
    kept.delivered(1, 1, 1, 1)
    assert place.settle(stream.commit()) is None
    take_the_rest(directory)
    if how == "delete":
        assert place.settle(place.streams.pop("S").destroy()) is None
    elif how == "purge":
        stream.remove_before(stored + 1)
    else:
        step = max(1, stored // 40)
        for start in range(1, stored + 1, step):
            for first in (start, start + 1):
                stream.remove_all(range(first, min(start + step, stored + 1), 2))
                assert place.settle(stream.commit()) is None
    if how == "purge":
        # a message right after the answer waits for the space
        place.threads.hold()
        purged = stream.commit()
        place.clock.advance(0)
        place.threads.step()
        place.clock.advance(0)
        assert (purged.called, place.store.is_full()) == (True, False)
        stream.append(1, b"a", b"", bytes(50_000))
        done = stream.commit()
        place.threads.release()
        assert place.settle(done) is None
    stream = place.streams.get("S") or place.create()
    assert place.settle(stream.commit()) is None
    place.clock.pump([1] * 3)
    assert shutil.disk_usage(directory).free > taken * 0.8
    assert not place.store.is_full()
    stream.append(1, b"a", b"", bytes(500_000))
    assert place.settle(stream.commit()) is None
    assert place.store.problems() == []
    place.close()


@pytest.mark.parametrize(
    ("size", "how"),
    [
        (100, "purge"),
        pytest.param(100, "consume", marks=pytest.mark.slow),
        pytest.param(50_000, "delete", marks=pytest.mark.slow),
        (1_200_000, "consume"),
    ],
)
def test_full_disk_can_be_read_and_emptied(tmp_path: Path, size: int, how: str) -> None:
    mount = ["unshare", "-rm", "sh", "-c", 'mount -t tmpfs -o size=6m small "$0" && exec "$@"']
    if not shutil.which("unshare") or subprocess.run([*mount, tmp_path, "true"]).returncode:
        pytest.skip("needs a mount namespace")
    code = (
        f"import sys; sys.path[:1] = []; sys.path.append({str(ROOT)!r});"
        " import tests.jetstream.store.sqlite.test_full_disk as here;"
        f" here.fill_and_free({str(tmp_path)!r}, {size}, {how!r})"
    )
    subprocess.run([*mount, tmp_path, sys.executable, "-c", code], timeout=PATIENCE, check=True)
