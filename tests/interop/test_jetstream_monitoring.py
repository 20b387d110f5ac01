"""Pages and requests about streams have the fields and values of nats-server's."""

from __future__ import annotations

import json
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any

import pytest

from pubsub.testing.child import OWN_COMMAND, ChildServer
from tests.interop.monitored_system import PlainClient, read_page
from tests.support.json_differences import Allowed, Names, assert_alike

pytestmark = pytest.mark.interop

_CONFIG = """
server_name: a
http: "127.0.0.1:-1"
jetstream { store_dir: "%s", domain: d, max_mem: 100MB, max_file: 1GB }
accounts {
  A { users: [ { user: a, password: p } ], jetstream { max_mem: 10MB, max_store: 100MB } }
  B { users: [ { user: b, password: p } ], jetstream: enabled }
  C { users: [ { user: c, password: p } ] }
  SYS { users: [ { user: sys, password: p } ] }
}
system_account: SYS
"""

_PAGES = """
jsz jsz?accounts=1 jsz?acc=A&consumers=1 jsz?acc=A&streams=1&config=1 jsz?acc=nope jsz?streams=1
jsz?accounts=1&limit=1&offset=1 jsz?leader-only=1 jsz?raft=1 jsz?acc=B&consumers=1
jsz?acc=A&consumers=1&direct-consumers=1&stream-leader-only=1 healthz healthz?account=A
healthz?account=Z healthz?account=A&stream=S healthz?account=A&stream=T
healthz?account=A&stream=S&consumer=c healthz?account=A&stream=S&consumer=d healthz?details=1
healthz?account=Z&details=1 healthz?account=A&stream=T&details=1
healthz?account=Z&js-enabled-only=1 healthz?account=A&stream=S&consumer=d&details=1
"""

_REQUESTS = (
    ("$SYS.REQ.SERVER.PING.JSZ", ""),
    ("$SYS.REQ.SERVER.PING.JSZ", '{"accounts":true,"streams":true}'),
    ("$SYS.REQ.SERVER.PING.HEALTHZ", '{"account":"A","stream":"T"}'),
    ("$SYS.REQ.SERVER.PING.STATSZ", ""),
    ("$SYS.REQ.ACCOUNT.A.JSZ", '{"streams":true,"consumer":true}'),
    ("$SYS.REQ.ACCOUNT.C.JSZ", ""),
    ("$SYS.REQ.ACCOUNT.nope.JSZ", ""),
)

#: what is the same in both, but has values of its own
_VARIABLE = """
    *.store_dir *.created *.ts *.data.mem *.data.cpu *.statsz.mem *.statsz.cpu *.seq *.flags
    *.subscriptions *.statsz.*.msgs *.statsz.*.bytes *.active_accounts *.api.total
    *.statsz.start *.id *.server_id *.pending *.statsz.cores
"""

_ALLOWED = (
    Allowed("*", "*.sync_always", "an acknowledgement means that the message is on disk"),
    Allowed("*", "*.compress_ok", "there is no cluster whose metadata could be compressed"),
    Allowed("*STATSZ*", "*.gomaxprocs", "one thread does the work"),
)


def _page(server: ChildServer, page: str) -> Any:
    code, body = read_page(server, page)
    return {"code": code, "body": body}


def _observed(directory: Path, command: Sequence[str]) -> Mapping[str, Any]:
    directory.mkdir()
    with ChildServer(directory, _CONFIG % directory, command=command) as server:
        client = PlainClient(server.port, "a")
        config = {"durable_name": "c", "ack_policy": "explicit"}
        for subject, body in (
            ("$JS.API.STREAM.CREATE.S", {"name": "S", "subjects": ["s"]}),
            ("$JS.API.CONSUMER.CREATE.S.c", {"stream_name": "S", "config": config}),
            ("$JS.API.STREAM.INFO.nope", {}),
            ("s", {}),
        ):
            client.answer_to(subject, json.dumps(body))
        found = {page: _page(server, page) for page in _PAGES.split()}
        operator = PlainClient(server.port, "sys")
        answers = operator.request(_REQUESTS)
        found |= {
            " ".join(request): answer for request, answer in zip(_REQUESTS, answers, strict=True)
        }
        client.close()
        operator.close()
    names = Names({}, {})
    return {what: names.replaced(answer) for what, answer in found.items()}


@pytest.mark.slow
def test_pages_about_streams(followed_server: str, tmp_path: Path) -> None:
    ours = _observed(tmp_path / "ours", OWN_COMMAND)
    theirs = _observed(tmp_path / "theirs", [followed_server])
    assert_alike(ours, theirs, [_VARIABLE], _ALLOWED)
