"""Server processes form one JetStream with the configurations that users have."""

from __future__ import annotations

import os
import subprocess
from collections.abc import Sequence

import pytest

from tests.jetstream.processes.clients import Client, Site, account_jwt
from tests.support.credentials.nsc import Key, Operator
from tests.support.needs.engine import needs_engine
from tests.support.needs.programs import program
from tests.support.patience import PATIENCE, wait_for

pytestmark = needs_engine

ACCOUNTS = """
accounts {
  A { users: [{user: a, password: p}], jetstream: true }
  SYS { users: [{user: sys, password: p}] }
}
system_account: SYS
"""

#: What the chart nats/nats renders with ``cluster.enabled`` and ``jetstream.enabled``,
#: but for addresses and directories.
HELM = """
{
  "cluster": {
    "name": "nats",
    "no_advertise": true,
    "port": %(port)d,
    "routes": [
      "nats://localhost:%(0)d",
      "nats://localhost:%(1)d",
      "nats://localhost:%(2)d"
    ]
  },
  "http_port": -1,
  "jetstream": {
    "max_file_store": 10Gi,
    "max_memory_store": 0,
    "store_dir": "%(directory)s/data"
  },
  "lame_duck_duration": "30s",
  "lame_duck_grace_period": "10s",
  "pid_file": "%(directory)s/nats.pid",
  "port": 4222,
  "server_name": $SERVER_NAME
}
"""


def formed(site: Site, names: Sequence[str]) -> str:
    """Wait until these servers are current members; return the name of their leader."""
    site.await_jetstream(*names)
    return site.meta_leader(*names)


def start(site: Site, top: str, **stores: str) -> None:
    """Start a, b and c, with these lines in their ``jetstream`` blocks."""
    for name in "abc":
        own = site.jetstream(name, stores.get(name, "")) + top.replace("NAME", name)
        site.join(name, "native", *"abc", top=own)
    formed(site, "abc")


def replicates(client: Client, name: str = "S", **config: object) -> None:
    answer = client.insist(f"STREAM.CREATE.{name}", {"name": name, "num_replicas": 3, **config})
    assert len(answer["cluster"]["replicas"]) == 2
    assert client.request(name)["seq"] == 1


@pytest.mark.slow
def test_the_configuration_of_the_helm_chart_works_through_a_rolling_restart(site: Site) -> None:
    names = [f"nats-{number}" for number in range(3)]
    ports = {name[-1]: site.port(name) for name in names}
    for name in names:
        config = HELM % {**ports, "port": site.port(name), "directory": site.directory / name}
        site.enter_context(site.add(name, config, variables={"SERVER_NAME": name}))
    replicates(site.client(name=names[2]))
    for count, name in enumerate(names, 2):
        formed(site, names)
        site.servers[name].restart()
        client = site.client(name=name)
        wait_for(lambda: client.request("S").get("seq") == count, "the stream")  # noqa: B023


@pytest.mark.slow
def test_servers_with_workers_form_a_cluster(site: Site) -> None:
    start(site, ACCOUNTS + "workers: 2\n")
    for number in range(6):
        # any worker may get the connection
        replicates(site.client("a", "abc"[number % 3]), f"S{number}")
        assert site.client("sys", "b").insist("META.LEADER.STEPDOWN")["success"]
        formed(site, "abc")


@pytest.mark.slow
def test_servers_in_operator_mode_form_a_cluster(site: Site) -> None:
    operator, key = Operator(), Key("A")
    start(site, operator.config(account_jwt(operator, key, disk_storage=-1)))
    replicates(site.client(key, "b"))
    before = formed(site, "abc")
    assert site.client(operator.system).api("META.LEADER.STEPDOWN")["success"]
    assert formed(site, "abc") != before


@pytest.mark.slow
def test_a_server_with_sqlite_joins_with_single_streams(site: Site) -> None:
    start(site, ACCOUNTS + "server_tags: [NAME]\n", c="backend: sqlite")
    client = site.client("a")
    refusal = client.api("STREAM.CREATE.S", {"name": "S", "num_replicas": 3})["error"]
    assert refusal["description"].endswith("only the store 'file' supports replicas")
    replicates(client, "M", storage="memory")
    assert client.create(placement={"tags": ["c"]}) == 0
    assert client.request("S")["seq"] == 1
    site.servers["c"].kill()
    site.servers["c"].start()
    formed(site, "abc")
    assert client.insist("STREAM.INFO.S")["state"]["messages"] == 1


@pytest.mark.interop
@pytest.mark.slow
def test_the_nats_command_reports_and_operates_the_cluster(site: Site) -> None:
    command = os.environ.get("NATS_CLI") or program("", "nats")
    start(site, ACCOUNTS)
    replicates(site.client("a"))

    def nats(line: str) -> str:
        login = ["-s", site.servers["a"].url, "--user", "sys", "--password", "p", "--no-context"]
        done = subprocess.run(
            [command, *login, "server", *line.split()],
            capture_output=True, text=True, timeout=PATIENCE, check=False,
        )  # fmt: skip
        assert done.returncode == 0, done.stdout + done.stderr
        return done.stdout + done.stderr

    before = formed(site, "abc")
    report = nats("report jetstream")
    assert "RAFT Meta Group Information" in report
    assert f" {before}* " in report
    assert "New leader elected" in nats("cluster step-down -f")
    assert formed(site, "abc") != before
    site.servers["c"].kill()
    formed(site, "ab")
    nats("cluster peer-remove c -f")
    assert site.page("a", "jsz")["meta_cluster"]["cluster_size"] == 2
