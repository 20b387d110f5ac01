"""Records of the catalog that lack later fields keep their meaning."""

from __future__ import annotations

from pubsub.jetstream.catalog.records import StreamRecord, decode_change


def test_a_stream_without_the_field_of_consumers_has_none() -> None:
    stored = ["stream", "A", "S", 5, "{}", 7, [1, 2, 3], [1, 2, 3], 0, None, "", 4, []]
    expected = StreamRecord("A", "S", 5, b"{}", 7, (1, 2, 3), (1, 2, 3), version=4)
    assert decode_change(stored) == expected
    assert expected.consumers == ""
