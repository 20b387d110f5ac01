"""Messages of a subject, as a user of the server sees them."""

from __future__ import annotations

import base64
import json
from typing import Any

import pytest
from twisted.internet.testing import StringTransportWithDisconnection

from pubsub.errors import BadMonitorQuery
from pubsub.monitor.dashboard.inspector import (
    MOST_MESSAGES,
    Inspector,
    read_login,
    read_subject,
)

RECEIVED = (
    b'INFO {"x":1}\r\nPONG\r\nPING\r\nMSG a.b 1 5\r\nh\r\nlo\r\nMSG a.b 1 to.me 0\r\n\r\n'
    b"HMSG a.c 1 r 18 20\r\nNATS/1.0\r\nA: b\r\n\r\n\xc3\xbc\r\nINFO {}\r\n"
)


def inspect(login: dict[str, str], *pieces: bytes) -> tuple[list[Any], list[str]]:
    """Receive these bytes; return the events, and the lines that were sent."""
    events: list[Any] = []
    client = Inspector(login, "a.>", lambda name, data: events.append((name, data)))
    transport = StringTransportWithDisconnection()
    transport.protocol = client
    client.makeConnection(transport)
    for piece in pieces:
        client.dataReceived(piece)
    return events, transport.value().decode().split("\r\n")


def message(subject: str, reply: str, headers: str, payload: str, size: int) -> dict[str, Any]:
    return {
        "subject": subject, "reply": reply, "headers": headers, "payload": payload, "size": size,
    }  # fmt: skip


@pytest.mark.parametrize("step", [1, 7, 1000])
def test_messages_become_events(step: int) -> None:
    pieces = (RECEIVED[at : at + step] for at in range(0, len(RECEIVED), step))
    events, lines = inspect({"user": "ann", "pass": "ü"}, *pieces)
    connect = json.loads(lines.pop(0).removeprefix("CONNECT "))
    assert (connect["user"], connect["pass"], connect["verbose"]) == ("ann", "ü", False)
    assert lines == ["SUB a.> 1", f"UNSUB 1 {MOST_MESSAGES}", "PING", "PONG", ""]
    assert events == [
        ("subscribed", {"most": MOST_MESSAGES}),
        ("message", message("a.b", "", "", "h\r\nlo", 5)),
        ("message", message("a.b", "to.me", "", "", 0)),
        ("message", message("a.c", "r", "NATS/1.0\r\nA: b", "ü", 2)),
    ]


def test_long_payload_is_shortened() -> None:
    events, _ = inspect({}, b"MSG a 1 10000\r\n" + b"x" * 10_000 + b"\r\n")
    assert (len(events[0][1]["payload"]), events[0][1]["size"]) == (4096, 10_000)


def test_connection_ends_after_the_last_message() -> None:
    events, _ = inspect({}, b"MSG a 1 0\r\n\r\n" * MOST_MESSAGES)
    assert [name for name, _ in events] == ["message"] * MOST_MESSAGES + ["end"]


def test_errors_of_the_server_are_shown() -> None:
    events, _ = inspect({}, b"-ERR 'Authorization Violation'\r\n")
    assert events == [("refused", "Authorization Violation")]


@pytest.mark.parametrize("subject", ["", "a b", "a\r\nPUB b 0\r\n", "a\t"])
def test_subject_cannot_contain_commands(subject: str) -> None:
    with pytest.raises(BadMonitorQuery):
        read_subject(subject)
    assert read_subject("orders.>") == "orders.>"


def test_login_is_base64() -> None:
    text = json.dumps({"user": "ann", "pass": "ü", "auth_token": "", "jwt": "x"})
    encoded = base64.b64encode(text.encode()).decode()
    assert read_login(encoded) == {"user": "ann", "pass": "ü"}
    assert read_login("") == {}
    for broken in ("?", "YQ==", "W10="):
        with pytest.raises(BadMonitorQuery):
            read_login(broken)
