"""Text from peers, quoted as in Go."""

from __future__ import annotations

import pytest

from pubsub.errors import go_quote, quoted


@pytest.mark.parametrize(
    ("raw", "text"),
    [
        (b"plain", '"plain"'),
        (b'say "hi" \\', '"say \\"hi\\" \\\\"'),
        (b"a\tb\r\n\x00\x7f", '"a\\tb\\r\\n\\x00\\x7f"'),
        ("größe".encode(), '"größe"'),
        (b"\xff\xfe", '"\\xff\\xfe"'),
        ("\u200b".encode(), '"\\u200b"'),
        ("\U000e0001".encode(), '"\\U000e0001"'),
    ],
)
def test_go_quote_escapes_as_in_go(raw: bytes, text: str) -> None:
    assert go_quote(raw) == text


def test_quoted_accepts_any_text() -> None:
    assert quoted('größe "\n') == '"größe \\"\\n"'
    assert quoted("a\ud800b") == '"a?b"'
