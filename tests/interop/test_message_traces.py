"""Reports about traced messages are those of nats-server, also between both kinds of servers."""

from __future__ import annotations

import asyncio
import json
from collections.abc import Callable, Coroutine, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Any

import nats
import pytest

from pubsub.testing.child import OWN_COMMAND, ChildServer
from tests.support.needs.router import native_backend
from tests.support.patience import PATIENCE
from tests.support.ports import free_port
from tests.support.servers import Processes

pytestmark = pytest.mark.interop

ACCOUNTS = """
jetstream { store_dir: "%s" }
no_auth_user: a
accounts {
  A { jetstream: enabled, users: [ {user: a, password: a} ], mappings { "old.*": "new.$1" }
      exports: [ {stream: "st.>"}, {stream: "open.>"} ]
      imports: [ {service: {account: B, subject: "svc"}}
                 {service: {account: B, subject: "traced.*"}, to: "local.*"} ] }
  B { users: [ {user: b, password: b} ]
      exports: [ {service: "svc"}, {service: "traced.*", allow_trace: true} ]
      imports: [ {stream: {account: A, subject: "st.>"}, prefix: "imported"}
                 {stream: {account: A, subject: "open.*"}, to: "o.$1", allow_trace: true} ]
      mappings { "traced.old": "traced.new" } }
  C { jetstream: enabled, users: [ {user: c, password: c} ], msg_trace: reports }
  D { users: [ {user: d, password: d} ], msg_trace { sampling: 50 } }
}
"""
MESSAGES: dict[str, dict[str, str]] = {
    "x": {},
    "old.x": {},
    "nobody": {"Nats-Trace-Hop": "7"},
    "st.1": {},
    "open.1": {},
    "svc": {},
    "local.1": {},
    "local.old": {},
    "js.1": {},
    "interest.1": {},
    "x.y": {"Accept": "nothing", "A": "b"},
}


#: the fields of reports and headers that depend on the time, the server or the connection
_VARIABLE = ("ts", "cid", "server", "Nats-Request-Info")


def _plain(value: Any) -> Any:
    """A report without times, and without what names a server or a connection."""
    if isinstance(value, str) and value.startswith("_R_."):
        return "_R_"
    if isinstance(value, dict):
        return {k: _plain(v) for k, v in value.items() if k not in _VARIABLE}
    return [_plain(each) for each in value] if isinstance(value, list) else value


async def _reports(
    publisher: Any, inbox: Any, subject: str, headers: dict[str, str], expected: int
) -> list[Any]:
    """Publish a traced message, and return the reports of all servers."""
    await publisher.publish(subject, b"hi", headers={"Nats-Trace-Dest": "reports", **headers})
    found = [json.loads((await inbox.next_msg(PATIENCE)).data) for _ in range(expected)]
    return sorted(map(_plain, found), key=json.dumps)


async def _on_one_server(url: str) -> dict[str, Any]:
    publisher = await nats.connect(url, user="a", password="a", name="publisher")
    reader = await nats.connect(url, user="a", password="a", name="reader")
    other = await nats.connect(url, user="b", password="b", name="other")
    for client, subject, queue in (
        (reader, "x", ""), (reader, "x", "group"), (reader, "new.*", ""), (other, "imported.>", ""),
        (other, "svc", ""), (other, "traced.*", "group"), (other, "o.*", ""),
    ):  # fmt: skip
        await client.subscribe(subject, queue)
    await reader.flush()
    await other.flush()
    inbox = await publisher.subscribe("reports")
    js = publisher.jetstream()
    await js.add_stream(name="S", subjects=["js.>"])
    await js.add_stream(name="I", subjects=["interest.>"], retention="interest")
    found = {}
    for only in ({}, {"Nats-Trace-Only": "true"}):
        for subject, headers in MESSAGES.items():
            key = f"{subject} {bool(only)}"
            found[key] = await _reports(publisher, inbox, subject, {**headers, **only}, 1)
    for client in (publisher, reader, other):
        await client.close()
    return found


def test_reports_of_one_server_are_the_same(
    tmp_path: Path, backend: str, followed_server: str
) -> None:
    found = []
    for name, command in (
        ("nats", [followed_server]),
        ("own", [*OWN_COMMAND, "--router", backend]),
    ):
        (tmp_path / name).mkdir()
        config = ACCOUNTS % (tmp_path / name / "streams")
        with ChildServer(tmp_path / name, config, command=command) as server:
            found.append(asyncio.run(_on_one_server(server.url)))
    theirs, ours = found
    assert ours == theirs


def _route(port: int) -> Sequence[str]:
    block = (
        'cluster {{ name: c, listen: "127.0.0.1:{}", pool_size: -1,'
        ' routes: [ "nats://127.0.0.1:{}" ] }}'
    )
    return block.format(port, port), block.format(free_port(), port)


def _gateway(port: int) -> Sequence[str]:
    other = free_port()
    block = (
        'gateway {{ name: {}, listen: "127.0.0.1:{}",'
        ' gateways: [ {{ name: {}, url: "nats://127.0.0.1:{}" }} ] }}'
    )
    return block.format("A", port, "B", other), block.format("B", other, "A", port)


def _hub(port: int) -> Sequence[str]:
    remote = f'leafnodes {{ remotes: [ {{ url: "nats://127.0.0.1:{port}" }} ] }}'
    return remote, f'leafnodes {{ listen: "127.0.0.1:{port}" }}'


def _leaf(port: int) -> Sequence[str]:
    return tuple(reversed(_hub(port)))


async def _arrives(publisher: Any, subject: str, inbox: Any) -> None:
    """Publish until the other server delivers a message."""
    for _ in range(200):
        await publisher.publish(subject)
        with suppress(nats.errors.TimeoutError):
            await inbox.next_msg(0.3)
            return
    raise AssertionError(f"no message arrived on {subject}")


async def _through_two_servers(near: str, far: str) -> list[Any]:
    """Publish at one server for a subscriber of the other one."""
    publisher = await nats.connect(near, name="publisher")
    reader = await nats.connect(far, name="reader")
    # before the other server knows that nobody here is interested
    inbox = await publisher.subscribe("reports")
    there = await publisher.subscribe("there")
    await publisher.flush()
    await reader.subscribe("x")
    here = await reader.subscribe("here")
    await reader.flush()
    # there are two connections between clusters, one for each direction
    await _arrives(publisher, "here", here)
    await _arrives(reader, "there", there)
    found = [
        await _reports(publisher, inbox, "x", headers, 2)
        for headers in ({}, {"Nats-Trace-Only": "true"})
    ]
    await publisher.close()
    await reader.close()
    return found


def _with_each_pair(
    tmp_path: Path,
    link: Callable[[int], Sequence[str]],
    followed_server: str,
    accounts: str,
    talk: Callable[[str, str], Coroutine[Any, Any, list[Any]]],
) -> dict[tuple[str, str], list[Any]]:
    """Run ``talk`` with the URLs of two linked servers, for each combination of their kinds."""
    found = {}
    commands = {"nats": [followed_server], "own": OWN_COMMAND}
    for near, far in (("nats", "nats"), ("own", "own"), ("own", "nats"), ("nats", "own")):
        with Processes(tmp_path / f"{near}-{far}") as site:
            blocks = link(free_port())
            for name, kind, block in zip(("one", "two"), (near, far), blocks, strict=True):
                site.start(name, commands[kind], block, accounts)
            found[near, far] = asyncio.run(talk(*(each.url for each in site.servers.values())))
    return found


@pytest.mark.parametrize("link", [_route, _gateway, _hub, _leaf])
def test_traces_continue_between_both_kinds_of_servers(
    tmp_path: Path, link: Callable[[int], Sequence[str]], followed_server: str
) -> None:
    native_backend()
    found = _with_each_pair(tmp_path, link, followed_server, "", _through_two_servers)
    expected = found.pop(("nats", "nats"))
    assert found == dict.fromkeys(found, expected)


# --- between accounts, and by traceparent -------------------------------------------------

PARENT = {"traceparent": "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01"}
REQUEST = {"Nats-Trace-Dest": "reports"}
ONLY = {**REQUEST, "Nats-Trace-Only": "true"}


async def _received(url: str) -> list[Any]:
    """The headers that subscribers get, and the reports by ``traceparent``."""
    clients = {
        user: await nats.connect(url, user=user, password=user, name=user) for user in "abcd"
    }
    reports = await clients["c"].subscribe("reports")
    found: list[Any] = []
    for user, publisher, subjects in (
        ("b", "a", {"imported.>": "st.1", "o.*": "open.1", "svc": "svc", "traced.*": "local.1"}),
        ("c", "c", {"x": "x"}),
        ("d", "d", {"x": "x"}),
    ):
        for subject, published in subjects.items():
            inbox = await clients[user].subscribe(subject)
            # nats-server may still deliver messages of another account without it after a flush
            await _arrives(clients[publisher], published, inbox)
            for headers in (REQUEST, PARENT, {**REQUEST, **PARENT}, {"Nats-Trace-Only": "1"}):
                await clients[publisher].publish(published, b"hi", headers=headers)
                message = await inbox.next_msg(PATIENCE)
                while not message.data:  # from _arrives
                    message = await inbox.next_msg(PATIENCE)
                found.append((published, headers, _plain(message.headers)))
            await inbox.unsubscribe()
    for headers in ({**PARENT, "Nats-Trace-Only": "1"}, {"TraceParent": "00-a-b-25"}):
        await clients["c"].publish("x", b"hi", headers=headers)
    js = clients["c"].jetstream()
    await js.add_stream(name="S", subjects=["js.>"])
    await js.publish("js.1", b"hi", headers=PARENT)
    found.append((await js.get_msg("S", 1)).headers)
    # three for the messages above
    for _ in range(6):
        found.append(_plain(json.loads((await reports.next_msg(PATIENCE)).data)))
    for client in clients.values():
        await client.close()
    return found


def test_headers_change_in_the_same_way(tmp_path: Path, backend: str, followed_server: str) -> None:
    found = []
    for name, command in (
        ("nats", [followed_server]),
        ("own", [*OWN_COMMAND, "--router", backend]),
    ):
        (tmp_path / name).mkdir()
        config = ACCOUNTS % (tmp_path / name / "streams")
        with ChildServer(tmp_path / name, config, command=command) as server:
            found.append(asyncio.run(_received(server.url)))
    theirs, ours = found
    assert ours == theirs


TWO_ACCOUNTS = """
accounts {
  A { users: [ {user: a, password: a} ], msg_trace { dest: reports }
      imports: [ {service: {account: B, subject: "svc"}} ] }
  B { users: [ {user: b, password: b} ], exports: [ {service: "svc", allow_trace: true} ] }
}
"""


async def _all_reports(publisher: Any, inbox: Any, headers: dict[str, str]) -> list[Any]:
    """Publish traced requests until both servers have reported about the same one.

    Another cluster may learn too late that the first report has a subscriber.
    """
    for number in range(100):
        await publisher.publish("svc", b"hi", headers={**headers, "Number": str(number)})
        found = []
        with suppress(nats.errors.TimeoutError):
            while len(found) < 2:
                report = json.loads((await inbox.next_msg(1)).data)
                # the size includes the round trip time of the requester
                del report["request"]["msgsize"]
                if report["request"]["header"].pop("Number") == [str(number)]:
                    found.append(_plain(report))
            return sorted(found, key=json.dumps)
    raise AssertionError("the second server has not reported")


async def _through_an_import(near: str, far: str) -> list[Any]:
    """Request a service of another account that a client of the other server provides."""
    publisher = await nats.connect(near, name="publisher", user="a", password="a")
    service = await nats.connect(far, name="service", user="b", password="b")
    inbox = await publisher.subscribe("reports")
    requests = await service.subscribe("svc")
    await service.flush()
    await _arrives(publisher, "svc", requests)
    found = [await _all_reports(publisher, inbox, headers) for headers in (REQUEST, PARENT, ONLY)]
    await publisher.close()
    await service.close()
    return found


@pytest.mark.parametrize("link", [_route, _gateway])
def test_reports_return_through_the_import(
    tmp_path: Path, link: Callable[[int], Sequence[str]], followed_server: str
) -> None:
    native_backend()
    found = _with_each_pair(tmp_path, link, followed_server, TWO_ACCOUNTS, _through_an_import)
    expected = found.pop(("nats", "nats"))
    assert found == dict.fromkeys(found, expected)
