"""The file that contains the format and the state of a store."""

from __future__ import annotations

import pytest

from pubsub.jetstream.store.files.marker import Marker
from pubsub.store_interfaces import StoreFailed
from tests.support.disk import TestDisk


def test_state_is_read_by_the_next_server() -> None:
    disk = TestDisk()
    marker = Marker(disk, "/store")
    assert (marker.crashed, marker.framed, marker.encrypted) == (False, False, False)
    marker.write()
    marker.release()
    marker = Marker(disk, "/store")
    assert marker.crashed
    marker.framed = marker.encrypted = True
    marker.write(closed=True)
    marker.release()
    marker = Marker(disk, "/store")
    assert (marker.crashed, marker.framed, marker.encrypted) == (False, True, True)


def test_second_server_is_refused_and_can_try_again() -> None:
    disk = TestDisk()
    marker = Marker(disk, "/store")
    with pytest.raises(StoreFailed, match="in use by another server"):
        Marker(disk, "/store")
    marker.release()
    Marker(disk, "/store").release()
    assert disk.open_files == 0


def test_store_of_earlier_versions_is_read() -> None:
    disk = TestDisk()
    disk.replace("/store/pubsub-store", b"pubsub store 1\nclosed\n")
    marker = Marker(disk, "/store")
    assert (marker.crashed, marker.framed, marker.encrypted) == (False, False, False)
