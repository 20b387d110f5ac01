"""The HTTP request that begins a WebSocket connection: exact bytes."""

from __future__ import annotations

import pytest

from pubsub.values.origins import Origin
from pubsub.wire.upgrade import (
    MAX_REQUEST,
    Request,
    Upgrade,
    UpgradeRefused,
    UpgradeRules,
    check_request,
    read_request,
    too_late,
)
from tests.support.peer_frames import ACCEPTED, REQUEST

#: Thu, 24 Dec 2026 02:58:31 GMT
NOW = 1798081111.0


def read(data: bytes) -> Request:
    found = read_request(data)
    assert found is not None
    assert found[1] == b""
    return found[0]


def answer(data: bytes, rules: UpgradeRules | None = None) -> Upgrade:
    return check_request(read(data), rules or UpgradeRules(), NOW)


def refusal(data: bytes, rules: UpgradeRules | None = None) -> UpgradeRefused:
    with pytest.raises(UpgradeRefused) as caught:
        answer(data, rules)
    return caught.value


def with_header(line: bytes) -> bytes:
    return REQUEST[:-2] + line + b"\r\n\r\n"


def test_request_is_accepted_with_the_answer_of_nats_server() -> None:
    assert answer(REQUEST) == Upgrade(ACCEPTED, False, "", {})


def test_request_is_incomplete_until_its_last_byte() -> None:
    for size in range(len(REQUEST)):
        assert read_request(REQUEST[:size]) is None
    assert read_request(REQUEST + b"more") == (read(REQUEST), b"more")


@pytest.mark.parametrize(
    ("request_", "status", "reason"),
    [
        (REQUEST.replace(b"GET", b"POST"), "405 Method Not Allowed", "request method must be GET"),
        (
            REQUEST.replace(b"websocket", b"h2c"),
            "400 Bad Request",
            "invalid value for header 'Upgrade'",
        ),
        (
            REQUEST.replace(b"n: Upgrade", b"n: close"),
            "400 Bad Request",
            "invalid value for header 'Connection'",
        ),
        (REQUEST.replace(b"Sec-WebSocket-Key", b"X"), "400 Bad Request", "key missing"),
        (REQUEST.replace(b"dGhl", b""), "400 Bad Request", "invalid websocket key"),
        (REQUEST.replace(b"dGhl", b"d?hl"), "400 Bad Request", "invalid websocket key"),
        (REQUEST.replace(b": 13", b": 12"), "400 Bad Request", "invalid version"),
        (REQUEST.replace(b"localhost:8080", b""), "400 Bad Request", "'Host' missing in request"),
        (
            REQUEST.replace(b"/ H", b"/mqtt H"),
            "404 Not Found",
            "mqtt websocket endpoint not enabled",
        ),
        (
            REQUEST.replace(b"/ H", b"/leafnode?a H"),
            "404 Not Found",
            "not configured to accept leaf node connections",
        ),
    ],
)
def test_refusals_are_those_of_nats_server(request_: bytes, status: str, reason: str) -> None:
    refused = refusal(request_)
    text = status.partition(" ")[2]
    assert refused.answer.decode() == (
        f"HTTP/1.1 {status}\r\nContent-Type: text/plain; charset=utf-8\r\n"
        "Sec-Websocket-Version: 13\r\nX-Content-Type-Options: nosniff\r\n"
        f"Date: Thu, 24 Dec 2026 02:58:31 GMT\r\nContent-Length: {len(text) + 1}\r\n\r\n{text}\n"
    )
    assert (refused.reason, refused.final) == (reason, False)


def test_http_1_0_is_answered_in_kind_and_closed() -> None:
    refused = refusal(b"GET / HTTP/1.0\r\n\r\n")
    assert refused.answer.startswith(b"HTTP/1.0 400 Bad Request\r\n")
    assert refused.final


@pytest.mark.parametrize(
    ("data", "line"),
    [
        (b"hello\r\n\r\n", b"400 Bad Request"),
        (b"GET / HTTP/2\r\n\r\n", b"400 Bad Request"),
        (b"GET / HTTP/1.1\r\nno colon\r\n\r\n", b"400 Bad Request"),
        (b"GET / HTTP/1.1\r\nHost : a\r\n\r\n", b"400 Bad Request"),
        (b"GET / HTTP/1.1\r\n\r\n", b"400 Bad Request: missing required Host header"),
        (b"GET /" + b"a" * MAX_REQUEST, b"431 Request Header Fields Too Large"),
    ],
)
def test_other_input_is_answered_as_by_gos_http_server(data: bytes, line: bytes) -> None:
    with pytest.raises(UpgradeRefused) as caught:
        read_request(data)
    assert caught.value.final
    assert caught.value.answer == (
        b"HTTP/1.1 " + line + b"\r\nContent-Type: text/plain; charset=utf-8\r\n"
        b"Connection: close\r\n\r\n" + line
    )


def test_slow_request_is_a_bad_one() -> None:
    assert too_late().answer.startswith(b"HTTP/1.1 400 Bad Request\r\n")
    assert too_late().final


def test_leaf_nodes_have_a_path_of_their_own() -> None:
    rules = UpgradeRules(leafnodes=True)
    assert answer(REQUEST.replace(b"/ H", b"/a/leafnode H"), rules).leafnode
    assert not answer(REQUEST, rules).leafnode


def test_header_lists_are_read_in_any_case() -> None:
    changed = REQUEST.replace(b"Connection: Upgrade", b"CONNECTION: keep-alive, upgrade")
    assert answer(changed.replace(b"websocket\r", b"WebSocket\r")).answer == ACCEPTED


# origins

SAME = UpgradeRules(same_origin=True)
LISTED = UpgradeRules(allowed_origins=frozenset({Origin("https", "example.com", 443)}))


@pytest.mark.parametrize(
    ("origin", "rules", "fault"),
    [
        (b"http://localhost:8080", SAME, ""),
        (b"http://LOCALHOST:8080", SAME, ""),
        (b"https://localhost:8080", SAME, "not same origin"),
        (b"http://localhost", SAME, "not same origin"),
        (b"http://evil:8080", SAME, "not same origin"),
        (b"https://example.com", LISTED, ""),
        (b"https://example.com:443", LISTED, ""),
        (b"http://example.com", LISTED, "not in the allowed list"),
        (b"https://example.com.evil", LISTED, "not in the allowed list"),
        (b"anything", UpgradeRules(), ""),
        (b"null", LISTED, "allowed origins must be absolute URLs with http or https scheme"),
    ],
)
def test_only_pages_of_allowed_origins_may_connect(
    origin: bytes, rules: UpgradeRules, fault: str
) -> None:
    data = with_header(b"Origin: " + origin)
    if fault:
        refused = refusal(data, rules)
        assert refused.answer.startswith(b"HTTP/1.1 403 Forbidden\r\n")
        assert refused.reason == f"origin not allowed: {fault}"
    else:
        assert answer(data, rules).answer == ACCEPTED


def test_programs_without_an_origin_may_always_connect() -> None:
    assert answer(REQUEST, LISTED).answer == ACCEPTED


def test_same_origin_of_an_encrypted_listener_is_https() -> None:
    rules = UpgradeRules(encrypted=True, same_origin=True)
    assert answer(with_header(b"Origin: https://localhost:8080"), rules).answer == ACCEPTED
    assert refusal(with_header(b"Origin: http://localhost:8080"), rules)


# extensions, headers, cookies, proxies


def test_compression_is_agreed_on_if_both_sides_support_it() -> None:
    offer = with_header(b"Sec-WebSocket-Extensions: x, permessage-deflate; client_max_window_bits")
    assert not answer(offer).compressed
    assert not answer(REQUEST, UpgradeRules(compression=True)).compressed
    accepted = answer(offer, UpgradeRules(compression=True))
    assert accepted.compressed
    assert accepted.answer == ACCEPTED[:-2] + (
        b"Sec-WebSocket-Extensions: permessage-deflate; server_no_context_takeover; "
        b"client_no_context_takeover\r\n\r\n"
    )


def test_configured_headers_end_the_answer() -> None:
    rules = UpgradeRules(headers=b"X-A: b\r\n")
    assert answer(REQUEST, rules).answer == ACCEPTED[:-2] + b"X-A: b\r\n\r\n"


def test_cookies_are_read() -> None:
    data = with_header(b'Cookie: a=1; b="2"; a=3; nonsense\r\nCookie: c=x=y')
    assert answer(data).cookies == {"a": "3", "b": "2", "c": "x=y"}


@pytest.mark.parametrize(
    ("value", "address"),
    [(b"203.0.113.7", "203.0.113.7"), (b"::1", "::1"), (b"1.2.3.4, 5.6.7.8", "")],
)
def test_a_single_address_from_a_proxy_is_kept(value: bytes, address: str) -> None:
    assert answer(with_header(b"X-Forwarded-For: " + value)).forwarded_for == address


@pytest.mark.parametrize(
    ("offer", "bits"),
    [
        ("; client_max_window_bits", None),
        ("; client_max_window_bits=8; server_no_context_takeover", None),
        ("; server_max_window_bits=9", 9),
        ('; Server_Max_Window_Bits = "15"', 15),
        ("; server_max_window_bits=8, permessage-deflate; server_max_window_bits=11", 11),
    ],
)
def test_first_usable_offer_of_compression_is_confirmed(offer, bits) -> None:
    header = f"Sec-WebSocket-Extensions: permessage-deflate{offer}".encode()
    upgrade = answer(with_header(header), UpgradeRules(compression=True))
    confirmed = b"; server_max_window_bits=%d" % bits if bits else b""
    assert b"; client_no_context_takeover%b\r\n" % confirmed in upgrade.answer
    assert (upgrade.compressed, upgrade.window_bits) == (True, bits or 15)


@pytest.mark.parametrize(
    "offer",
    [
        "server_max_window_bits",
        "server_max_window_bits=8",
        "server_max_window_bits=16",
        "server_max_window_bits=010",
        "client_max_window_bits=7",
        "client_no_context_takeover=1",
        "server_no_context_takeover; server_no_context_takeover",
        "colour=red",
    ],
)
def test_unusable_offer_of_compression_is_declined(offer) -> None:
    header = f"Sec-WebSocket-Extensions: permessage-deflate; {offer}".encode()
    assert answer(with_header(header), UpgradeRules(compression=True)) == answer(REQUEST)
