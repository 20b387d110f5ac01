"""Autobahn's test-suite for WebSocket, against the transport of this server.

::

    python -m tests.transport.autobahn wstest

``wstest`` is the program of that suite: ``pip install autobahntestsuite`` with Python 2.7, or the
image ``crossbario/autobahn-testsuite``. The cases with compression take half an hour with PyPy, and
hours with CPython. The program sends valid and invalid frames to a server that answers
each message with the same message. A NATS server does not do that, so :class:`Echo` does it here,
with the same library, transport and limits.
"""

from __future__ import annotations

import json
import subprocess
import sys
import tempfile
from collections.abc import Iterable, Sequence
from pathlib import Path
from typing import Any

from twisted.internet import reactor as installed
from twisted.internet.threads import deferToThread
from websockets.frames import CloseCode, Opcode

from pubsub.errors import ClosedState
from pubsub.transport import websocket
from pubsub.wire.frames import FrameCodec
from pubsub.wire.upgrade import UpgradeRules

__all__ = ["ALL", "failures", "run"]

reactor: Any = installed

#: all cases except those that only measure the speed
ALL = ("1.*", "2.*", "3.*", "4.*", "5.*", "6.*", "7.*", "10.*", "12.*", "13.*")
_LARGEST = 64 * 1024 * 1024
_GOOD = {"OK", "NON-STRICT", "INFORMATIONAL", "UNIMPLEMENTED"}


def _frame_size(start: bytes) -> int:
    """The size of a client's frame with this beginning, 0 if it is not known yet."""
    if len(start) < 2:
        return 0
    header, payload = 2, start[1] & 127
    if payload > 125:
        header = 4 if payload == 126 else 10
        payload = int.from_bytes(start[2:header], "big")
    return header + 4 + payload if len(start) >= header else 0


class Echo(FrameCodec):
    """Answers each message with the same message; text that is not UTF-8 is an error.

    The codec of the server joins the payload of messages. Here, it gets one frame at a time, so
    that their ends are known.
    """

    def __init__(self, *arguments: Any) -> None:
        super().__init__(*arguments)
        self._unread = b""
        #: the first bytes of the current frame, and the number of those that the codec got
        self._start = b""
        self._passed = 0
        self._kind = Opcode.BINARY
        self._parts: list[bytes] = []

    def add(self, data: bytes) -> None:
        """Store input."""
        self._unread += data

    @property
    def has_input(self) -> bool:
        """Whether there is input."""
        return bool(self._unread) and self.open

    def receive(self) -> bytes:
        """Process a part of a frame; there is no protocol above that would need its payload."""
        self._start += self._unread[: 10 - len(self._start)]
        total = _frame_size(self._start)
        size = total - self._passed if total else len(self._unread)
        piece, self._unread = self._unread[:size], self._unread[size:]
        super().add(piece)
        while super().has_input:
            self._parts.append(super().receive())
        self._passed += len(piece)
        if self._passed == total and self.open:
            self._frame_ended(self._start[0])
            self._start, self._passed = b"", 0
        return b""

    def _frame_ended(self, first: int) -> None:
        if first & 15 >= Opcode.CLOSE:
            return
        if first & 15:
            self._kind = Opcode(first & 15)
        if first & 0x80:
            message, self._parts = b"".join(self._parts), []
            self._answer(message)

    def _answer(self, message: bytes) -> None:
        if self._kind is Opcode.BINARY:
            self._protocol.send_binary(message)
            return
        try:
            message.decode()
        except UnicodeDecodeError as error:
            self._protocol.fail(CloseCode.INVALID_DATA)
            self._protocol.parser_exc = error
        else:
            self._protocol.send_text(message)


class _Client:
    """The protocol above the transport, which only closes the connection."""

    closed_state: ClosedState | None = None
    transport: Any

    def makeConnection(self, transport: Any) -> None:
        self.transport = transport

    def dataReceived(self, data: bytes) -> None:
        raise AssertionError("the codec has answered everything")

    def log(self, level: object, text: str) -> None:
        """Ignore errors of the peer, which are the purpose of the suite."""

    def close(self, state: ClosedState) -> None:
        self.closed_state = state
        if state is ClosedState.CLIENT_CLOSED:
            self.transport.loseConnection()
        else:
            self.transport.abortConnection()

    def connectionLost(self, reason: object) -> None:
        """Do nothing."""


def _factory() -> websocket.UpgradeFactory:
    return websocket.UpgradeFactory(
        websocket.WebSocketSettings(
            UpgradeRules(compression=True),
            reactor,
            60.0,
            accept=lambda *_: _Client(),
            refused=print,
            max_frame=lambda _: _LARGEST,
            max_decompressed=lambda: _LARGEST,
        )
    )


def _play(wstest: Sequence[str], port: int, cases: Iterable[str], place: Path) -> None:
    settings = {
        "outdir": str(place),
        "servers": [{"agent": "pubsub", "url": f"ws://127.0.0.1:{port}"}],
        "cases": list(cases),
        "exclude-cases": [],
        "exclude-agent-cases": {},
    }
    file = place / "spec.json"
    file.write_text(json.dumps(settings))
    subprocess.run([*wstest, "-m", "fuzzingclient", "-s", str(file)], check=True)


async def run(wstest: Sequence[str], cases: Iterable[str], place: Path) -> dict[str, Any]:
    """Run the cases, and return their results by number.

    :param wstest: the command.
    :param place: a directory for the reports, which are HTML pages.
    """
    codec, websocket.FrameCodec = websocket.FrameCodec, Echo  # type: ignore[misc]
    port = reactor.listenTCP(0, _factory(), interface="127.0.0.1")
    try:
        await deferToThread(_play, wstest, port.getHost().port, cases, place)
    finally:
        websocket.FrameCodec = codec  # type: ignore[misc]
        await port.stopListening()
    results: dict[str, Any] = json.loads((place / "index.json").read_text())["pubsub"]
    return results


def failures(results: dict[str, Any]) -> dict[str, Any]:
    """The results of the cases that did not pass."""
    return {
        number: result
        for number, result in results.items()
        if not {result["behavior"], result["behaviorClose"]} <= _GOOD
    }


async def _main(_: object, *wstest: str) -> None:
    place = Path(tempfile.mkdtemp(prefix="autobahn-"))
    results = await run(wstest, ALL, place)
    failed = failures(results) or "none"
    sys.stdout.write(f"{len(results)} cases, failed: {failed}; see {place}/index.html\n")


if __name__ == "__main__":
    from twisted.internet.task import react

    react(_main, sys.argv[1:])
