"""The information about a requester, compared byte for byte between this server and nats-server.

Only times, ids and round trips are not compared.
"""

from __future__ import annotations

import asyncio
import re

import nats
import pytest
from nats.aio.client import Client

from tests.cluster.leaf_pairs import Inbox, linked, settled
from tests.support.aio import until
from tests.support.ports import free_port
from tests.support.servers import Processes

pytestmark = pytest.mark.compared

#: the round trip may not be known yet
_RTT = re.compile(rb',"rtt":\d+')
_VALUES = re.compile(rb'"(start|host|id)":("[^"]*"|\d+)')
_INFO = "Nats-Request-Info"
#: A uses a service of B, which B imports from C, and C from D; another service of B is from the
#: system account
_ACCOUNTS = """
accounts {
    A { users [ { user: a, password: p } ]
        imports [ { service: { account: B, subject: up }, share: %(ab)s }
                  { service: { account: SYS, subject: direct }, share: %(ab)s }
                  { service: { account: B, subject: sys }, share: %(ab)s } ] }
    B { users [ { user: b, password: p } ]
        exports [ { service: up }, { service: sys } ]
        imports [ { service: { account: C, subject: up }, share: %(bc)s }
                  { service: { account: SYS, subject: sys }, share: %(bc)s } ] }
    C { users [ { user: c, password: p } ]
        exports [ { service: up } ]
        imports [ { service: { account: D, subject: up }, share: %(cd)s } ] }
    D { users [ { user: d, password: p } ], exports [ { service: up } ] }
    SYS { users [ { user: s, password: p } ], exports [ { service: direct }, { service: sys } ] }
}
system_account: SYS
"""
#: whether each of these imports has ``share``
SHARES = [(ab, bc, cd) for ab in (0, 1) for bc in (0, 1) for cd in (0, 1)]
#: the same for leaf nodes, without the case that only a middle import has ``share``
LEAF_SHARES = [(0, 0, 0), (0, 0, 1), (1, 1, 0), (1, 1, 1)]
#: of the requests
_HEADERS: tuple[dict[str, str], ...] = (
    {},
    {"k": "v"},
    {_INFO: '{"acc":"X","svc":"Y","server":"Z"}', "k": "v"},
)


def accounts(*shares: int) -> str:
    return _ACCOUNTS % dict(zip(("ab", "bc", "cd"), map(_bool, shares), strict=True))


def _bool(value: int) -> str:
    return "true" if value else "false"


async def _readers(url: str) -> dict[str, tuple[Client, Inbox]]:
    """Subscribe a client in each account that receives requests."""
    readers = {}
    for user in "bcds":
        client, inbox = await nats.connect(url, user=user, password="p"), Inbox()
        for subject in ("up", "direct", "sys"):
            await client.subscribe(subject, cb=inbox.receive)
        await client.flush()
        readers[user] = (client, inbox)
    return readers


def _request_infos(inbox: Inbox) -> list[tuple[str, bytes]]:
    found = []
    for message in inbox.messages:
        headers = dict(message.headers or {})
        info = _RTT.sub(b"", headers.pop(_INFO, "").encode())
        info = _VALUES.sub(rb'"\1":?', info)
        found.append((f"{message.subject} {sorted(headers.items())}", info))
    return found


async def _received_infos(
    readers: dict[str, tuple[Client, Inbox]],
) -> dict[str, list[tuple[str, bytes]]]:
    """Send three requests; return the headers that each account received."""
    expected = {"b": 2, "c": 1, "d": 1, "s": 2}
    for user, number in expected.items():
        inbox = readers[user][1]
        await until(lambda inbox=inbox, number=number: len(inbox.messages) >= number, user)
    received_infos = {user: _request_infos(inbox) for user, (_, inbox) in readers.items()}
    for client, inbox in readers.values():
        inbox.messages.clear()
        await client.close()
    return received_infos


async def _send_requests(client: Client, **headers: str) -> None:
    for subject in ("up", "direct", "sys"):
        await client.publish(subject, b"?", reply="answer.here", headers=headers or None)
    await client.flush()


@pytest.mark.parametrize("kind", ["native", "python"])
@pytest.mark.parametrize("shares", SHARES, ids=str)
def test_request_info_of_a_client_equals_that_of_nats_server(
    processes: Processes, kind: str, shares: tuple[int, ...]
) -> None:
    async def received_infos(make: str) -> list[dict[str, list[tuple[str, bytes]]]]:
        server, received = processes.start("same", make, accounts(*shares)), []
        for headers in _HEADERS:
            readers = await _readers(server.url)
            requester = await nats.connect(server.url, user="a", password="p", name="app")
            await _send_requests(requester, **headers)
            received.append(await _received_infos(readers))
            await requester.close()
        server.stop()
        return received

    ours, theirs = asyncio.run(received_infos(kind)), asyncio.run(received_infos("newer"))
    assert ours == theirs


@pytest.mark.parametrize("kind", ["native", "python"])
@pytest.mark.parametrize("end", ["hub", "spoke"])
@pytest.mark.parametrize("shares", LEAF_SHARES, ids=str)
def test_requester_is_at_the_other_end_of_a_leaf_node(
    processes: Processes, end: str, kind: str, shares: tuple[int, ...]
) -> None:
    """The other end is nats-server, and the services are at the end that is compared."""

    async def received_infos(make: str) -> list[dict[str, list[tuple[str, bytes]]]]:
        port, own, received = free_port(), accounts(*shares), []
        hub, spoke = (make, "newer") if end == "hub" else ("newer", make)
        listener = f'leafnodes {{ listen: "127.0.0.1:{port}" }}'
        url = f"nats-leaf://{'a:p@' if end == 'hub' else ''}127.0.0.1:{port}"
        account = "account: A" if end == "spoke" else ""
        remotes = f'leafnodes {{ remotes [ {{ url: "{url}", {account} }} ] }}'
        processes.start("hub", hub, listener + (own if end == "hub" else ""))
        processes.start("spoke", spoke, remotes + (own if end == "spoke" else ""))
        await until(lambda: linked(processes, "hub") and linked(processes, "spoke"))
        here = processes.servers[end]
        there = processes.servers["spoke" if end == "hub" else "hub"]
        requester = await nats.connect(there.url, name="app")
        probe = await nats.connect(here.url, user="a", password="p")
        for headers in _HEADERS:
            readers = await _readers(here.url)
            await settled(requester, probe, "probe")
            await _send_requests(requester, **headers)
            received.append(await _received_infos(readers))
        await requester.close()
        await probe.close()
        for server in (here, there):
            server.stop()
        return received

    ours, theirs = asyncio.run(received_infos(kind)), asyncio.run(received_infos("newer"))
    assert ours == theirs
