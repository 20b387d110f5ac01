"""Lets two runs of a stream write the same bytes."""

from __future__ import annotations

from types import SimpleNamespace

import pytest

from pubsub.jetstream.streams import epochs


@pytest.fixture(autouse=True)
def _equal_epoch_ids(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(epochs, "secrets", SimpleNamespace(token_hex=lambda size: "e0" * size))
