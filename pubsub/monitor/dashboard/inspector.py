"""Shows an operator the messages of a subject, as a client of the server with its own user."""

from __future__ import annotations

import base64
import binascii
import json
import re
from collections.abc import Callable
from typing import TYPE_CHECKING, Any

from twisted.internet.protocol import Protocol, connectionDone

from pubsub.errors import BadMonitorQuery
from pubsub.wire.gojson import decode_object

if TYPE_CHECKING:
    from twisted.python.failure import Failure

__all__ = ["MOST_MESSAGES", "Inspector", "read_login", "read_subject"]

#: The subscription ends after that many messages, since each needs much more time here than in the
#: router.
MOST_MESSAGES = 500
#: The number of bytes of a payload, and of headers, that are shown.
_SHOWN = 4096
#: the fields of CONNECT that the page may send
_LOGIN = ("user", "pass", "auth_token")
_INVALID = re.compile(r"[\s\x00-\x1f]")


def read_login(header: str) -> dict[str, str]:
    """Read the fields for CONNECT from a header: base64 of JSON, since passwords may contain any
    character.

    :raises BadMonitorQuery: it is something else.
    """
    try:
        found = decode_object(base64.b64decode(header, validate=True)) if header else {}
    except binascii.Error, ValueError:
        raise BadMonitorQuery("the login cannot be read") from None
    return {name: str(found[name]) for name in _LOGIN if found.get(name)}


def read_subject(text: str) -> str:
    """Return a subject that can be part of a command.

    :raises BadMonitorQuery: it is empty or has spaces.
    """
    if not text or _INVALID.search(text):
        raise BadMonitorQuery("a subject must not be empty or contain spaces or control characters")
    return text


class Inspector(Protocol):
    """A client that subscribes to one subject.

    :param login: the fields of CONNECT with the user.
    :param send: receives events: ``subscribed``, ``message``, ``refused`` with a text, and
        ``end``.
    """

    def __init__(
        self, login: dict[str, str], subject: str, send: Callable[[str, Any], object]
    ) -> None:
        self._login: dict[str, str] | None = login
        self._subject = subject
        self._send = send
        self._input = bytearray()
        #: the verb and arguments of the message whose body has not arrived yet
        self._message: list[bytes] = []
        self._number = 0

    def dataReceived(self, data: bytes) -> None:
        """Receive lines and messages."""
        self._input += data
        while self._read_next():
            pass

    def connectionLost(self, reason: Failure = connectionDone) -> None:
        """The server has closed the connection, after an error."""
        self._send("end", None)

    def _read_next(self) -> bool:
        """Read a line, or the body of a message; return False if it is not complete."""
        if self._message:
            size = int(self._message[-1])
            if len(self._input) < size + 2:
                return False
            body = bytes(self._input[:size])
            del self._input[: size + 2]
            message, self._message = self._message, []
            self._receive(message, body)
            return True
        line, end, _ = self._input.partition(b"\r\n")
        if not end:
            return False
        del self._input[: len(line) + 2]
        verb, _, argument = bytes(line).partition(b" ")
        if verb in (b"MSG", b"HMSG"):
            self._message = [verb, *argument.split(b" ")]
        elif verb == b"INFO":
            self._subscribe()
        elif verb == b"PING":
            self._write("PONG\r\n")
        elif verb == b"PONG":
            self._send("subscribed", {"most": MOST_MESSAGES})
        elif verb == b"-ERR":
            self._send("refused", argument.decode("utf-8", "replace").strip("'"))
        return True

    def _subscribe(self) -> None:
        # A further INFO reports a change in the cluster.
        if self._login is not None:
            options = {
                "verbose": False, "headers": True, "no_responders": False, "lang": "python",
                "name": "dashboard", "protocol": 1, **self._login,
            }  # fmt: skip
            self._login = None
            self._write(
                f"CONNECT {json.dumps(options)}\r\n"
                f"SUB {self._subject} 1\r\nUNSUB 1 {MOST_MESSAGES}\r\nPING\r\n"
            )

    def _receive(self, message: list[bytes], body: bytes) -> None:
        verb, subject, _, *reply, size = message
        headers = 0
        if verb == b"HMSG":
            headers = int(reply.pop())
        payload = body[headers:]
        self._number += 1
        self._send(
            "message",
            {
                "subject": _text(subject),
                "reply": _text(reply[0]) if reply else "",
                "headers": _text(body[:headers][:_SHOWN]).strip(),
                "payload": _text(payload[:_SHOWN]),
                "size": int(size) - headers,
            },
        )
        if self._number == MOST_MESSAGES:
            self.transport.loseConnection()  # type: ignore[union-attr]

    def _write(self, text: str) -> None:
        self.transport.write(text.encode("utf-8", "surrogatepass"))  # type: ignore[union-attr]


def _text(raw: bytes) -> str:
    return raw.decode("utf-8", "replace")
