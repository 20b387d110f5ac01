"""The workers of ``examples/work_queue``, as commands and within a program."""

from __future__ import annotations

import asyncio
import importlib
import json
import shlex
import shutil
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, suppress
from functools import partial

import nats
import pytest

from tests.docs.commands import documented
from tests.docs.pages import BLOCKS
from tests.docs.queue_workers import EXAMPLE, running
from tests.monitor.dashboard.page import Application
from tests.support.patience import PATIENCE, wait_for

pytestmark = pytest.mark.slow
QUEUE = "jetstream {}\nstreams {" + (EXAMPLE / "server.conf").read_text().partition("streams {")[2]
QUEUE = QUEUE.replace("num_replicas: 3", "num_replicas: 1").replace("500ms,1s", "1ms")
USERS = """
authorization { users: [
  { user: admin, password: admin }
  { user: worker, password: worker, permissions { streams { JOBS { consume: workers } } } }
] }
"""
both = pytest.mark.parametrize("module", ["with_faststream", "with_taskiq"])


@pytest.fixture
def serve(pubsub_server_factory, tmp_path):
    """Start a server from a file, so that the fixture gives it a store of its own."""

    def start(config):
        (tmp_path / "test.conf").write_text(config)
        return pubsub_server_factory(tmp_path / "test.conf")

    return start


def _login(server, user):
    return server.url.replace("//", f"//{user}:{user}@")


def _job(command, picture, task="resize"):
    fields = {"task_id": picture, "task_name": task, "labels": {}, "args": [picture], "kwargs": {}}
    return json.dumps(fields if "taskiq" in command else picture).encode()


@documented
def test_worker_reports_failures_and_finishes_its_job(command, serve, tmp_path):
    server = serve(QUEUE + USERS)
    with running(command, tmp_path, _login(server, "worker")) as process:
        with closing(Application(_login(server, "admin"))) as app:
            letters = app(app.js.subscribe("failed.jobs"))
            app(app.js.publish("jobs", _job(command, "bad")))
            headers = app(letters.next_msg(PATIENCE)).headers
            assert headers["Dead-Letter-Reason"] == "ValueError: unknown format: é"
            wait_for(lambda: not app.messages("JOBS"), "the move")
        server.restart()
        with closing(Application(_login(server, "admin"))) as app:
            beats = app(app.client.subscribe("$JS.ACK.JOBS.workers.1.2.>"))
            app(app.js.publish("jobs", _job(command, "slow")))
            assert app(beats.next_msg(PATIENCE)).data == b"+WPI"
            process.terminate()
            log = (tmp_path / "log").read_text
            wait_for(lambda: "shutting down" in log() or "1 running tasks" in log(), "the stop")
            for _ in range(2):
                assert app(beats.next_msg(PATIENCE)).data == b"+WPI"
            assert process.poll() is None
            (tmp_path / "finish").touch()
            assert process.wait(PATIENCE) == 0
            assert (app.messages("JOBS"), app.messages("FAILED")) == (0, 1)
    assert (tmp_path / "begun").read_text().split() == ["bad"] * 4 + ["slow"]


@pytest.mark.parametrize(
    "command",
    ["faststream run with_faststream:app", "taskiq worker with_taskiq:broker --workers 1"],
)
def test_worker_outlasts_a_revoked_login_and_stops_during_an_outage(command, serve, tmp_path):
    server, log = serve(QUEUE + USERS), (tmp_path / "log").read_text
    worker = running(command, tmp_path, _login(server, "worker"))
    with worker as process, closing(Application(_login(server, "admin"))) as app:
        app(app.js.publish("jobs", _job(command, "first")))
        wait_for((tmp_path / "begun").read_text, "the job")
        server.reload(QUEUE + USERS.replace("password: worker", "password: other"))
        wait_for(lambda: "authorization violation'; reconnecting" in log(), "the error")
        server.reload(QUEUE + USERS)
        (tmp_path / "finish").touch()
        app(app.js.publish("jobs", _job(command, "second")))
        wait_for(lambda: not app.messages("JOBS"), "both jobs")
        errors = log().count("; reconnecting")
        server.reload(QUEUE + USERS.replace("password: worker", "password: other"))
        wait_for(lambda: log().count("; reconnecting") > errors, "the second error")
        process.terminate()
        assert process.wait(PATIENCE) == 0


@documented
def test_workers_install_without_the_server(command, tmp_path):
    """The frameworks are those of the test's environment, so that no registry is needed."""
    shutil.copytree(EXAMPLE, tmp_path / "examples" / "work_queue")
    offline = ["--no-deps", "--no-build-isolation", "--no-index", "--target", "site"]
    subprocess.run(
        [sys.executable, "-m", *shlex.split(command), *offline], cwd=tmp_path, check=True
    )
    (metadata,) = tmp_path.glob("site/*/METADATA")
    assert "txpubsub" not in metadata.read_text()
    program = "import sys, with_faststream, with_taskiq; assert 'pubsub' not in sys.modules"
    subprocess.run([sys.executable, "-c", program], cwd=tmp_path / "site", check=True)


@pytest.fixture
def load(monkeypatch):
    monkeypatch.syspath_prepend(EXAMPLE)
    return importlib.import_module


def _run(program):
    with closing(asyncio.new_event_loop()) as loop:
        return loop.run_until_complete(asyncio.wait_for(program, PATIENCE))


@both
def test_job_that_blocks_the_event_loop_gets_heartbeats(module, load, serve):
    server, seen = serve(QUEUE), asyncio.Queue()

    def next_ack():
        with closing(Application(server.url)) as app:
            return app(app(app.client.subscribe("$JS.ACK.>")).next_msg(PATIENCE)).data

    async def resize(picture):
        with ThreadPoolExecutor() as pool:
            seen.put_nowait(pool.submit(next_ack).result())

    async def program():
        async with load(module).worker([server.url], resize) as submit:
            await submit("slow")
            return await seen.get()

    assert _run(program()) == b"+WPI"


async def _fail(picture):
    raise ValueError(picture)


def test_failed_job_stays_in_a_queue_without_dead_letters(load, serve):
    server = serve(QUEUE.replace('"pubsub.dead_letter', '# "'))

    async def program():
        async with await nats.connect(server.url) as client:
            ended = await client.subscribe("$JS.EVENT.ADVISORY.CONSUMER.MAX_DELIVERIES.>")
            await client.flush()
            async with load("with_faststream").worker([server.url], _fail) as submit:
                await submit("bad")
                await ended.next_msg(PATIENCE)
            return (await client.jetstream().stream_info("JOBS")).state.messages

    assert _run(program()) == 1


def test_jobs_that_taskiq_skips_become_dead_letters(load, serve):
    server = serve(QUEUE)
    jobs = {
        b"{": "JSONDecodeError: ",
        _job("taskiq", "a", "crop"): "LookupError: unknown task crop",
        _job("taskiq", "a").replace(b"{}", b'{"ack_type": "?"}', 1): "ValueError: Invalid ack",
    }

    async def program():
        worker = load("with_taskiq").worker([server.url], _fail)
        async with await nats.connect(server.url) as client, worker:
            letters = await client.subscribe("failed.jobs")
            for job, reason in jobs.items():
                await client.publish("jobs", job)
                letter = await letters.next_msg(PATIENCE)
                assert letter.headers["Dead-Letter-Reason"].startswith(reason)

    _run(program())


@both
def test_delayed_job_runs_when_it_is_due(module, load, serve):
    (config,) = (b.text for b in BLOCKS if b.kind == "config" and "jobs.later" in b.text)
    server, done = (
        serve(config),
        asyncio.Queue(),
    )
    example = load(module)

    async def program():
        async with example.worker([server.url], done.put) as submit:
            for picture, seconds in ("tomorrow", 86400), ("soon", 0.2):
                if module == "with_taskiq":
                    await submit.__self__.kicker().with_labels(delay=seconds).kiq(picture)
                    continue
                async with example.NatsQueueBroker(server.url) as broker:
                    later = load("queue_jobs").delayed("jobs", seconds)
                    await broker.publish(picture, stream="JOBS", timeout=PATIENCE, **later)
            return await done.get()

    assert _run(program()) == "soon"


def test_workers_reconnect_without_a_limit(load, pubsub_server):
    async def program():
        async with load("queue_faststream").NatsQueueBroker(pubsub_server.url) as first:
            second = load("queue_broker").QueueBroker(pubsub_server.url)
            await second.startup()
            await second.shutdown()
            return {c.options["max_reconnect_attempts"] for c in (first.connection, second.client)}

    assert _run(program()) == {-1}


@both
def test_rejected_job_skips_its_remaining_attempts(module, load, serve):
    server = serve(QUEUE)

    async def reject(picture):
        if module == "with_taskiq":
            raise load("taskiq.exceptions").TaskRejectedError
        raise load("faststream.exceptions").RejectMessage

    async def program():
        worker = load(module).worker([server.url], reject)
        async with await nats.connect(server.url) as client, worker as submit:
            letters = await client.jetstream(timeout=PATIENCE).subscribe("failed.jobs")
            await submit("bad")
            return (await letters.next_msg(PATIENCE)).headers["Dead-Letter-Deliveries"]

    assert _run(program()) == "1"


@pytest.mark.parametrize("is_plain", [False, True])
def test_pulls_from_an_outage_take_no_jobs(load, serve, is_plain):
    """FastStream's own broker is the control."""
    server = serve(QUEUE + USERS)
    module = load("queue_faststream")
    kind = module.NatsBroker if is_plain else module.NatsQueueBroker

    async def program():
        lost, back, may_return = asyncio.Queue(), asyncio.Queue(), asyncio.Event()

        async def disconnected():
            await lost.put(None)
            await may_return.wait()

        callbacks = {"disconnected_cb": disconnected, "reconnected_cb": partial(back.put, None)}
        async with kind(_login(server, "admin"), reconnect_time_wait=0.1, **callbacks) as broker:
            js = broker.connection.jetstream(timeout=PATIENCE)
            pulls = await js.pull_subscribe_bind("workers", "JOBS")
            await js.publish("jobs", b"job")
            server.restart()
            await lost.get()
            with pytest.raises(asyncio.TimeoutError):
                await pulls.fetch(timeout=0.5)
            buffered = broker.connection.pending_data_size
            may_return.set()
            await back.get()
            await pulls.fetch(timeout=PATIENCE)
            await pulls.unsubscribe()
            return buffered

    assert bool(_run(program())) == is_plain


@pytest.mark.parametrize("base", ["QueueBroker", "PullBasedJetStreamBroker"])
def test_broker_with_its_own_listen_can_use_settle(load, serve, monkeypatch, base):
    server, module, example = serve(QUEUE), load("queue_broker"), load("with_taskiq")

    class Broker(getattr(module, base)):
        _add_or_reuse_stream = module.QueueBroker._add_or_reuse_stream
        _startup_consumer = module.QueueBroker._startup_consumer

        async def listen(self):
            self.add_middlewares(module.RecordOutcome())
            while True:
                with suppress(asyncio.TimeoutError):
                    (job,) = await self.consumer.fetch(timeout=1)
                    yield module.AckableMessage(data=job.data, ack=partial(module.settle, job))

    monkeypatch.setattr(example, "QueueBroker", Broker)
    errors = [ValueError()]

    async def resize(picture):
        if errors:
            raise errors.pop()

    async def program():
        worker = example.worker([server.url], resize)
        async with await nats.connect(server.url) as client, worker as submit:
            acks = await client.subscribe("$JS.ACK.>")
            await client.flush()
            await submit("cat.png")
            return [(await acks.next_msg(PATIENCE)).data for _ in range(2)]

    assert _run(program()) == [b"-NAK", b""]
