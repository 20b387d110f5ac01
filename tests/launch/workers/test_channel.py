"""Messages between the supervisor and a worker."""

from __future__ import annotations

import os
import sys

import pytest

from pubsub.launch.workers.channel import channel_pair

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="workers need Linux")


def test_messages_keep_their_limits_and_descriptors() -> None:
    one, other = channel_pair()
    reader, writer = os.pipe()
    one.send({"do": "connect"}, [writer])
    one.send({"do": "pass", "stage": 1})
    os.close(writer)
    message, (copy,) = other.receive() or ({}, [-1])
    assert message == {"do": "connect"}
    assert not os.get_inheritable(copy)
    os.write(copy, b"x")
    assert os.read(reader, 1) == b"x"
    os.close(copy)
    os.close(reader)
    assert other.receive() == ({"do": "pass", "stage": 1}, [])
    one.close()
    other.close()


def test_end_of_the_other_process_is_an_end_of_input() -> None:
    one, other = channel_pair()
    one.close()
    assert other.receive() is None
    # nothing can be sent any more, and the reader has noticed it
    other.send({"do": "log"})
    other.close()


def test_long_texts_are_cut() -> None:
    """The reason for the refusal of a configuration can have any length."""
    one, other = channel_pair()
    one.send({"do": "prepared", "refusal": "\N{SNOWMAN}" * 100_000})
    message, _ = other.receive() or ({}, [])
    assert message == {"do": "prepared", "refusal": "\N{SNOWMAN}" * 8000}
    one.close()
    other.close()
