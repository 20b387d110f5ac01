"""Follows "Handle failed jobs" through an incident, with the example's queue on three servers."""

from __future__ import annotations

import json
import shlex
import time
from contextlib import closing

import pytest

from pubsub.admin.main import main
from tests.docs.commands import commands
from tests.docs.queue_workers import EXAMPLE, running
from tests.monitor.dashboard.page import Application, Page
from tests.support.chromium import PROGRAM, Chromium
from tests.support.needs.engine import needs_engine
from tests.support.patience import wait_for

JOBS = 1000
BROKEN = "def resize(picture): return {}['width']"
FIXED = """
def resize(picture):
    with open("begun", "a") as notes:
        notes.write(picture + "\\n")
"""


def _wait_until_empty(app):
    """Allow any time, as long as jobs are delivered or finished."""

    def state():
        return app.messages("JOBS"), app.api("CONSUMER.INFO.JOBS.workers")["delivered"]

    while (before := state())[0]:
        time.sleep(0.5)
        wait_for(lambda: state() != before, "the workers")


@needs_engine
@pytest.mark.slow
@pytest.mark.skipif(PROGRAM is None, reason="Chromium is not installed: apt-get install chromium")
def test_one_command_completes_the_jobs_of_a_bad_deployment(
    pubsub_cluster_factory, tmp_path, capsys
):
    cluster = pubsub_cluster_factory(EXAMPLE / "server.conf")
    urls, pictures = ",".join(cluster.urls), [f"{number:04}.png" for number in range(JOBS)]
    (worker,) = (each for each in commands("docs/howto/work-queue.rst") if "taskiq worker" in each)
    dry_run, replay = (
        shlex.split(each.replace("nats://localhost:4222", urls))[1:]
        for each in commands("docs/howto/failed-jobs.rst")
    )
    with closing(Application(cluster.urls[0])) as app:
        # Otherwise leader balancing could move the queue between its last failure and the page.
        if cluster.leader("JOBS") is cluster.leader("FAILED"):
            app.api("STREAM.LEADER.STEPDOWN.FAILED")
            wait_for(lambda: cluster.leader("JOBS") is not cluster.leader("FAILED"))
        with running(worker, tmp_path / "broken", urls, BROKEN):
            for picture in pictures:
                job = {
                    "task_id": picture,
                    "task_name": "resize",
                    "labels": {},
                    "args": [picture],
                    "kwargs": {},
                }
                app(app.js.publish("jobs", json.dumps(job).encode()))
            _wait_until_empty(app)

        with Chromium() as browser:
            page = Page(browser, cluster.leader("JOBS").http_url)
            page.go("overview")
            page.shows("#health h2", "Jobs are failing")
            page.click("default account › JOBS › workers")
            page.lists("#reasons :is(.first, td.number)", ["KeyError: 'width'", "1,000"])
        capsys.readouterr()
        assert main(dry_run) == 0
        assert "1,000  KeyError: 'width'" in capsys.readouterr().out

        with running(worker, tmp_path / "fixed", urls, FIXED):
            assert main(replay) == 0
            _wait_until_empty(app)
        assert sorted({*(tmp_path / "fixed" / "begun").read_text().split()}) == pictures
        assert app.messages("FAILED") == 0
        assert app.api("STREAM.INFO.JOBS")["state"]["last_seq"] == 2 * JOBS
