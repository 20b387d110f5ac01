"""Processes on loopback do what the official Helm chart does with our values file.

Neither Helm nor Kubernetes runs here: ``Pod`` plays the chart, the kubelet and the reloader.
"""

from __future__ import annotations

import base64
import json
import re
import signal
import subprocess
import time
from collections.abc import Iterator
from contextlib import ExitStack, closing
from pathlib import Path
from typing import Any

import pytest

from pubsub.config.build import configure
from pubsub.health.conditions import LIVENESS, READINESS, STARTUP
from pubsub.testing.child import OWN_COMMAND, ChildServer
from tests.docs.deploying import DEPLOY, status
from tests.jetstream.processes.clients import Client
from tests.support.needs.engine import needs_engine
from tests.support.patience import wait_for
from tests.support.ports import free_port

yaml = pytest.importorskip("yaml", reason="PyYAML is missing: pip install -e '.[test]'")

VALUES = yaml.safe_load((DEPLOY / "helm-values.yaml").read_text())
CONTAINER = VALUES["container"]["merge"]
POD = VALUES["podTemplate"]["merge"]["spec"]
PROBES = [
    CONTAINER[f"{name}Probe"]["httpGet"]["path"] for name in ("startup", "readiness", "liveness")
]
#: fixed by the chart
PID_FILE = "/var/run/nats/nats.pid"
#: seconds between two attempts of the reloader to read that file
RELOADER_PAUSE = 4


def chart_config(root: Path, port: int, routes: list[int], **more: Any) -> str:
    """What chart 2.14.2 renders from the values, but on loopback and with paths below ``root``."""
    values = VALUES["config"]
    assert values["cluster"]["enabled"]
    assert values["jetstream"]["enabled"]
    config = {
        "cluster": {
            "name": "pubsub-nats",
            "no_advertise": True,
            "host": "127.0.0.1",
            "port": port,
            "routes": [f"nats://localhost:{each}" for each in routes],
        },
        "http_port": -1,
        "jetstream": {
            "max_file_store": f"<< {values['jetstream']['fileStore']['maxSize']} >>",
            "max_memory_store": 0,
            "store_dir": f"{root}/data",
        },
        "pid_file": f"{root}{PID_FILE}",
        "port": 4222,
        "server_name": "<< $SERVER_NAME >>",
    }
    # the chart's notation for a value without quotes
    return re.sub(r'"<< (\S+) >>"', r"\1", json.dumps(config | values["merge"] | more, indent=2))


class Pod(ChildServer):
    """A server with the chart's arguments, environment and volumes."""

    def __init__(self, root: Path, port: int, routes: list[int]) -> None:
        super().__init__(root, args=["--config", f"{root}/nats.conf"])
        self._addresses = port, routes
        self._versions = 0
        self._pid_file = Path(f"{root}{PID_FILE}")
        self._pid_file.parent.mkdir(parents=True)
        self._mount_config()

    def _environment(self) -> dict[str, str]:
        return super()._environment() | {"SERVER_NAME": self.directory.name}

    def _mount_config(self, **more: Any) -> None:
        """Kubernetes updates a ConfigMap by replacing a symbolic link."""
        self._versions += 1
        target, link = self.directory / f"{self._versions}.conf", self.directory / "link"
        target.write_text(chart_config(self.directory, *self._addresses, **more))
        link.symlink_to(target)
        link.replace(self.directory / "nats.conf")

    def change_config(self, expected: str, **more: Any) -> None:
        self._mount_config(**more)
        self.signal_and_expect(signal.SIGHUP, expected)

    def signal_and_expect(self, number: int, expected: str) -> None:
        before = len(self.log)
        assert self._pid_file.read_text() == str(self.pid)
        self._signal(signal.Signals(number).name)
        wait_for(lambda: expected in self.log[before:], expected)

    def probes(self) -> list[int]:
        return [status(self, path) for path in PROBES]

    def has_started(self) -> bool:
        startup, *others = self.probes()
        assert others == [200, 200]
        return startup == 200

    def pre_stop(self) -> None:
        program, *arguments = CONTAINER["lifecycle"]["preStop"]["exec"]["command"]
        assert program == "pubsub-server"
        # any other target might be a process of this machine
        assert arguments[-1].endswith(f"={PID_FILE}")
        arguments = [each.replace(PID_FILE, str(self._pid_file)) for each in arguments]
        subprocess.run([*OWN_COMMAND, *arguments], env=self._environment(), check=True)


class Publisher:
    """Publishes numbered messages during each step, without waiting for acknowledgements."""

    def __init__(self, pod: Pod) -> None:
        self.client = Client(pod.port)
        self._inbox = f"acks.{pod.directory.name}"
        self._sent = 0
        self.client.sync(f"SUB {self._inbox}.* acks")

    def publish(self) -> None:
        self._sent += 1
        text = f"{self._inbox}.{self._sent}"
        self.client.sync(f"PUB S {text} {len(text)}", text)
        # limits the rate, and so the CPU time of three grace periods
        time.sleep(0.02)

    def acknowledged(self) -> list[tuple[int, str]]:
        acks = ((json.loads(each.payload), each.subject) for each in self.client.messages)
        return [(ack["seq"], text) for ack, text in acks if "error" not in ack]

    def until(self, condition: Any, what: str) -> None:
        wait_for(lambda: self.publish() or condition(), what, eager=True)

    def until_acknowledged(self) -> None:
        before = len(self.acknowledged())
        self.until(lambda: len(self.acknowledged()) > before, "an acknowledgement")


def lost(client: Client, acknowledged: list[tuple[int, str]]) -> list[int]:
    def stored(seq: int) -> str:
        message = client.api("STREAM.MSG.GET.S", {"seq": seq}).get("message", {})
        return base64.b64decode(message.get("data", "")).decode()

    return [seq for seq, text in acknowledged if stored(seq) != text]


@pytest.fixture
def pods(tmp_path: Path) -> Iterator[list[Pod]]:
    ports = [free_port() for _ in range(VALUES["config"]["cluster"]["replicas"])]
    pods = [Pod(tmp_path / f"pubsub-nats-{n}", port, ports) for n, port in enumerate(ports)]
    with ExitStack() as stack:
        stack.enter_context(pods[0])
        # control: only the startup probe waits for the cluster
        assert pods[0].probes() == [503, 200, 200]
        for pod in pods[1:]:
            stack.enter_context(pod)
        wait_for(lambda: all(pod.has_started() for pod in pods), "the cluster")
        yield pods


def replace(pod: Pod, publisher: Publisher) -> None:
    """One step of a rolling restart."""
    publisher.until_acknowledged()
    with Client(pod.port) as client:
        pod.pre_stop()
        pod.signal_and_expect(signal.SIGTERM, 'Trapped "terminated"')
        publisher.until(lambda: pod.probes()[1:] == [500, 200], "not ready, but alive")
        # still served, in spite of SIGTERM
        client.sync()
        publisher.until(lambda: not pod.running, "the end of lame duck mode")
    assert "Closing existing clients" in pod.log
    publisher.until_acknowledged()
    pod.start()
    publisher.until(pod.has_started, "the startup probe")


@needs_engine
@pytest.mark.slow
def test_rolling_restart_loses_no_acknowledged_message(pods: list[Pod]) -> None:
    with Client(pods[0].port) as client:
        client.insist("STREAM.CREATE.S", {"name": "S", "num_replicas": len(pods)})
    acknowledged = []
    for number in reversed(range(len(pods))):
        publisher = Publisher(pods[number - 1])
        with closing(publisher.client):
            replace(pods[number], publisher)
        acknowledged += publisher.acknowledged()
    with Client(pods[0].port) as client:
        client.insist("STREAM.INFO.S")
        assert lost(client, acknowledged) == []
        # control
        seq, _ = acknowledged[0]
        assert client.api("STREAM.MSG.DELETE.S", {"seq": seq, "no_erase": True})["success"]
        assert lost(client, acknowledged[:2]) == [seq]


@needs_engine
@pytest.mark.slow
def test_reload_applies_only_a_valid_configuration(pods: list[Pod]) -> None:
    pod = pods[0]
    with Client(pod.port) as client:
        pod.change_config("Failed to reload", max_connections=1, no_such_option=1)
        assert pod.probes()[1:] == [200, 200]
        pod.change_config("Reloaded server configuration", max_connections=1)
        assert pod.probes()[1:] == [503, 200]
        client.sync()


@needs_engine
@pytest.mark.slow
def test_pod_with_an_alert_starts_but_would_fail_the_default_probe(pods: list[Pod]) -> None:
    pod = pods[0]
    with Client(pod.port):
        pod.stop()
    # control: without the hook, SIGTERM gives clients no grace period
    assert "Closing existing clients" not in pod.log
    notices = pod.directory / "data" / "pubsub" / "set-aside"
    notices.mkdir()
    (notices / "S.json").write_text('{"account": "$G", "stream": "S", "text": "set aside"}')
    pod.start()
    wait_for(pod.has_started, "the startup probe")
    assert status(pod, "/healthz") == 503


def test_exporter_finds_the_pages_although_its_url_ends_in_a_slash(tmp_path: Path) -> None:
    with ChildServer(tmp_path, args=["-m", "-1"]) as server:
        for page in "varz", "connz", "routez", "subsz", "jsz?consumers=true", "leafz", "gatewayz":
            assert status(server, f"//{page}") == 200
        assert status(server, "//nope") == 404


def test_probes_are_the_checks_of_the_health_table() -> None:
    assert [STARTUP.path, READINESS.path, LIVENESS.path] == PROBES


def test_kubelet_and_reloader_wait_long_enough(tmp_path: Path) -> None:
    text = chart_config(tmp_path, 6222, [6222])
    options = configure(text=text, path="f", environ={"SERVER_NAME": "a"}).options
    assert options.lame_duck_duration < POD["terminationGracePeriodSeconds"]
    (patch,) = VALUES["reloader"]["patch"]
    retries, probe = int(patch["value"].removeprefix("-max-retries=")), CONTAINER["startupProbe"]
    assert retries * RELOADER_PAUSE >= probe["periodSeconds"] * probe["failureThreshold"]


def test_pod_runs_as_the_numeric_user_that_owns_the_data_of_the_image() -> None:
    dockerfile, context = (DEPLOY / "Dockerfile").read_text(), POD["securityContext"]
    user, group = context["runAsUser"], context["runAsGroup"]
    assert re.findall(r"(?m)^USER (.*)", dockerfile) == [f"{user}:{group}"]
    assert f"install -d -o {user} -g {group} /data" in dockerfile
    assert context["fsGroup"] == group
