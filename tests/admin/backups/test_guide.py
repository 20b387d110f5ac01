"""The commands of the guide and of ``examples/deploy``, as they are printed."""

from __future__ import annotations

import os
import re
import shlex
import shutil
import signal
import subprocess
import sys
from pathlib import Path
from textwrap import dedent
from urllib.request import urlopen

import pytest

from pubsub.admin.main import main
from tests.admin.backups.kit import Commands, contents, empty_server, site, start_cluster
from tests.admin.moving import take
from tests.docs.commands import commands
from tests.jetstream.processes.clients import code
from tests.support.needs.engine import needs_engine
from tests.support.patience import PATIENCE, wait_for
from tests.support.ports import free_port
from tests.support.seaweed import s3_url, seaweed, use_s3

__all__ = ["s3_url", "seaweed", "site"]

ROOT = Path(__file__).parents[3]
GUIDE = "docs/howto/continuous-backups.rst"
DECLARED = """
streams {
  ORDERS { num_replicas: 3, protected: true, consumers { c { ack_wait: 1h } } }
  JOBS { num_replicas: 3, retention: workqueue, consumers { c { ack_wait: 1h } } }
  ARCHIVE { num_replicas: 3, protected: true, mirror { name: ORDERS } }
  ALL { num_replicas: 3, sources: [ { name: ORDERS } ] }
}
buckets { settings { num_replicas: 3, history: 2, protected: true } }
"""
NAMES = ["ORDERS", "JOBS", "ARCHIVE", "ALL", "KV_settings"]


def arguments(block, replacements):
    """Those of each command in a block."""
    for old, new in replacements.items():
        block = block.replace(old, new)
    lines = block.replace("\\\n", "").strip().removesuffix("&").splitlines()
    return [shlex.split(line)[1:] for line in lines]


def work(client, numbers):
    for number in numbers:
        for subject in ("ORDERS", "JOBS", "$KV.settings.key"):
            assert not code(client.request(subject, str(number)))
    wait_for(lambda: client.stored("ALL") == client.stored("ARCHIVE") == number, "the copies")


@needs_engine
@pytest.mark.slow
@pytest.mark.time_limit(300)
@pytest.mark.skipif(sys.platform == "win32", reason="SIGTERM")
def test_a_cluster_with_declared_streams_is_destroyed_and_restored(
    site, s3_url, seaweed, monkeypatch, capsys
):
    def printed(block, server):
        url = f"127.0.0.1:{site.servers[server].port}"
        names = {"s3://backups/shop": s3_url, "localhost:4222": url, "9464": port, "1m": "200ms"}
        return arguments(commands(GUIDE)[block], names)

    def wait_for_a_run():
        def last_success():
            assert job.poll() is None
            try:
                with urlopen(f"http://127.0.0.1:{port}/metrics", timeout=PATIENCE) as page:
                    return float(page.read().split()[-1])
            except OSError:
                return 0

        # the first may have begun earlier
        for _ in range(2):
            wait_for(lambda before=last_success(): last_success() > before, "a run")  # noqa: B008

    port, old = str(free_port()), start_cluster(site, "old", top=DECLARED)
    work(source := site.client("", old[0]), [1, 2, 3])
    program = sys.executable, "-c", "import sys, pubsub.admin.main as m; sys.exit(m.main())"
    with subprocess.Popen([*program, *printed(2, old[0])[0]]) as job:
        try:
            wait_for_a_run()
            work(source, [4, 5])
            for name in ("ORDERS", "JOBS"):
                assert [take(source, name, answer) for answer in ("+ACK", "", "+ACK")] == [1, 2, 3]
            wait_for(lambda: source.stored("JOBS") == 3, "the removal of finished jobs")
            wait_for_a_run()
        finally:
            job.send_signal(signal.SIGTERM)
    expected = {name: contents(source, name) for name in NAMES}
    for name in old:
        site.servers.pop(name).stop()
        shutil.rmtree(site.directory / f"{name}-store")

    new = start_cluster(site, "new", top=DECLARED)
    use_s3(monkeypatch, seaweed, "reader")
    assert [*map(main, printed(3, new[0]))] == [0, 0], capsys.readouterr()
    target = site.client("", new[1])
    assert {name: contents(target, name) for name in NAMES} == expected
    for name in ("ORDERS", "JOBS"):
        assert target.api(f"CONSUMER.INFO.{name}.c")["num_ack_pending"] == 1
        assert take(target, name) == 4
    work(target, [6])
    for name in ("ORDERS", "ARCHIVE", "KV_settings"):
        assert code(target.api(f"STREAM.DELETE.{name}")) == 10050
        assert len(target.api(f"STREAM.INFO.{name}")["cluster"]["replicas"]) == 2
    for name in new:
        assert not site.page(name, "healthz").get("warnings")
        site.reload(name, "ack_wait: 1h", "ack_wait: 2h")
    wait_for(
        lambda: target.api("CONSUMER.INFO.ORDERS.c")["config"]["ack_wait"] == 7200 * 10**9,
        "the declaration",
    )


def test_a_declared_limit_that_would_remove_messages_is_refused(site, capsys, tmp_path):
    source, run = empty_server(site, "single"), Commands(site, capsys, tmp_path)
    assert not source.create()
    assert [source.request("S")["seq"] for _ in range(3)] == [1, 2, 3]
    site.start("limited", "native", site.jetstream("limited") + "streams { S { max_msgs: 2 } }")
    wait_for(lambda: not site.health("limited"), "the declaration")
    assert (run.backup(server="single"), run.restore(server="limited")) == (0, 1)
    assert "its declared max_msgs may remove messages" in run.output
    assert site.client("", "limited").stored() == 0


def test_the_examples_run_with_the_permissions_of_the_reference(site, monkeypatch, tmp_path):
    yaml = pytest.importorskip("yaml")
    reference = (ROOT / "docs/reference/command-line.rst").read_text(encoding="utf-8")
    users = dedent(
        re.search(r"(?s)   authorization \{ users: \[\n +\{ user: backup.*?\n\n", reference)[0]
    )
    users = users.replace("users: [", "users: [ { user: a, password: p }")
    port = site.start("guarded", "native", site.jetstream("guarded") + users).port
    client, deploy = site.client("a", "guarded"), ROOT / "examples/deploy"
    assert not client.create()
    assert not client.consumer()
    client.request("S", os.urandom(600_000).hex()[:900_000])
    login = {"URL": f"127.0.0.1:{port}", "USER": "backup", "PASSWORD": "change me"}
    for name, value in login.items():
        monkeypatch.setenv(f"PUBSUB_{name}", value)
    job = yaml.safe_load((deploy / "kubernetes-backup.yaml").read_text())["spec"]["jobTemplate"]
    (container,) = job["spec"]["template"]["spec"]["containers"]
    unit = re.search("ExecStart=(.*)", (deploy / "pubsub-backup.service").read_text())[1]
    names = {"pubsub:4222": login["URL"], "/var/lib/pubsub-backup": tmp_path.as_posix()}
    names |= dict.fromkeys(("${PLACE}", "s3://backups/pubsub"), (tmp_path / "place").as_posix())
    for line in (shlex.join(container["command"] + container["args"]), unit):
        client.request("S")
        assert main(*arguments(line, names)) == 0
    assert len([*tmp_path.rglob("0001.*.s2")]) == 1
    metric = re.search(r"absent\((\w+)\)", (ROOT / GUIDE).read_text(encoding="utf-8"))[1]
    assert f"\n{metric}{{" in (tmp_path / "backup.prom").read_text()
