"""Sends the steps of a table to a server, and collects the answers."""

from __future__ import annotations

import json
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any

from pubsub.testing.child import ChildServer
from tests.interop.jetstream_requests import Step
from tests.interop.monitored_system import PlainClient
from tests.support.json_differences import Names

#: members that exist in both answers, with different values
VARIABLE = """
    *.created *.ts *.time *.pause_remaining *.pinned_client_id *.Nats-Pin-Id *.Nats-Stream-Identity
    *.Nats-Time-Stamp
"""


class Requester(PlainClient):
    """Sends the steps one by one."""

    def __init__(self, port: int) -> None:
        super().__init__(port, "")
        self.sync("SUB _INBOX.* 1")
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
        self.sync(
            f"HPUB {step.subject} {inbox} {size} {size + len(step.body)}\r\n{head}{step.body}"
        )
        self.wait_until(lambda: len(self.messages) >= step.answers)
        # messages of a stream have the subject on which they were published
        answers = {
            f"{number} {subject.replace(inbox, 'reply')}": (headers, payload)
            for number, (subject, _, headers, payload, _) in enumerate(self.messages, 1)
        }
        self.messages.clear()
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
