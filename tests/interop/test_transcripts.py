"""Whole conversations: the answers are those of nats-server, byte for byte.

The conversations in ``conversations/`` contain the answers of a real nats-server 2.15. They are
repeated with this server, with both routers, and with each installed nats-server: the one on PATH
and the one in the environment variable NATS_SERVER. To record them again::

    NATS_SERVER=…/nats-server PUBSUB_RECORD=1 pytest tests/interop/test_transcripts.py
"""

from __future__ import annotations

import json
import re
import socket
import time
from collections.abc import Iterator
from pathlib import Path

import pytest

from pubsub.testing.child import ChildServer
from tests.interop.conversation import Chapter, Conversation, Play, read_chapter, write_chapter
from tests.interop.transcripts import (
    DIFFERENCES,
    RECORD,
    Answer,
    Servers,
    _command,
)
from tests.support.needs.programs import version_of
from tests.support.pages import page
from tests.support.patience import PATIENCE

CHAPTERS = [
    read_chapter(path) for path in sorted(Path(__file__).parent.glob("conversations/*.txt"))
]
CONVERSATIONS = [
    pytest.param(chapter, conversation, id=f"{chapter.path.stem}: {conversation.title}")
    for chapter in CHAPTERS
    for conversation in chapter.conversations
]


# --- differences of older servers ----------------------------------------------------


#: Members of INFO that a version does not have yet.
INFO_SINCE = {"api_lvl": (2, 12, 0), "xkey": (2, 10, 0)}


# --- servers ------------------------------------------------------------------------------


def _text(version: tuple[int, ...]) -> str:
    return ".".join(map(str, version))


@pytest.fixture(scope="module")
def servers(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Servers]:
    """All servers of this module."""
    running = Servers(tmp_path_factory.mktemp)
    yield running
    running.close()


@pytest.fixture(
    params=[
        "native",
        "python",
        pytest.param("nats-server on PATH", marks=pytest.mark.interop),
        pytest.param("NATS_SERVER", marks=pytest.mark.interop),
    ]
)
def kind(request: pytest.FixtureRequest) -> str:
    """The kind of server."""
    return str(request.param)


def hold(server: ChildServer, conversation: Conversation) -> list[list[Answer]]:
    """Play a conversation, and wait until the server has noticed the disconnection of all
    clients."""
    answers = Play((server.host, server.port)).hold(conversation)
    deadline = time.monotonic() + PATIENCE
    while _connections(server):
        assert time.monotonic() < deadline, "connections are left over"
    return answers


def _connections(server: ChildServer) -> int:
    return page(server, "connz")["num_connections"]


# --- tests --------------------------------------------------------------------------------


@pytest.mark.parametrize(("chapter", "conversation"), CONVERSATIONS)
def test_answers_are_those_of_nats_server(
    kind: str, chapter: Chapter, conversation: Conversation, servers: Servers
) -> None:
    server = servers.get(kind, chapter.config)
    expected = conversation.answers
    if kind not in ("native", "python"):
        version = version_of(_command(kind)[0][0])
        for difference in DIFFERENCES:
            if version < difference.before:
                if difference.older is None:
                    if difference.title == conversation.title:
                        pytest.skip(
                            f"this nats-server is older than {_text(difference.before)}: "
                            f"{difference.what} is new there; use a newer nats-server"
                        )
                    continue
                expected = [list(difference.older(answers)) for answers in expected]
    answers = hold(server, conversation)
    if RECORD and kind == "NATS_SERVER":
        conversation.answers = answers
        write_chapter(chapter)
        return
    if conversation.title.endswith("(in any order)"):
        answers, expected = _sorted(answers), _sorted(expected)
    assert _shown(conversation, answers) == _shown(conversation, expected)


def _sorted(answers: list[list[Answer]]) -> list[list[Answer]]:
    return [sorted(lines) for lines in answers]


def _shown(conversation: Conversation, answers: list[list[Answer]]) -> list[str]:
    """Format sent and received lines, for a readable difference."""
    lines = []
    for step, answer in zip(conversation.steps, answers, strict=True):
        lines.append(f"{step.peer} {step.sign} {step.data!r}")
        lines += [f"{peer} < {line!r}" for peer, line in answer]
    return lines


def test_info_has_the_fields_of_nats_server_in_its_order(kind: str, servers: Servers) -> None:
    """Compares names, order and types in the first INFO of each kind of server."""
    recorded = [
        *("server_id:str", "server_name:str", "version:str", "proto:int", "go:str", "host:str"),
        *("port:int", "headers:bool", "max_payload:int", "client_id:int", "client_ip:str"),
        *("api_lvl:int", "xkey:str"),
    ]
    config = "authorization { user: a, password: b }"
    absent: set[str] = set()
    if kind not in ("native", "python"):
        version = version_of(_command(kind)[0][0])
        absent = {name for name, since in INFO_SINCE.items() if version < since}
    for text, added in (("", None), (config, "auth_required:bool")):
        server = servers.get(kind, text)
        expected = [name for name in recorded if name.partition(":")[0] not in absent]
        if added:
            expected.insert(expected.index("max_payload:int"), added)
        info = _first_info(server)
        assert [f"{name}:{type(value).__name__}" for name, value in info.items()] == expected
        assert (info["proto"], info["port"], info["client_ip"]) == (1, server.port, "127.0.0.1")
        assert info["host"] == "127.0.0.1"
        assert re.fullmatch("N[A-Z2-7]{55}", str(info["server_id"]))
        assert info["server_name"] == info["server_id"]


def _first_info(server: ChildServer) -> dict[str, str | int | bool]:
    with socket.create_connection((server.host, server.port), PATIENCE) as connection:
        line = connection.makefile("rb").readline()
    assert line.startswith(b"INFO {")
    assert line.endswith(b"} \r\n")
    info: dict[str, str | int | bool] = json.loads(line[5:])
    # only some builds include their commit
    info.pop("git_commit", None)
    return info
