"""The queue of ``examples/work_queue`` with the real frameworks, and the backup of its account."""

from __future__ import annotations

import shlex
import shutil
import subprocess
from contextlib import closing

import pytest

from tests.docs.commands import commands
from tests.docs.pages import EXAMPLES
from tests.monitor.dashboard.page import Application
from tests.support.needs.engine import needs_engine
from tests.support.pages import response
from tests.support.patience import PATIENCE, wait_for

pytestmark = [needs_engine, pytest.mark.slow]
EXAMPLE = EXAMPLES / "work_queue"


def test_the_workers_pass_their_tests(pytester):
    shutil.copytree(EXAMPLE, pytester.path, dirs_exist_ok=True)
    pytester.runpytest_subprocess().assert_outcomes(passed=4)


def test_the_defaults_of_faststream_cannot_scale_a_protected_stream_down(pubsub_cluster_factory):
    from faststream.nats import JStream, NatsBroker
    from nats.js.errors import APIError

    async def start(stream):
        async with NatsBroker(cluster.urls, logger=None) as broker:
            broker.publisher(stream, stream=JStream(stream))
            await broker.start()

    cluster = pubsub_cluster_factory(
        "streams { P { num_replicas: 3, protected: true }, U { num_replicas: 3 } }"
    )
    with closing(Application(cluster.urls[0])) as app:
        with pytest.raises(APIError, match="P is protected against this change of num_replicas"):
            app(start("P"))
        app(start("U"))
    text = "U differs from its declaration: num_replicas is 1 (declared: 3)"

    def warns(server):
        status, body = response(server, "healthz")
        return status == 200 and text in body

    wait_for(lambda: all(map(warns, cluster.servers)), "the warning")


@pytest.mark.interop
@pytest.mark.skipif(not shutil.which("nats"), reason="needs the nats command")
def test_an_account_is_restored_into_a_fresh_cluster(pubsub_cluster_factory, tmp_path):
    def run(command, cluster):
        words = [*shlex.split(command), "--no-context", "-s", cluster.urls[0], "--timeout=30s"]
        subprocess.run(words, cwd=tmp_path, check=True, timeout=PATIENCE)

    async def take(js):
        (job,) = await (await js.pull_subscribe_bind("workers", "JOBS")).fetch(timeout=PATIENCE)
        await job.ack_sync(PATIENCE)
        return job.data

    save, restore = commands("docs/howto/back-up-streams.rst")[2:4]
    declared = "streams {" + (EXAMPLE / "server.conf").read_text().partition("streams {")[2]
    old = pubsub_cluster_factory(declared)
    with closing(Application(old.urls[0])) as app:
        for job in b"done", b"waiting":
            app(app.js.publish("jobs", job))
        assert app(take(app.js)) == b"done"
    run(save, old)
    old.stop()

    new = pubsub_cluster_factory()
    run(restore, new)
    for server in new.servers:
        server.reload(declared.replace("max_deliver: 4", "max_deliver: 5"))
    with closing(Application(new.urls[0])) as app:
        verb = "CONSUMER.INFO.JOBS.workers"
        wait_for(lambda: app.api(verb)["config"]["max_deliver"] == 5, "the declaration")
        assert app(take(app.js)) == b"waiting"
        for name in "JOBS", "FAILED":
            config = app.api(f"STREAM.INFO.{name}")["config"]
            assert (config["num_replicas"], config["metadata"]["pubsub.protected"]) == (3, "true")
