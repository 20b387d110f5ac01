"""Batches, counters and schedules have the answers of nats-server, byte for byte."""

from __future__ import annotations

import re
import time
from base64 import b64decode
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any

import pytest

from pubsub.testing.child import OWN_COMMAND, ChildServer
from tests.interop.grouped_messages import FAST_PLAYS, PLAYS, Fast
from tests.interop.jetstream_requests import Step, api, create, put
from tests.interop.requester import VARIABLE, Requester, label
from tests.support.json_differences import Names, assert_alike
from tests.support.patience import PATIENCE

pytestmark = pytest.mark.interop


class _FastRequester(Requester):
    """Also sends the messages of fast batches."""

    def __init__(self, port: int) -> None:
        super().__init__(port)
        self.sync("SUB fast.> 2")
        self._markers = 0

    def fast(self, step: Fast) -> str:
        """Send a message; return all its answers, as bytes."""
        head = "".join(f"{line}\r\n" for line in ("NATS/1.0", *step.headers, ""))
        size = len(head) + len(step.payload)
        self._markers += 1
        # the answer to a later message shows that there are no more
        marker = f"fast.{self._markers}"
        self.sync(
            f"HPUB {step.subject} fast.{step.reply} {len(head)} {size}\r\n{head}{step.payload}",
            f"PUB S.marker {marker} 0\r\n",
        )
        self.wait_until(lambda: self.received(marker))
        answers = [(each.subject, each.payload) for each in self.messages if each.subject != marker]
        self.messages.clear()
        return repr(answers)


def play(
    command: Sequence[str], directory: Path, steps: Sequence[Step | Fast]
) -> Mapping[str, Any]:
    """Return the answers by step: those to messages as bytes, others as objects."""
    directory.mkdir()
    arguments = ["-js", "-sd", str(directory), "-n", "test"]
    answers: dict[str, Any] = {}
    with ChildServer(directory, args=arguments, command=command) as server:
        requester = _FastRequester(server.port)
        names = Names({}, {})
        for number, step in enumerate(steps):
            if isinstance(step, Fast):
                answers[f"{number:04} {step}"] = requester.fast(step)
            elif step.subject.startswith("$JS."):
                answers[label(number, step)] = names.replaced(requester.step(step))
            else:
                answers[label(number, step)] = repr(requester.exchange(step))
        requester.close()
    return answers


_ALL: Mapping[str, Sequence[Step | Fast]] = {**PLAYS, **FAST_PLAYS}


@pytest.mark.parametrize("name", _ALL)
def test_answers_are_those_of_nats_server(followed_server: str, tmp_path: Path, name: str) -> None:
    ours = play(OWN_COMMAND, tmp_path / "ours", _ALL[name])
    theirs = play([followed_server], tmp_path / "theirs", _ALL[name])
    assert_alike(ours, theirs, [VARIABLE])


_TARGET = "Nats-Schedule-Target: S.t"
_TARGETS = ("S.t", "S.u", "S.v", "S.w", "S.x")
_TIME = re.compile(r"\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d(?=Z|\+09:00)")
#: schedules that publish messages at once, or each second
_SCHEDULES = (
    put("S.source", "from the source", "A: b", "Nats-Msg-Id: 1"),
    put("S.a", "late", "Nats-Schedule: @at 2020-01-01T00:00:00Z", _TARGET, "Nats-Msg-Id: 2"),
    put(
        "S.b", "", "Nats-Schedule: @at 2020-01-01T00:00:00Z", "Nats-Schedule-Target: S.u",
        "Nats-Schedule-Source: S.source", "Nats-Schedule-TTL: 1h", "Nats-Schedule-Rollup: sub",
        "Nats-Expected-Last-Subject-Sequence: 0",
    ),
    put(
        "S.c", "", "Nats-Schedule: @at 2020-01-01T00:00:00Z", "Nats-Schedule-Target: S.v",
        "Nats-Schedule-Source: S.none",
    ),
    put("S.d", "each second", "Nats-Schedule: @every 1s", "Nats-Schedule-Target: S.w", "C: d"),
    put(
        "S.e", "by cron", "Nats-Schedule: * * * * * *", "Nats-Schedule-Target: S.x",
        "Nats-Schedule-Time-Zone: Asia/Tokyo",
    ),
)  # fmt: skip


def _published(command: Sequence[str], directory: Path) -> set[tuple[str, str, str]]:
    """The different messages that the schedules publish: subject, headers, payload."""
    directory.mkdir()
    arguments = ["-js", "-sd", str(directory), "-n", "test"]
    with ChildServer(directory, args=arguments, command=command) as server:
        requester = Requester(server.port)
        requester.step(create(allow_msg_schedules=True, allow_msg_ttl=True, allow_direct=True))
        for step in _SCHEDULES:
            requester.step(step)
        found: set[tuple[str, str, str]] = set()
        deadline = time.monotonic() + PATIENCE
        while len({subject for subject, _, _ in found}) < len(_TARGETS):
            assert time.monotonic() < deadline
            time.sleep(0.5)
            info = requester.step(api("STREAM.INFO.S"))["1 reply"]
            for seq in range(1, info["state"]["last_seq"] + 1):
                answer = requester.step(api("STREAM.MSG.GET.S", {"seq": seq}))["1 reply"]
                message = answer.get("message", {"subject": ""})
                if message["subject"] in _TARGETS:
                    headers = _TIME.sub("<time>", _text(message, "hdrs"))
                    found.add((message["subject"], headers, _text(message, "data")))
        requester.close()
    return found


def test_schedules_publish_the_messages_of_nats_server(
    followed_server: str, tmp_path: Path
) -> None:
    ours = _published(OWN_COMMAND, tmp_path / "ours")
    assert ours == _published([followed_server], tmp_path / "theirs")


def _copied(command: Sequence[str], directory: Path) -> Sequence[tuple[str, str, str]]:
    """The messages of a counter with two sources."""
    directory.mkdir()
    arguments = ["-js", "-sd", str(directory), "-n", "test"]
    with ChildServer(directory, args=arguments, command=command) as server:
        requester = Requester(server.port)
        for name in "TR":
            requester.step(create(name, allow_msg_counter=True))
        transforms = [{"src": "T.*", "dest": "S.{{wildcard(1)}}"}]
        sources = [{"name": "T", "subject_transforms": transforms}, {"name": "R"}]
        requester.step(create("S", allow_msg_counter=True, sources=sources))
        count = 0
        for subject in ("T.a", "T.a", "T.b", "R.a", "S.a", "T.a"):
            requester.step(put(subject, "", "Nats-Incr: 5", "A: b"))
            count += 1
            deadline = time.monotonic() + PATIENCE
            while requester.step(api("STREAM.INFO.S"))["1 reply"]["state"]["last_seq"] < count:
                assert time.monotonic() < deadline
                time.sleep(0.1)
        found = []
        for seq in range(1, count + 1):
            message = requester.step(api("STREAM.MSG.GET.S", {"seq": seq}))["1 reply"]["message"]
            # the end of the line is the identity of the origin
            headers = re.sub(r"(Nats-Stream-Source: (\S+ ){4}\S+).*", r"\1", _text(message, "hdrs"))
            found.append((message["subject"], headers, _text(message, "data")))
        requester.close()
    return found


def _text(message: Mapping[str, str], member: str) -> str:
    return b64decode(message.get(member, "")).decode()


def test_sources_add_up_like_those_of_nats_server(followed_server: str, tmp_path: Path) -> None:
    ours = _copied(OWN_COMMAND, tmp_path / "ours")
    assert ours == _copied([followed_server], tmp_path / "theirs")
