"""Plugins read the responses of the API."""

from __future__ import annotations

import pytest

from pubsub.jetstream.responses import ApiCallFailed, read_response


def test_a_response_has_its_fields_or_raises_its_error() -> None:
    assert read_response(b'{"seq":1}', "seq") == {"seq": 1}
    with pytest.raises(ApiCallFailed, match="not found") as raised:
        read_response(b'{"error":{"code":404,"err_code":10059,"description":"not found"}}', "seq")
    assert (raised.value.code, raised.value.status) == (10059, 404)


@pytest.mark.parametrize(
    "payload", [b"", b"\xff", b"[]", b"{}", b'{"error":1}', b'{"error":{"code":1e999}}']
)
def test_the_reply_of_another_subscriber_is_refused(payload: bytes) -> None:
    with pytest.raises(ValueError, match=r"response|decode|Expecting"):
        read_response(payload, "seq")
