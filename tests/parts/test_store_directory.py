"""What the server checks and prepares before it opens a store."""

from __future__ import annotations

from pathlib import Path

import pytest
from twisted.internet.defer import execute
from twisted.internet.task import Clock
from twisted.logger import LogLevel, capturedLogs, formatEvent

from pubsub.config.options import JetStreamOptions
from pubsub.jetstream.store.files.disk import Disk
from pubsub.parts.stores import open_store, store_extras


def test_new_directories_are_synced_in_their_parents(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    synced: set[Path] = set()
    monkeypatch.setattr(Disk, "sync_directory", lambda disk, path: synced.add(Path(path)))
    store = open_store(JetStreamOptions(store_dir=str(tmp_path / "a/b")), Clock(), execute)
    assert synced == {path.parent for path in tmp_path.rglob("*")}
    store.close()


@pytest.mark.parametrize(
    ("key", "is_short"), [("sesame", True), ("k" * 21, True), ("k" * 22, False)]
)
def test_short_key_gets_a_warning(key: str, is_short: bool) -> None:
    with capturedLogs() as events:
        store_extras(JetStreamOptions(encryption_key=key))
    warnings = [formatEvent(each) for each in events if each["log_level"] is LogLevel.warn]
    assert ["can be guessed" in text and key not in text for text in warnings] == [True] * is_short
