"""The progress of consumers."""

from __future__ import annotations

import json

import pytest
from hypothesis import given
from hypothesis import strategies as st

from pubsub.jetstream.backups.contents import InvalidArchive
from pubsub.jetstream.backups.progress import read_pending
from pubsub.jetstream.natsfiles.consumers import consumer_state
from pubsub.steps import complete
from tests.jetstream.natsfiles.writing import number, signed


def test_state_by_nats_server_is_read() -> None:
    """Written by nats-server 2.9.10."""
    text = consumer_state(bytes.fromhex("1602010105060388c8e6b20d05041802011804031800"))
    state = json.loads(text)
    assert state["delivered"] == {"consumer_seq": 5, "stream_seq": 6}
    assert state["ack_floor"] == {"consumer_seq": 1, "stream_seq": 1}
    assert {seq: each["Sequence"] for seq, each in state["pending"].items()} == {
        "3": 2, "5": 4, "6": 5,
    }  # fmt: skip
    assert {each["Timestamp"] for each in state["pending"].values()} == {1798099448 * 10**9}


def test_redelivered_messages_have_their_count() -> None:
    numbers = [2, 10, 9, 20, 1]
    data = b"".join(map(number, numbers)) + signed(100) + number(3) + number(1) + signed(-2)
    data += b"".join(map(number, (2, 3, 4, 1, 2)))
    text = consumer_state(b"\x16\x02" + data)
    state = json.loads(text)
    assert state["pending"] == {"13": {"Sequence": 3, "Timestamp": 102 * 10**9}}
    assert state["redelivered"] == {"13": 4, "11": 2}
    # the pending messages are read without decoding them as objects
    rest, pending = complete(read_pending(text))
    assert list(pending) == [13, 3, 102 * 10**9]
    assert json.loads(rest)["pending"] == {}


def test_a_consumer_without_a_file_has_delivered_nothing() -> None:
    nothing = {"consumer_seq": 0, "stream_seq": 0}
    assert json.loads(consumer_state(b"")) == {"delivered": nothing, "ack_floor": nothing}


@given(st.binary(max_size=100), st.booleans())
def test_other_data_is_refused(data: bytes, headed: bool) -> None:
    """Nothing but the expected error is raised."""
    try:
        found = consumer_state(b"\x16\x02" + data if headed else b"x" + data)
    except InvalidArchive:
        return
    assert json.loads(found)["delivered"]["consumer_seq"] >= 0


def test_a_newer_version_is_refused() -> None:
    with pytest.raises(InvalidArchive, match="unsupported version"):
        consumer_state(b"\x16\x03" + bytes(8))
