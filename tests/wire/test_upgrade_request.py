"""The HTTP request of a leaf node over WebSocket, and the answers of hubs: exact bytes."""

from __future__ import annotations

import re

import pytest

from pubsub.wire.frames import FrameCodec
from pubsub.wire.upgrade import UpgradeRules, check_request, read_request
from pubsub.wire.upgrade_request import UpgradeRequest
from tests.support.peer_frames import received

EXTENSION = b"permessage-deflate; server_no_context_takeover; client_no_context_takeover"


def request(*, compression: bool = False, masking: bool = True) -> UpgradeRequest:
    return UpgradeRequest(
        ("hub.example", 8080, "/nats/leafnode"),
        encrypted=False,
        compression=compression,
        masking=masking,
        max_frame=1000,
        max_decompressed=2000,
    )


def accepted(data: bytes, *, compression: bool = False) -> bytes:
    """The answer of this server's listener."""
    found = read_request(data)
    assert found is not None
    rules = UpgradeRules(compression=compression, leafnodes=True)
    return check_request(found[0], rules, 0.0).answer


def test_request_names_the_hub_and_the_options() -> None:
    data = request(compression=True, masking=False).to_bytes()
    assert re.sub(rb"(?<=Key: )[\w+/]{22}==", b"KEY", data) == (
        b"GET /nats/leafnode HTTP/1.1\r\n"
        b"Host: hub.example:8080\r\n"
        b"Upgrade: websocket\r\n"
        b"Connection: Upgrade\r\n"
        b"Sec-WebSocket-Key: KEY\r\n"
        b"Sec-WebSocket-Version: 13\r\n"
        b"Sec-WebSocket-Extensions: " + EXTENSION + b"\r\n"
        b"Nats-No-Masking: true\r\n\r\n"
    )
    plain = request().to_bytes()
    assert b"Extensions" not in plain
    assert b"Masking" not in plain


@pytest.mark.parametrize("compression", [True, False])
@pytest.mark.parametrize("piece", [1, 1000])
def test_frames_follow_the_answer(piece: int, compression: bool) -> None:
    one = request(compression=compression)
    answer = accepted(one.to_bytes(), compression=compression)
    hub = FrameCodec(1000, 2000 if compression else 0)
    info = b"INFO {%b}\r\n" % (b" " * 200)
    data = answer + hub.encode(info)
    codec, payload = None, b""
    for start in range(0, len(data), piece):
        part = data[start : start + piece]
        if codec is not None:
            payload += received(codec, part)
            continue
        found = one.receive(part)
        if found is not None:
            codec, frames = found
            payload = received(codec, frames)
    assert codec is not None
    assert payload == info
    assert received(hub, codec.encode(b"CONNECT {}\r\n")) == b"CONNECT {}\r\n"
    assert (codec.open, codec.failure, hub.failure) == (True, "", "")


def test_mask_is_omitted_if_the_hub_allows_that() -> None:
    one = request(masking=False)
    answer = accepted(one.to_bytes())
    found = one.receive(answer[:-2] + b"Nats-No-Masking: true\r\n\r\n")
    assert found is not None
    assert found[0].encode(b"PING\r\n") == b"\x82\x06PING\r\n"
    for masking, header in ((False, b""), (True, b"Nats-No-Masking: true\r\n")):
        other = request(masking=masking)
        found = other.receive(accepted(other.to_bytes())[:-2] + header + b"\r\n")
        assert found is not None
        assert found[0].encode(b"PING\r\n")[:2] == b"\x82\x86"


@pytest.mark.parametrize(
    ("answer", "reason"),
    [
        (b"HTTP/1.1 404 Not Found\r\nContent-Length: 0\r\n\r\n", "404 Not Found"),
        (b"HTTP/1.1 101 Switching Protocols\r\n\r\n", "missing Connection header"),
        (b"INFO {}\r\n\r\n", "invalid HTTP status line"),
    ],
)
def test_refusals_are_errors(answer: bytes, reason: str) -> None:
    one = request()
    one.to_bytes()
    with pytest.raises(ValueError, match=reason):
        one.receive(answer)


def test_key_and_compression_of_the_answer_are_checked() -> None:
    one, other = request(compression=True), request(compression=True)
    other.to_bytes()
    with pytest.raises(ValueError, match="Sec-WebSocket-Accept"):
        other.receive(accepted(one.to_bytes()))
    keeps_state = accepted(one.to_bytes(), compression=True).replace(
        b"; server_no_context_takeover", b""
    )
    with pytest.raises(ValueError, match="Unsupported extension"):
        one.receive(keeps_state)
