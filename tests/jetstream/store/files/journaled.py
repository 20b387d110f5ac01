"""Many streams that share a journal."""

from __future__ import annotations

from tests.jetstream.store.stores import Files

NAMES = [f"S{number}" for number in range(20)]


def commit_all(files: Files) -> list[str]:
    """Store a message in each stream; return the paths that were synced."""
    synced: list[str] = []
    files.disk.on_call = lambda name, path: synced.append(path) if name == "sync" else None
    done = []
    for stream in files.streams.values():
        stream.append(1, b"a", b"", b"text")
        done.append(stream.commit())
    for each in done:
        assert files.settle(each) is None
    files.disk.on_call = lambda name, path: None
    return synced


def make_streams() -> Files:
    files = Files()
    done = [files.create(name).commit() for name in NAMES]
    for each in done:
        assert files.settle(each) is None
    return files
