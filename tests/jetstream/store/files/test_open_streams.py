"""The advice for a stream that has lost messages."""

import pytest

from pubsub.jetstream.store.files.open_streams import _accept_loss


@pytest.mark.parametrize(
    ("name", "argument"), [("S", "S "), ("a;$b", "'a;$b' "), ("-f", ""), ("@file", "")]
)
def test_a_name_stays_text_in_the_purge_command(name, argument):
    expected = f"below sequence 7, including intact ones: nats stream purge {argument}--seq 7"
    assert _accept_loss(name, 7).endswith(expected)
