"""The servers that repeat recorded conversations, and their known differences."""

from __future__ import annotations

import os
import re
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from dataclasses import dataclass
from pathlib import Path

from pubsub.testing.child import OWN_COMMAND, ChildServer
from tests.support.needs.programs import newer_server, program
from tests.support.needs.router import native_backend

Answer = tuple[str, bytes]
RECORD = bool(os.environ.get("PUBSUB_RECORD"))
#: The version with which the conversations were recorded, and which this server follows.
RECORDED = (2, 15, 0)


def _plain_503(answers: list[Answer]) -> Iterator[Answer]:
    """Remove the subject without subscribers from 503."""
    for peer, line in answers:
        if not line.startswith(b"Nats-Subject: "):
            header = re.fullmatch(rb"(HMSG \S+ \S+) (\d+) \2\r\n", line)
            named = header and b"NATS/1.0 503\r\n" in [text for _, text in answers]
            yield peer, header[1] + b" 16 16\r\n" if header and named else line


def _no_connect_info(answers: list[Answer]) -> Iterator[Answer]:
    """Remove the second INFO."""
    return ((peer, line) for peer, line in answers if b'"connect_info"' not in line)


def _open_nrg(answers: list[Answer]) -> Iterator[Answer]:
    """Treat messages below ``$NRG.`` like any others."""
    for peer, line in answers:
        if line.startswith(b"-ERR 'Permissions Violation for Publish to \"$NRG."):
            yield from ((peer, text) for text in (b"+OK\r\n", b"MSG $NRG.abc 1 2\r\n", b"hi\r\n"))
        else:
            yield peer, line


@dataclass(frozen=True)
class Difference:
    """A difference of servers before a certain version.

    :ivar before: the first version with the current behaviour.
    :ivar older: converts the newer answers to a step to the older ones; ``None`` if this is not
        possible, in which case the conversation is skipped.
    :ivar title: the only conversation with this difference.
    """

    what: str
    before: tuple[int, ...]
    older: Callable[[list[Answer]], Iterator[Answer]] | None
    title: str = ""


DIFFERENCES = [
    Difference("503 names the subject in Nats-Subject", (2, 12, 0), _plain_503),
    Difference("INFO again after the first PING", (2, 12, 0), _no_connect_info),
    Difference("$NRG. is closed to clients", (2, 11, 0), _open_nrg),
    Difference(
        "a second CONNECT drops the subscriptions",
        (2, 14, 0),
        None,
        "a second CONNECT drops the subscriptions",
    ),
]


def _command(kind: str) -> tuple[list[str], list[str]]:
    """Return the program and its further flags; skip the test if it is not installed."""
    if kind == "nats-server on PATH":
        return [program("", "nats-server")], []
    if kind == "NATS_SERVER":
        return [newer_server()], []
    if kind == "native":
        native_backend()
    return list(OWN_COMMAND), ["--router", kind]


class Servers:
    """Servers by kind and configuration, started when they are first needed."""

    def __init__(self, directory: Callable[[str], Path]) -> None:
        self._directory = directory
        self._running: dict[tuple[str, str], ChildServer] = {}
        self._stack = ExitStack()

    def get(self, kind: str, config: str) -> ChildServer:
        """Return a running server."""
        command, args = _command(kind)
        server = self._running.get((kind, config))
        if server is None:
            config_file = config + '\nhttp: "127.0.0.1:-1"\n'
            server = ChildServer(self._directory("server"), config_file, args, command)
            self._running[kind, config] = server.start()
            self._stack.callback(server.stop)
        return server

    def close(self) -> None:
        """Stop all servers."""
        self._stack.close()
