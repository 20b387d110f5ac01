"""The generator reaches every subject, field and header of the API that this server accepts."""

from __future__ import annotations

import dataclasses
import inspect
import json
import re
from collections.abc import Iterator, Sequence
from contextlib import ExitStack
from pathlib import Path
from random import Random

import pytest

import pubsub.jetstream
from pubsub.jetstream.api.dispatcher import ROWS
from pubsub.jetstream.fields import InvalidField, JsonFields
from pubsub.testing.child import OWN_COMMAND
from tests.oracle.avoided import is_avoided
from tests.oracle.generator import generate
from tests.oracle.setups import Setup, Site
from tests.oracle.side import Side
from tests.oracle.situation import Situation, matches
from tests.oracle.steps import API, HOUR, PAST, Message, Step, api, request, send
from tests.oracle.symbols import Timeline
from tests.oracle.view import View

#: the classes of the bodies by the words of the subject, for those that are not nested in others
_BODIES = {
    "STREAM.CREATE": "_StreamRequest",
    "STREAM.LIST": "_ListRequest",
    "STREAM.INFO": "_InfoRequest",
    "STREAM.PURGE": "_PurgeRequest",
    "STREAM.MSG.DELETE": "_DeleteRequest",
    "STREAM.SNAPSHOT": "_SnapshotRequest",
    "DIRECT.GET": "GetRequest",
    "CONSUMER.CREATE": "_CreateRequest",
    "CONSUMER.LIST": "_PageRequest",
    "CONSUMER.PAUSE": "_PauseRequest",
    "CONSUMER.UNPIN": "_UnpinRequest",
    "CONSUMER.RESET": "_ResetRequest",
    "CONSUMER.MSG.NEXT": "PullBody",
}
#: what no generated message contains, by reason
_NOT_SENT = {
    "the server sets it for a user with grants": "_NarrowedGet.patterns _NarrowedGet.require",
    "the action ``restore`` sends what the server has answered to a snapshot request": (
        "_RestoreRequest.config _RestoreRequest.state"
    ),
    "nats-server does not update a restored stream": (
        "_RestoreRequest.pubsub_original _RestoreRequest.pubsub_update"
    ),
    "nats-server has no snapshot without messages": "_SnapshotRequest.pubsub_no_messages",
    "mirrors and sources set it in their own requests": (
        "ConsumerConfig.direct ConsumerConfig.sourcing"
    ),
    "the server writes it, so it is compared in answers and deliveries": (
        "Nats-Last-Sequence Nats-Msg-Size Nats-Num-Pending Nats-Pending-Bytes Nats-Pending-Messages"
        " Nats-Pin-Id Nats-Sequence Nats-Stream Nats-Subject Nats-Time-Stamp Nats-UpTo-Sequence"
    ),
    "it is in heartbeats and flow control, which depend on time; mirrors and sources use them": (
        "Nats-Consumer-Stalled Nats-Last-Consumer Nats-Last-Stream"
    ),
    "it names servers, whose roles differ by chance; tests/jetstream/operations and catalog do": (
        "CONSUMER.PEER.REMOVE.*.* CONSUMER.PEER.EVACUATE.*.* ACCOUNT.STREAM.MOVE.*.*"
        " ACCOUNT.STREAM.CANCEL_MOVE.*.* _PeerRequest.peer _StepDownRequest.placement"
        " _MoveRequest.server _MoveRequest.cluster _MoveRequest.domain _MoveRequest.tags"
        " _StepDown.placement _NamedServer.id _NamedServer.name _Rescue.quorum_needed"
    ),
}


def _state() -> Iterator[Step]:
    """Steps after which each move of the generator has something to work on."""
    features = ("allow_direct", "allow_msg_ttl", "allow_msg_schedules", "allow_atomic")
    yield api("STREAM.CREATE.S", {"name": "S", "subjects": ["s.>"]} | dict.fromkeys(features, True))
    yield send(Message("s.a"), Message("s.b"))
    for name, fields in {
        "c": {},
        "d": {"deliver_subject": "push.1"},
        "e": {"priority_groups": ["g"], "priority_policy": "overflow"},
    }.items():
        config = {"durable_name": name, "ack_policy": "explicit", "ack_wait": HOUR, **fields}
        yield api(f"CONSUMER.CREATE.S.{name}", {"stream_name": "S", "config": config})
    yield api("CONSUMER.MSG.NEXT.S.c")
    yield Step("back_up", (request("STREAM.SNAPSHOT.S", {"deliver_subject": "backup"}),))


@pytest.fixture(scope="module")
def generated(tmp_path_factory: pytest.TempPathFactory) -> Sequence[Situation]:
    """The steps of many histories that are not avoided, all generated from one real state."""
    site, timeline = Site(Setup(accounts="configured")), Timeline()
    side = Side(OWN_COMMAND, tmp_path_factory.mktemp("oracle") / "ours", site, timeline, ours=True)
    view = View(site, side)
    timeline.begin(0)
    with ExitStack() as stack:
        stack.callback(side.servers.stop)
        side.servers.start_all()
        for account in "AB":
            for number, step in enumerate(_state()):
                getattr(side, step.action)(
                    dataclasses.replace(step, account=account, number=number)
                )
                view.state = side.observe()
        for streams in view.state.values():
            # a step that follows the creation of a consumer may check that it exists
            consumers = streams["S"]["consumers"]
            consumers.update({f"copy{number}": consumers["d"] for number in range(1, 20)})
        steps = (step for seed in range(120) for step in generate(Random(seed), view, 80))
        situations = [each for step in steps if not is_avoided(each := Situation(step, view))]
        side.disconnect()
    return situations


def _excused(pattern: str) -> set[str]:
    return {
        name for names in _NOT_SENT.values() for name in names.split() if re.match(pattern, name)
    }


def _subclasses(kind: type) -> Iterator[type]:
    for each in kind.__subclasses__():
        if each.__module__.startswith("pubsub."):
            yield from (each, *_subclasses(each))


def _own_fields(kind: type) -> Iterator[str]:
    return (name for name in inspect.get_annotations(kind) if name != "go_name")


def _set_fields(value: object) -> Iterator[str]:
    """The fields that do not have their default, also in nested objects."""
    for item in value if isinstance(value, tuple) else ():
        yield from _set_fields(item)
    if isinstance(value, JsonFields):
        default = type(value)()
        for kind in type(value).__mro__:
            for name in _own_fields(kind) if dataclasses.is_dataclass(kind) else ():
                if getattr(value, name) != getattr(default, name):
                    yield f"{kind.__name__}.{name}"
                    yield from _set_fields(getattr(value, name))


def test_every_subject_is_used(generated: Sequence[Situation]) -> None:
    used = {each.message.subject.removeprefix(API) for each in generated}
    used |= {f"STREAM.RESTORE.{each.name}" for each in generated if each.request == "restore"}
    own = ["DIRECT.GET.*", "DIRECT.GET.*.>", "CONSUMER.MSG.NEXT.*.*", "ACCOUNT.PURGE.*"]
    accepted = [*(row.subject for row in ROWS), *own]
    unused = {each for each in accepted if not any(matches(each, sent) for sent in used)}
    assert unused == _excused(r"[A-Z]+\.")


def test_every_field_is_set(generated: Sequence[Situation]) -> None:
    kinds = {kind.__name__: kind for kind in _subclasses(JsonFields)}
    missing = {f"{name}.{field}" for name, kind in kinds.items() for field in _own_fields(kind)}
    for each in generated:
        if each.request in _BODIES and each.fields:
            body = json.loads(re.sub(r"<time \d+>", PAST, each.message.body))
            try:
                parsed = kinds[_BODIES[each.request]].from_json(body)
            except InvalidField:
                continue
            missing -= set(_set_fields(parsed))
    assert missing - _excused(r"\w+\.") == set()


def test_every_header_is_sent(generated: Sequence[Situation]) -> None:
    sources = Path(pubsub.jetstream.__file__).parent.rglob("*.py")
    known = {
        name for path in sources for name in re.findall(r'b"(Nats-[\w-]*\w)[":]', path.read_text())
    }
    lines = (line for each in generated for m in each.step.messages for line in m.headers)
    assert known - {line.partition(":")[0] for line in lines} == _excused("Nats-")
