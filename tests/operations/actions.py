"""The table: the actions of an operator, in the order in which they run."""

from __future__ import annotations

import asyncio
import json
import os
import signal
import subprocess
import time
from contextlib import AsyncExitStack, ExitStack
from functools import partial
from subprocess import DEVNULL, PIPE
from typing import Any

from nats.aio.msg import Msg
from nats.js.api import StreamSource

from pubsub.monitor.index import PAGES
from tests.operations.application import connect
from tests.operations.changes import ADD_USERS, CHANGES, LAST_CHANGES, change
from tests.operations.deployment import (
    ACCOUNTS,
    HUB,
    PASSWORD,
    SERVERS,
    Named,
    account_jwt,
    user_key,
)
from tests.operations.runner import Row, Runner
from tests.operations.slow_readers import fall_behind
from tests.support.aio import until
from tests.support.patience import PATIENCE

#: each page of the index with each of its examples, and the pages that the index does not show
PATHS = [
    *(f"{path}?{query}" for path, _, _, queries in PAGES for query in ("", *queries)),
    *("/", "/ipqueuesz", "/raftz", "/subscriptionsz", "/debug", "/debug?cpu=1", "/debug?memory=1"),
]

# Each line of commands begins with the account of the operator's user.
_VIEWING = """
APP account info
APP stream ls
APP stream info LOG
APP stream state LOG
APP stream subjects LOG
APP stream get LOG 1
APP stream view KV_state --subject $KV.state.python
APP stream gaps LOG --force --no-progress
APP consumer ls PUSH
APP consumer info PUSH push
APP consumer info ABSENT plain
APP kv ls
APP kv ls state
APP kv info state
APP kv get state python
APP kv history state python
APP object ls
APP object info files
APP sub --stream LOG --all --count 3
APP sub > --count 20
SYS server info n1
SYS server list 4
SYS server ping 4
SYS server account info APP
SYS server request subscriptions 4
"""
_REPORTS = """
APP stream report
APP consumer report PUSH
APP account report connections
APP account report statistics
SYS server report accounts APP 4
SYS server report connections 4
SYS server report cpu 4
SYS server report mem 4
SYS server report gateways 4
SYS server report health 4
SYS server report jetstream 3
SYS server report leafnodes 4
SYS server report routes 4
"""
# Without --deliver, no subscriber and no stream may get these messages.
_TRACES = """
APP trace tick traced
APP trace crowd 0
APP trace echo.leaf traced
APP trace push.new traced
APP trace log.new traced
APP trace $KV.state.python traced
APP trace sensors.door traced
"""
_BACKUP = """
APP backup stream PUSH stream --consumers --no-progress
APP backup account account --consumers --force
"""


async def _nats(lines: str, runner: Runner) -> None:
    """Run commands of the ``nats`` tool, a few at a time; each has to succeed."""
    slots = asyncio.Semaphore(4)

    async def run(line: str) -> str:
        async with slots:
            return await asyncio.to_thread(_run_nats, line, runner)

    failed = list(filter(None, await asyncio.gather(*map(run, lines.strip().splitlines()))))
    assert not failed, failed


def _run_nats(line: str, runner: Runner) -> str:
    """Return the error of a command, if any."""
    deployment, (account, *arguments) = runner.deployment, line.split()
    login = ["--user", account.lower(), "--password", PASSWORD, "--timeout", "30s"]
    login += ["--server", deployment.servers["n1"].url, "--tlsca", deployment.clients_ca_file]
    with ExitStack() as stack:
        terminal = DEVNULL
        # this command insists on a terminal, whose buffer has room for its five messages
        if "view" in arguments:
            other_end, terminal = os.openpty()
            stack.callback(os.close, other_end)
            stack.callback(os.close, terminal)
        done = subprocess.run(
            [runner.cli, *login, *arguments],
            stdin=terminal, stdout=terminal, stderr=PIPE, text=True, timeout=PATIENCE,
            # without the contexts and variables of the developer
            cwd=deployment.directory, env={"HOME": str(deployment.directory), "TERM": "dumb"},
        )  # fmt: skip
    return f"{line}: {done.stderr[-300:]}" if done.returncode else ""


async def _watch(subject: str, runner: Runner) -> None:
    """Subscribe in the cluster, on the leaf node and behind the gateway, and as the system."""
    seen = set()
    async with AsyncExitStack() as stack:
        for server, user in ("n1", "app"), ("leaf", "app"), ("far", "app"), ("n2", "sys"):

            async def note(_: Msg, server: str = server) -> None:
                seen.add(server)

            client = await connect(runner.deployment, server, user)
            stack.push_async_callback(client.close)
            await client.subscribe(subject, cb=note)
            await client.flush()
        await runner.check()
        assert {"n1", "leaf"} <= seen, "the watchers have seen nothing"
        if not runner.application.faults:
            await _add_mirror(runner)


async def _add_mirror(runner: Runner) -> None:
    """A mirror that starts now gets its messages."""
    site = await runner.application.add_mirror("SECOND")
    try:
        wanted = (await site.stream_info("COPY")).state.messages

        async def has_caught_up() -> bool:
            return (await site.stream_info("SECOND")).state.messages >= wanted

        await until(has_caught_up, "a complete new mirror")
    finally:
        await site.delete_stream("SECOND")


async def _read_pages(runner: Runner) -> None:
    async def read(server: str) -> None:
        for path in PATHS:
            # the leaf node has no Raft groups
            if path != "/raftz" or server in HUB:
                assert await runner.deployment.read(server, path), path

    await asyncio.gather(read("n1"), read("leaf"))


async def _open_dashboard(runner: Runner) -> None:
    deployment = runner.deployment
    with ExitStack() as stack:
        for server in "n2", "leaf":
            assert b"dashboard" in await deployment.read(server, "/", Accept="text/html")
            events = await asyncio.to_thread(deployment.open, server, "/dashboard/events")
            assert await asyncio.to_thread(stack.enter_context(events).readline)
        await runner.check()


async def _add_streams(runner: Runner) -> None:
    async with await connect(runner.deployment, "n2") as client:
        js = client.jetstream(timeout=PATIENCE)
        await js.add_stream(name="OTHER", subjects=["other"], num_replicas=3)
        await js.add_stream(name="ALL", sources=[StreamSource("PUSH"), StreamSource("LOG")])
        await js.add_consumer("PULL", durable_name="other")
        await _add_mirror(runner)
        await runner.check()
        await js.delete_consumer("PULL", "other")
        for name in "OTHER", "ALL":
            await js.delete_stream(name)


async def _push_jwt(account: str, runner: Runner, **claims: Any) -> None:
    async with await connect(runner.deployment, "leaf", "sys") as client:
        jwt = account_jwt(account, **claims)
        reply = await client.request("$SYS.REQ.CLAIMS.UPDATE", jwt.encode())
    assert "error" not in json.loads(reply.data), reply.data


async def _add_users_in_outage(runner: Runner) -> None:
    runner.deciders.down = True
    try:
        await ADD_USERS.act(runner)
    finally:
        runner.deciders.down = False


async def _renew(runner: Runner) -> None:
    for server in SERVERS:
        runner.deployment.renew(server)
    await runner.deployment.reload(*SERVERS)


async def _renew_after_expiry(runner: Runner) -> None:
    """No server presents the certificates with which the links were opened any more."""
    await asyncio.sleep(runner.deployment.expiry - time.time())
    await _renew(runner)


async def _add_authority(runner: Runner) -> None:
    deployment = runner.deployment
    deployment.trust(deployment.authority, deployment.next_authority)
    await deployment.reload(*SERVERS)


async def _renew_from_next_authority(runner: Runner) -> None:
    runner.deployment.authority = runner.deployment.next_authority
    await _renew(runner)


async def _remove_authority_of_servers(runner: Runner) -> None:
    """Leaf nodes keep the old one for now, since the application has to pause for their links."""
    tls = {"tls": {"ca_file": runner.deployment.next_authority.cert_file}}
    gateway = {**tls, "gateways": Named(other=tls)}
    await change("", stays=True, hub={"cluster": tls}, linked={"gateway": gateway}).act(runner)


async def _remove_authority(runner: Runner) -> None:
    runner.deployment.trust(runner.deployment.next_authority)
    await runner.deployment.reload(*SERVERS)


async def _rotate_logs(runner: Runner) -> None:
    for server in runner.deployment.servers.values():
        log = server.directory / "current.log"
        log.rename(log.with_name("rotated.log"))
        os.kill(server.pid, signal.SIGUSR1)
        await until(log.exists, "a new log file")


def _app_user(name: str, user: dict[str, str] | None) -> dict[str, Any]:
    return {"accounts": {"APP": {"users": Named({name: user})}}}


_EXPORT = {"name": "ticks", "subject": "tick", "type": "stream"}
_IMPORT = {**_EXPORT, "account": ACCOUNTS["APP"].public_key}
_REVOKED = {user_key("revoked").public_key: int(time.time()) + 3600}
_NEW_PASSWORD = _app_user("changed", {"password": "another"})

ROWS = [
    Row("renew the certificates", _renew),
    *(Row(f"subscribe to {each}", partial(_watch, each)) for each in (">", "_INBOX.>", "$JS.>")),
    Row("read > slowly", partial(fall_behind, "", "nats")),
    Row("read # slowly with MQTT", partial(fall_behind, "n1", "mqtt")),
    Row("read > slowly behind the leaf node", partial(fall_behind, "leaf", "nats")),
    Row("view with nats", partial(_nats, _VIEWING)),
    Row("report with nats", partial(_nats, _REPORTS)),
    Row("trace with nats", partial(_nats, _TRACES)),
    Row("back up with nats", partial(_nats, _BACKUP)),
    Row("read each monitoring page", _read_pages),
    Row("open the dashboard", _open_dashboard),
    Row("add and remove other streams", _add_streams),
    Row("rotate the logs", _rotate_logs),
    *CHANGES,
    Row("add and remove users while the login services are down", _add_users_in_outage),
    Row(
        "push the application's JWT", partial(_push_jwt, "APP", connections=999, exports=[_EXPORT])
    ),
    Row("push another account's JWT", partial(_push_jwt, "OTHER", imports=[_IMPORT])),
    Row("renew the certificates after the first have expired", _renew_after_expiry),
    Row("renew the certificates a third time", _renew),
    Row("add a CA", _add_authority),
    Row("renew the certificates with the new CA", _renew_from_next_authority),
    Row("remove the old CA of routes and gateways", _remove_authority_of_servers),
    # The controls: each closes what it names, and nothing else.
    change("remove a user", hub=_app_user("removed", None), closes=("removed",), stays=True),
    change("change a password", n2=_NEW_PASSWORD, closes=("changed",), stays=True),
    change("remove an account", hub={"accounts": {"DOOMED": None}}, closes=("doomed",), stays=True),
    Row("revoke a user", partial(_push_jwt, "APP", revocations=_REVOKED), closes=("revoked",)),
    Row(
        "remove the old CA of clients and leaf nodes",
        _remove_authority,
        closes=("certificate", "leaf link", "spare link"),
    ),
    *LAST_CHANGES,
]
