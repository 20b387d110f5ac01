"""Requests to JetStream have the answers of nats-server: fields, types, codes and texts."""

from __future__ import annotations

import json
from collections.abc import Mapping, Sequence
from fnmatch import fnmatchcase
from pathlib import Path
from typing import Any

import pytest

from pubsub.testing.child import OWN_COMMAND, ChildServer
from tests.interop.conftest import program
from tests.interop.jetstream_requests import PLAYS, Step
from tests.interop.json_differences import MISSING, Allowed, Names, assert_alike, differences
from tests.interop.monitored_system import PlainClient

pytestmark = pytest.mark.interop


class Requester(PlainClient):
    """Sends the steps one by one."""

    def __init__(self, port: int) -> None:
        super().__init__(port, "")
        self.send("SUB _INBOX.* 1")
        self._number = 0

    def step(self, step: Step) -> Mapping[str, Any]:
        """Send a step, and return its answers by number and subject."""
        return {name: readable(*answer) for name, answer in self.exchange(step).items()}

    def exchange(self, step: Step) -> Mapping[str, tuple[bytes, bytes]]:
        """The same, with the headers and the payload of each answer."""
        self._number += 1
        inbox = f"_INBOX.{self._number}"
        head = "".join(f"{line}\r\n" for line in ("NATS/1.0", *step.headers, ""))
        if not step.headers:
            head = ""
        size = len(head.encode())
        self.send(
            f"HPUB {step.subject} {inbox} {size} {size + len(step.body)}\r\n{head}{step.body}"
        )
        self.read_until(lambda: len(self.messages) >= step.answers)
        # messages of a stream have the subject on which they were published
        received = zip(self.headers, self.messages, strict=True)
        answers = {
            f"{number} {subject.replace(inbox, 'reply')}": (headers, payload)
            for number, (headers, (subject, payload)) in enumerate(received, 1)
        }
        self.messages.clear()
        self.headers.clear()
        return answers


def readable(headers: bytes, payload: bytes) -> Any:
    """Return JSON as an object, and other messages as text with their headers."""
    try:
        content = json.loads(payload)
    except ValueError:
        content = payload.decode()
    if not headers:
        return content
    status, *lines = headers.decode().rstrip().split("\r\n")
    fields = dict(line.split(": ", 1) for line in lines)
    return {"status": status, "headers": fields, "payload": content}


def label(number: int, step: Step) -> str:
    text = step.body if len(step.body) < 300 else f"{step.body[:300]}…"
    return " ".join([f"{number:04}", step.subject, text, *step.headers])


#: members that exist in both answers, with different values
VARIABLE = """
    *.created *.ts *.time *.pause_remaining *.pinned_client_id *.Nats-Pin-Id *.Nats-Stream-Identity
    *.Nats-Time-Stamp
"""


def play(command: Sequence[str], directory: Path, steps: Sequence[Step]) -> Mapping[str, Any]:
    """Return the answers by step."""
    directory.mkdir()
    arguments = ["-js", "-sd", str(directory), "-n", "test"]
    with ChildServer(directory, args=arguments, command=command) as server:
        requester = Requester(server.port)
        names = Names({}, {})
        answers = {
            label(number, step): names.replaced(requester.step(step))
            for number, step in enumerate(steps)
        }
        requester.close()
    return answers


_DURABLE = Allowed(
    "*CONSUMER.*", "*.inactive_threshold", "an update without a name leaves a consumer durable"
)
#: the allowed differences by play
_ALLOWED = {"consumer updates": [_DURABLE], "places of consumers": [_DURABLE]}


@pytest.mark.parametrize("name", PLAYS)
def test_requests_are_answered_as_by_nats_server(
    followed_server: str, tmp_path: Path, name: str
) -> None:
    ours = play(OWN_COMMAND, tmp_path / "ours", PLAYS[name])
    theirs = play([followed_server], tmp_path / "theirs", PLAYS[name])
    assert_alike(ours, theirs, [VARIABLE], _ALLOWED.get(name, []))


def test_members_in_answers_of_older_servers_are_unchanged(tmp_path: Path) -> None:
    """Debian has 2.9: answers have more members since then, but the old ones have stayed."""
    command = program("NATS_SERVER", "nats-server")
    ours = play(OWN_COMMAND, tmp_path / "ours", PLAYS["basics"])
    theirs = play([command], tmp_path / "theirs", PLAYS["basics"])
    variable = VARIABLE.split()
    changed = [
        f"{step}: {difference}"
        for step, answer in theirs.items()
        for difference in differences(ours[step], answer)
        if difference.theirs is not MISSING
        and not any(fnmatchcase(difference.path, pattern) for pattern in variable)
    ]
    assert not changed, "\n".join(changed)
