"""Recorded conversations with a server: a file format, and a player that repeats them.

A file of ``conversations/`` holds several conversations, separated by lines that begin with
``==`` and a title::

    == a queue group of one
    A > CONNECT {"verbose":true}\\r\\n
    A < +OK\\r\\n
    A < PONG\\r\\n
    A > SUB foo q 1\\r\\n
    ...
    B ! FOO\\r\\n
    B < -ERR 'Unknown Protocol Operation'\\r\\n

The sign after the name of the connection determines the meaning of a line:

``>``
    These bytes are sent. Then every open connection, the sender first, sends PING and reads up to
    its PONG. By then, all effects of the bytes have arrived.
``-``
    These bytes are sent without waiting, because the rest of the protocol line follows.
``!``
    These bytes are sent, and the server closes the connection because of them.
``.``
    The client closes the connection.
``<``
    An answer of the server, one line or payload at a time. Answers are compared, and replaced by a
    recording.

(``~`` and ``?`` are for :mod:`tests.interop.accounts_play`.)

Bytes are written as in a Python string, so that a line of the protocol is a line of the file. A
connection is opened when its name occurs first, and begins by reading INFO. ``# config`` lines
before the first conversation are the server's configuration. The order of messages for several
subscriptions of one connection differs between servers: if a title ends in ``(in any order)``, the
answers to each step are compared as a set.
"""

from __future__ import annotations

import json
import re
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import Path

from tests.support.client import Wire, dial

__all__ = ["Chapter", "Conversation", "Play", "Step", "read_chapter", "write_chapter"]

#: A long run of one byte is ``{y*5000}`` in a file.
_RUN = re.compile(rb"\{(.)\*(\d+)\}")
_LONG = re.compile(rb"(.)\1{199,}", re.DOTALL)
#: Lines with their ends, and an incomplete last line.
_LINES = re.compile(rb"[^\n]*\n|[^\n]+")
_PING = re.compile(rb"^PING\b", re.IGNORECASE | re.MULTILINE)
_PONG = re.compile(rb"^PONG\r\n", re.MULTILINE)
_INFO = re.compile(rb"INFO (\{.*?\}) \r\n", re.DOTALL)
#: Fields of INFO that are the same with every server.
_SHOWN = (
    "auth_required",
    "tls_required",
    "tls_available",
    "ldm",
    "connect_info",
    "max_payload",
    "headers",
    "proto",
    "remote_account",
)


@dataclass(frozen=True)
class Step:
    """One action of a client: see the signs above."""

    peer: str
    sign: str
    data: bytes


@dataclass
class Conversation:
    """The steps, and the server's answers to each: pairs of peer and line."""

    title: str
    steps: list[Step] = field(default_factory=list)
    answers: list[list[tuple[str, bytes]]] = field(default_factory=list)


@dataclass
class Chapter:
    """A file of conversations with servers of one configuration."""

    path: Path
    config: str
    conversations: list[Conversation]


# the file


def read_chapter(path: Path) -> Chapter:
    """Read a file of conversations."""
    config, conversations = [], []
    for number, line in enumerate(path.read_text(encoding="ascii").splitlines(), 1):
        if line.startswith("# config "):
            config.append(line[9:])
        elif line.startswith("=="):
            conversations.append(Conversation(line[2:].strip()))
        elif line and not line.startswith("#"):
            _read_line(conversations[-1], line, f"{path.name}:{number}")
    return Chapter(path, "\n".join(config), conversations)


def _read_line(conversation: Conversation, line: str, where: str) -> None:
    peer, _, rest = line.partition(" ")
    sign, _, text = rest.partition(" ")
    if sign not in ("<", ">", "-", "!", ".", "~", "?"):
        raise ValueError(f"{where}: {sign!r} is none of < > - ! . ~ ?")
    data = text.encode().decode("unicode_escape").encode("latin-1")
    if sign == "<":
        conversation.answers[-1].append((peer, data))
    else:
        data = _RUN.sub(lambda match: match[1] * int(match[2]), data)
        conversation.steps.append(Step(peer, sign, data))
        conversation.answers.append([])


def write_chapter(chapter: Chapter) -> None:
    """Write the file again, with its comments, its conversations, and their current answers."""
    head = []
    for line in chapter.path.read_text(encoding="ascii").splitlines():
        if line.startswith("=="):
            break
        head.append(line)
    while head and not head[-1]:
        head.pop()
    for conversation in chapter.conversations:
        head += ["", f"== {conversation.title}", *_lines(conversation)]
    chapter.path.write_text("\n".join(head).lstrip("\n") + "\n", encoding="ascii")


def _lines(conversation: Conversation) -> Iterator[str]:
    for step, answers in zip(conversation.steps, conversation.answers, strict=True):
        yield f"{step.peer} {step.sign} {_escaped(step.data)}".rstrip(" ")
        for peer, data in answers:
            yield f"{peer} < {_escaped(data)}"


def shortened(data: bytes) -> bytes:
    """Replace long runs of one byte by ``{y*5000}``."""
    return _LONG.sub(lambda match: b"{%b*%d}" % (match[1], len(match[0])), data)


def _escaped(data: bytes) -> str:
    text = shortened(data).decode("latin-1").encode("unicode_escape").decode("ascii")
    # editors remove a space at the end of a line, or do not show it
    return re.sub(r" $", r"\\x20", text)


# playing one


class Peer(Wire):
    """One connection of a conversation. It closes when it reads the end."""

    def __init__(self, address: tuple[str, int]) -> None:
        super().__init__(dial(address[1], address[0]))
        self._pings = 0
        self.open = True

    def say(self, data: bytes) -> None:
        """Send data; ignore the error if the server has closed the connection."""
        self._pings += len(_PING.findall(data))
        try:
            self.send(data)
        except ConnectionError:
            self.open = False

    def ping(self) -> bytes:
        """Send PING, and read all data up to its answer, or to the end."""
        self.say(b"PING\r\n")
        count, self._pings = self._pings, 0
        while not (size := _after_pongs(self._unread, count)) and self._fill():
            pass
        return self.read(size or len(self._unread))

    def _fill(self) -> bool:
        with suppress(ConnectionError):
            if super()._fill():
                return True
        self.close()
        return False

    def close(self) -> None:
        self.open = False
        super().close()


def _after_pongs(data: bytearray, count: int) -> int:
    """Return the length of ``data`` up to that many PONGs; 0 if some are missing."""
    pongs = [match.end() for match in _PONG.finditer(data)]
    return pongs[count - 1] if len(pongs) >= count else 0


class Play:
    """Plays one conversation.

    :param address: host and port of the server.
    """

    def __init__(self, address: tuple[str, int]) -> None:
        self._address = address
        self._peers: dict[str, Peer] = {}
        #: connections with an incomplete protocol line, which a PING would corrupt
        self._unfinished: set[str] = set()
        self._answers: list[tuple[str, bytes]] = []

    def hold(self, conversation: Conversation) -> list[list[tuple[str, bytes]]]:
        """Play a conversation, and return the normalised answers to each step."""
        answers = []
        try:
            for step in conversation.steps:
                self._answers = []
                self._execute(step)
                answers.append(self._answers)
        finally:
            for peer in self._peers.values():
                peer.close()
        return answers

    def _execute(self, step: Step) -> None:
        name = step.peer
        if name not in self._peers:
            self._peers[name] = Peer(self._address)
            self._note(name, self._peers[name].readline())
        peer = self._peers[name]
        if not peer.open:
            raise AssertionError(f"{name} was closed by the server before {step.data!r}")
        peer.say(step.data)
        self._unfinished.discard(name)
        if step.sign == "-":
            self._unfinished.add(name)
            return
        if step.sign == ".":
            peer.close()
        elif step.sign == "!":
            self._note(name, peer.read())
        for other in sorted(self._peers, key=lambda key: key != name):
            if self._peers[other].open and other not in self._unfinished:
                self._note(other, self._peers[other].ping())

    def _note(self, name: str, data: bytes) -> None:
        for line in _LINES.findall(normalised(data)):
            if line != b"PING\r\n":
                # a server can send PING at any time
                self._answers.append((name, line))


def normalised(data: bytes) -> bytes:
    """Remove the parts that differ between servers and runs."""

    def shown(match: re.Match[bytes]) -> bytes:
        fields = json.loads(match[1])
        kept = {name: fields[name] for name in _SHOWN if name in fields}
        return b"INFO %b \r\n" % json.dumps(kept).encode()

    return shortened(_INFO.sub(shown, data))
