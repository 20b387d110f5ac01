"""A change of names that hangs delays only the threads that need these names."""

from __future__ import annotations

from concurrent.futures import ThreadPoolExecutor
from threading import Event

from pubsub.jetstream.store.files.framed import FramedDisk
from pubsub.jetstream.store.files.keys import plain_framing
from tests.support.disk import TestDisk


def test_other_files_open_while_a_rename_hangs() -> None:
    disk, hangs, thawed = TestDisk(), Event(), Event()
    disk.make_directory("/store/old")
    for path in "/store/old/a", "/store/older":
        disk.replace(path, b"pubsub")
    framed = FramedDisk(disk, plain_framing)
    framed.activate()

    def freeze(name: str, path: str) -> None:
        if name == "rename":
            hangs.set()
            assert thawed.wait(60)

    disk.on_call = freeze
    with ThreadPoolExecutor(3) as threads:
        renamed = threads.submit(framed.rename, "/store/old", "/store/new")
        assert hangs.wait(60)
        below = threads.submit(framed.open, "/store/new/a")
        assert threads.submit(framed.open, "/store/older").result()
        thawed.set()
        renamed.result()
        assert below.result()
