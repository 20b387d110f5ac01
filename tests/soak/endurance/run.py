"""Takes the deployment of ``tests/operations`` through a schedule of events.

Its application neither retries nor reconnects. So it works through the surges, but is closed for a
restart, and then continues with the same streams and consumers. The ledgers never stop.
"""

from __future__ import annotations

import asyncio
import json
import sys
import time
from contextlib import AsyncExitStack, ExitStack, suppress
from functools import partial
from pathlib import Path

from nats.js.errors import APIError

from bench import go_programs
from bench.servers import ServerFailed
from pubsub.testing.child import OWN_COMMAND
from pubsub.testing.logged import logged_exception
from tests.operations.application import Application, connect
from tests.operations.deployment import HUB, Deployment
from tests.operations.logins import Deciders
from tests.operations.runner import Runner
from tests.soak.endurance.history import restore
from tests.soak.endurance.ledger import (
    REQUEST_TIMEOUT,
    UNAVAILABLE,
    Finding,
    Ledger,
    read_back,
    retry,
)
from tests.soak.endurance.schedule import WATCHED, Restart, Surge, schedule
from tests.soak.endurance.usage import Sample, measure
from tests.support.aio import until
from tests.support.patience import PATIENCE

_ROOT = Path(__file__).parents[3]
#: The number of samples in a run of any length, unless they would be less than 5 s apart.
_SAMPLES = 240
#: The application fills streams with this limit in a few minutes.
_MAX_MSGS = 100
#: Seconds between two messages of a ledger, and between two checks of the application.
_WRITE_INTERVAL, _CHECK_INTERVAL = 1.0, 20.0
#: The messages of a ledger that a server misses while it is down.
_MISSED_MESSAGES = 5
#: Elections do not explain this many failed rounds in a row.
_MAX_INTERRUPTIONS = 5
#: The users of the surge's program. Each has an account, and a password, of the same name.
_SURGE_USERS = ("crowd", "bystander")
#: The waits of ``tests/operations`` end with an assertion.
_NOT_READY = (*UNAVAILABLE, AssertionError)


class Run:
    """The servers and their clients.

    :ivar interruptions: how often an excused fault has ended the application.
    """

    def __init__(self, directory: Path, seed: int, seconds: float) -> None:
        self._directory, self._seed, self._seconds = directory, seed, seconds
        self._go = str(go_programs.build(_ROOT / "tests/interop/go", directory / "application"))
        self._load = go_programs.build(_ROOT / "bench/everyday/load", directory / "surge")
        self._began = time.monotonic()
        self._ledgers: dict[str, Ledger] = {}
        self._is_over = asyncio.Event()
        #: by Raft group, the term before the application's last complete round
        self._terms: dict[str, int] = {}
        self.samples: list[Sample] = []
        self.interruptions = 0

    @property
    def _elapsed(self) -> float:
        return time.monotonic() - self._began

    def say(self, text: str) -> None:
        sys.stdout.write(f"{time.strftime('%X')} {self._elapsed / 60:5.1f} min  {text}\n")
        sys.stdout.flush()

    async def run(self) -> None:
        """Raise an exception at the first fault."""
        async with AsyncExitStack() as stack:
            await self._start(stack)
            self._began = time.monotonic()
            work = self._operate(), self._sample(), *map(self._write, self._ledgers.values())
            tasks = [asyncio.create_task(each) for each in work]
            try:
                await asyncio.gather(*tasks)
            finally:
                # nats-py can swallow a cancellation.
                while running := [task for task in tasks if task.cancel()]:
                    await asyncio.wait(running, timeout=1)
            await self._audit()
            self._check_logs()

    async def _start(self, stack: AsyncExitStack) -> None:
        deciders = Deciders()
        deployment = Deployment(self._directory, OWN_COMMAND, await deciders.start_provider())
        stack.push_async_callback(deciders.close)
        accounts = {
            name: {"jetstream": "enabled", "users": [{"user": name, "password": name}]}
            for name in _SURGE_USERS
        }
        deployment.patches += [(server, {"accounts": accounts}) for server in HUB]
        await deployment.start(stack.enter_context(ExitStack()), short_lived=False)
        self._deployment = deployment
        self._clients = {}
        for user in "app", "auth", *_SURGE_USERS:
            login = {"password": user} if user in _SURGE_USERS else {}
            client = await connect(deployment, WATCHED, user, **login)
            self._clients[user] = await stack.enter_async_context(client)
        await deciders.start_callout(self._clients["auth"])
        self._js = self._clients["app"].jetstream(timeout=REQUEST_TIMEOUT)
        self._runner = Runner(deployment, deciders, self._go, cli="")
        stack.push_async_callback(self._runner.close)
        await self._start_application(resume=False)
        for server in HUB:
            self._ledgers[server] = Ledger(self._js, f"LEDGER_{server}")
            create = partial(self._ledgers[server].create, partial(restore, self._clients["app"]))
            await retry("creating a ledger", create)

    # concurrent tasks

    async def _write(self, ledger: Ledger) -> None:
        while not self._is_over.is_set():
            await ledger.advance()
            await asyncio.sleep(_WRITE_INTERVAL)

    async def _sample(self) -> None:
        server = self._deployment.servers[WATCHED]
        while not self._is_over.is_set():
            store = server.directory / "pubsub"
            self.samples.append(await asyncio.to_thread(measure, self._elapsed, server.pid, store))
            count = sum(ledger.count for ledger in self._ledgers.values())
            self.say(f"{WATCHED}: {self.samples[-1]}; {count} acknowledged")
            with suppress(asyncio.TimeoutError):
                await asyncio.wait_for(self._is_over.wait(), max(self._seconds / _SAMPLES, 5))

    async def _operate(self) -> None:
        for number, (due, event) in enumerate(schedule(self._seed, self._seconds)):
            if number >= 2 and self._elapsed > self._seconds:
                self.say("the time is over, so the remaining events are skipped")
                break
            await self._work_until(due)
            self.say(str(event))
            await (self._surge(event) if isinstance(event, Surge) else self._restart(event))
            self._check_logs()
        await self._work_until(self._seconds)
        await self._stop_application()
        self._is_over.set()

    async def _work_until(self, due: float) -> None:
        while self._elapsed < due:
            await asyncio.sleep(min(due - self._elapsed, _CHECK_INTERVAL))
            await self._check_application()
            await retry("logging in", self._runner.crowd.admit_newcomers, _NOT_READY)

    # the application

    async def _start_application(self, *, resume: bool) -> None:
        runner, earlier = self._runner, self._runner.application

        async def start() -> None:
            await runner.application.close()
            runner.application = Application(self._deployment, self._go, _MAX_MSGS)
            if resume:
                runner.application.take_over(earlier)
            await runner.application.connect()
            await runner.settle()
            self._terms = await self._read_terms()
            await runner.application.start()
            # New streams have no earlier terms that would show an election.
            if not resume and (faults := runner.application.faults):
                self._note_interruption("its streams are new", faults)
                raise AssertionError(faults)

        await retry("starting the application", start, _NOT_READY)

    async def _stop_application(self) -> None:
        await self._check_application(pause=True)
        await self._runner.application.close()

    async def _read_terms(self) -> dict[str, int]:
        terms = {}
        for account in "SYS", "APP":
            read = partial(self._deployment.page, WATCHED, f"/raftz?acc={account}")
            groups = (await retry("reading /raftz", read)).get(account, {})
            terms |= {name: group["term"] for name, group in groups.items()}
        return terms

    async def _check_application(self, *, pause: bool = False) -> None:
        """Wait for a complete round. Even an excused fault must lose nothing acknowledged."""
        for _ in range(_MAX_INTERRUPTIONS):
            for name, server in self._deployment.servers.items():
                if not server.running:
                    raise Finding(f"{name} has died")
            application, terms = self._runner.application, await self._read_terms()
            await application.advance()
            if pause and not application.faults:
                await application.pause()
            if not (faults := [*application.faults]):
                self._terms = terms
                return
            await application.close()
            await self._audit_application()
            if not (reason := excuse(faults, terms | self._terms, await self._read_terms())):
                raise Finding(f"the application has failed without a change of leader: {faults}")
            self._note_interruption(reason, faults)
            await self._start_application(resume=False)
        raise Finding("the application completes no round")

    def _note_interruption(self, reason: str, faults: list[str]) -> None:
        self.interruptions += 1
        self.say(f"the application is INTERRUPTED, and starts afresh ({reason}): {faults}")

    async def _audit_application(self) -> None:
        for stream, last in self._runner.application.stored.items():
            if stream.startswith("KV_"):
                await read_back(self._js, stream, last)
                continue
            # A message whose acknowledgement was dropped may have displaced the oldest one.
            for number in range(1, last + 1)[1 - _MAX_MSGS :]:
                if await read_back(self._js, stream, number) != b"%d" % number:
                    raise Finding(f"{stream} has changed message {number}")

    # events

    async def _surge(self, surge: Surge) -> None:
        for row in surge.rows:
            offer = partial(self._offer, row, surge.seconds)
            figures = await retry(f"the surge {row}", offer, (ServerFailed,))
            self.say(f"{row}: " + ", ".join(f"{k} {round(v, 2):g}" for k, v in figures.items()))
            await self._check_application()

    async def _offer(self, row: str, seconds: float) -> dict[str, float]:
        """Offer three times the capacity. The figures depend on the machine, and are not judged."""
        deployment = self._deployment
        # n3 accepts only certificates.
        urls = ",".join(deployment.servers[name].url for name in ("n1", "n2"))
        flags = [f"-s={urls}", f"-pids={deployment.servers[WATCHED].pid}", "-r=3", "-surge=3"]
        flags += [f"-ca={deployment.clients_ca_file}", f"-t={seconds}", "-c=16", row]
        try:
            return json.loads(await asyncio.to_thread(go_programs.output, self._load, *flags))
        except ServerFailed as error:
            self.say(f"{row} did not run: {error}")
            raise
        finally:
            await retry("deleting the streams of the surge", self._delete_surge_streams)

    async def _delete_surge_streams(self) -> None:
        for user in _SURGE_USERS:
            js = self._clients[user].jetstream(timeout=PATIENCE)
            reply = await self._clients[user].request("$JS.API.STREAM.NAMES")
            if "error" in (answer := json.loads(reply.data)):
                raise APIError.from_error(answer["error"])
            for name in answer["streams"] or ():
                await js.delete_stream(name)

    async def _restart(self, restart: Restart) -> None:
        await self._stop_application()
        server, ledger = self._deployment.servers[restart.server], self._ledgers[restart.server]
        await self._move_leader(ledger, restart.server)
        await asyncio.to_thread(server.kill if restart.kill else server.stop)
        # The other two servers acknowledge messages that this one has to catch up on.
        goal = ledger.count + _MISSED_MESSAGES
        await retry("the failover", lambda: until(lambda: ledger.count >= goal), _NOT_READY)
        await asyncio.to_thread(server.start)
        await self._audit_application()
        await self._start_application(resume=True)
        await self._check_application()
        self.say(f"{restart.server} is back")

    async def _move_leader(self, ledger: Ledger, server: str) -> None:
        subject = f"$JS.API.STREAM.LEADER.STEPDOWN.{ledger.name}"
        body = json.dumps({"placement": {"preferred": server}}).encode()

        async def move() -> None:
            if (await self._js.stream_info(ledger.name)).cluster.leader != server:
                reply = await self._clients["app"].request(subject, body, REQUEST_TIMEOUT)
                raise AssertionError(f"another server leads; the step-down got {reply.data!r}")

        await retry(f"moving {ledger.name} to {server}", move, _NOT_READY)

    # verdicts

    async def _audit(self) -> None:
        await self._audit_application()
        # Only a leader serves reads.
        for server in HUB:
            self.say(f"reading the replicas on {server}")
            for ledger in self._ledgers.values():
                await self._move_leader(ledger, server)
                await ledger.audit()
        count = sum(ledger.count for ledger in self._ledgers.values())
        self.say(f"nothing is lost: {count} acknowledged messages of the ledgers were read back")

    def _check_logs(self) -> None:
        for server in self._deployment.servers:
            if found := logged_exception(self._deployment.log(server)):
                raise Finding(f"{server} has logged an exception: {found}")


def excuse(faults: list[str], before: dict[str, int], after: dict[str, int]) -> str:
    """Return how a busy machine explains faults of the application, or ``""``.

    It can cause an election, which drops the requests in flight, or the refusal of a request.

    :param before: the terms of the Raft groups, like ``after``.
    """
    if groups := [group for group, term in before.items() if after.get(group, term) != term]:
        return f"new leaders of {', '.join(groups)}"
    return "overload" if all("too many requests" in fault for fault in faults) else ""
