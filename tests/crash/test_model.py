"""The model of a stream accepts what a crash may leave, and nothing else."""

from __future__ import annotations

from contextlib import nullcontext

import pytest

from tests.crash.lab import Broken
from tests.crash.model import Found, StreamModel


@pytest.mark.parametrize("is_damaged", [True, False])
def test_only_a_stored_message_replaces_an_acknowledged_one(is_damaged: bool) -> None:
    model = StreamModel({"name": "S", "storage": "file", "max_msgs_per_subject": 1})
    for payload in (b"acknowledged", b"unanswered"):
        model.publish("a", payload, "", 0.0)
    model.see(1, Found("a", b"acknowledged"), "acknowledged")
    model.damaged = is_damaged
    last, lost = (2, [2]) if is_damaged else (1, [])
    with nullcontext() if is_damaged else pytest.raises(Broken, match="message 1 on a"):
        for _ in range(2):
            model.check({}, last, lost, 0.0)
            model.end_doubts({})
