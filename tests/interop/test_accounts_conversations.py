"""Accounts and permissions: the answers are those of nats-server, byte for byte.

The same as :mod:`tests.interop.test_transcripts`, with the files of ``accounts/``. To record them
again::

    NATS_SERVER=…/nats-server PUBSUB_RECORD=1 pytest tests/interop/test_accounts_conversations.py
"""

from __future__ import annotations

import time
from collections.abc import Iterator
from pathlib import Path

import pytest

from pubsub.testing.child import ChildServer
from tests.interop.accounts_play import AccountsPlay, configurations
from tests.interop.conversation import Chapter, Conversation, read_chapter, write_chapter
from tests.interop.transcripts import DIFFERENCES, RECORD, RECORDED, Answer, Servers
from tests.support.needs.programs import newer_server, program, version_of
from tests.support.pages import page
from tests.support.patience import PATIENCE

CHAPTERS = [read_chapter(path) for path in sorted(Path(__file__).parent.glob("accounts/*.txt"))]
CONVERSATIONS = [
    pytest.param(chapter, conversation, id=f"{chapter.path.stem}: {conversation.title}")
    for chapter in CHAPTERS
    for conversation in chapter.conversations
]
#: Conversations to which servers before the recorded version give other answers; these are skipped
#: with them.
NEWER = {
    "somebody else by a second CONNECT": "a second CONNECT leaves the account",
    "a request nobody answers": "503 for services of other accounts",
    "a request that is measured, and answered by nobody": "503 for services of other accounts",
    "subscriptions that are not permitted any more (in any order)": "a reload names queue groups",
    "denials that come for wider subscriptions (in any order)": "a reload looks at queue groups",
}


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
        pytest.param("nats-server on PATH", marks=[pytest.mark.interop, pytest.mark.compared]),
        pytest.param("NATS_SERVER", marks=[pytest.mark.interop, pytest.mark.compared]),
    ]
)
def kind(request: pytest.FixtureRequest) -> str:
    """The kind of server."""
    return str(request.param)


def _hold(server: ChildServer, chapter: Chapter, conversation: Conversation) -> list[list[Answer]]:
    http = 'http: "127.0.0.1:-1"'
    configs = {name: f"{text}\n{http}\n" for name, text in configurations(chapter.path).items()}
    answers = AccountsPlay(server, configs).hold(conversation)
    deadline = time.monotonic() + PATIENCE
    while _connections(server):
        assert time.monotonic() < deadline, "connections are left over"
    return answers


def _connections(server: ChildServer) -> int:
    return page(server, "connz")["num_connections"]


@pytest.mark.parametrize(("chapter", "conversation"), CONVERSATIONS)
def test_answers_are_those_of_nats_server(
    kind: str, chapter: Chapter, conversation: Conversation, servers: Servers
) -> None:
    expected = conversation.answers
    if kind not in ("native", "python"):
        expected = _of_version(_version(kind), conversation)
    answers = _hold(servers.get(kind, chapter.config), chapter, conversation)
    if RECORD and kind == "NATS_SERVER":
        conversation.answers = answers
        write_chapter(chapter)
        return
    if conversation.title.endswith("(in any order)"):
        answers = [sorted(lines) for lines in answers]
        expected = [sorted(lines) for lines in expected]
    assert _shown(conversation, answers) == _shown(conversation, expected)


def _version(kind: str) -> tuple[int, ...]:
    return version_of(newer_server() if kind == "NATS_SERVER" else program("", "nats-server"))


def _of_version(version: tuple[int, ...], conversation: Conversation) -> list[list[Answer]]:
    """Return the expected answers of a nats-server of that version; skip the test if they are
    unknown."""
    if version < RECORDED and conversation.title in NEWER:
        wanted = ".".join(map(str, RECORDED))
        pytest.skip(
            f"this nats-server is older than {wanted}: {NEWER[conversation.title]}; "
            "use a newer nats-server"
        )
    expected = conversation.answers
    for difference in DIFFERENCES:
        if version < difference.before and difference.older is not None:
            expected = [list(difference.older(answers)) for answers in expected]
    return expected


def _shown(conversation: Conversation, answers: list[list[Answer]]) -> list[str]:
    """Format sent and received lines, for a readable difference."""
    lines = []
    for step, answer in zip(conversation.steps, answers, strict=True):
        lines.append(f"{step.peer} {step.sign} {step.data!r}")
        lines += [f"{peer} < {line!r}" for peer, line in answer]
    return lines
