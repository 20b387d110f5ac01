"""The files in examples/deploy are valid for the programs that read them."""

from __future__ import annotations

import re
import subprocess
import sys
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Any

import pytest

from pubsub.config.build import configure
from pubsub.errors import PubSubError
from pubsub.health.conditions import LIVENESS, READINESS, STARTUP
from pubsub.runtime.text_files import read_file
from pubsub.testing.child import OWN_COMMAND, ChildServer
from tests.docs.deploying import DEPLOY, status
from tests.jetstream.processes.clients import Site
from tests.support.needs.engine import needs_engine
from tests.support.pages import page
from tests.support.patience import wait_for
from tests.support.ports import free_port
from tests.support.terminal import need


def test_systemd_accepts_the_units(tmp_path: Path) -> None:
    need("systemd-analyze", "apt-get install systemd")
    for unit in DEPLOY.glob("pubsub*.*"):
        # the path of an installation that this machine need not have
        text = re.sub(r"/opt/pubsub/bin/[\w-]+", sys.executable, unit.read_text())
        (tmp_path / unit.name).write_text(text)
    done = subprocess.run(
        ["systemd-analyze", "verify", "--man=no", *tmp_path.iterdir()],
        capture_output=True, text=True,
    )  # fmt: skip
    assert (done.returncode, done.stderr) == (0, "")


class Manifest:
    """The manifest for Kubernetes. ``tox run -e lint`` compares it with the schemas."""

    def __init__(self, name: str = "kubernetes.yaml") -> None:
        yaml = pytest.importorskip("yaml", reason="PyYAML is missing: pip install -e '.[test]'")
        documents = yaml.safe_load_all((DEPLOY / name).read_text())
        objects: dict[str, dict[str, Any]] = {each["kind"]: each for each in documents}
        self.config: str = objects["ConfigMap"]["data"]["server.conf"]
        self.service = objects["Service"]["spec"]
        self.service_name: str = objects["StatefulSet"]["spec"]["serviceName"]
        self.pod = objects["StatefulSet"]["spec"]["template"]["spec"]
        (self.container,) = self.pod["containers"]


@pytest.fixture
def manifest(monkeypatch: pytest.MonkeyPatch) -> Manifest:
    monkeypatch.setenv("POD_NAME", "pubsub-0")
    return Manifest()


def test_server_in_kubernetes_has_the_ports_of_the_manifest(
    manifest: Manifest,
) -> None:
    options = configure(text=manifest.config, path="f", environ={"POD_NAME": "pubsub-0"}).options
    ports = {each["name"]: each["containerPort"] for each in manifest.container["ports"]}
    assert ports == {"client": options.port, "monitoring": options.http_port}
    assert manifest.service["ports"] == [{"name": "client", "port": options.port}]
    mounted = {each["name"]: each["mountPath"] for each in manifest.container["volumeMounts"]}
    assert mounted["data"] == options.jetstream.store_dir
    assert manifest.container["args"] == ["-c", f"{mounted['config']}/server.conf"]


def test_only_a_cluster_stops_in_lame_duck_mode_which_ends_in_time(manifest: Manifest) -> None:
    assert "lifecycle" not in manifest.container
    cluster = Manifest("kubernetes-cluster.yaml")
    options = configure(text=cluster.config, path="f", environ={"POD_NAME": "pubsub-0"}).options
    assert options.lame_duck_duration < cluster.pod["terminationGracePeriodSeconds"]


def test_server_answers_the_probes_and_leaves_by_lame_duck_mode(
    manifest: Manifest, tmp_path: Path
) -> None:
    config = manifest.config.replace("/data", str(tmp_path / "data"))
    container = manifest.container
    with ChildServer(tmp_path, config, ["-m", "-1"]) as server:
        for probe in ("startupProbe", "readinessProbe", "livenessProbe"):
            request = container[probe]["httpGet"]
            assert request["port"] == "monitoring"
            assert status(server, request["path"]) == 200
        hook = Manifest("kubernetes-cluster.yaml").container["lifecycle"]["preStop"]
        program, *arguments = hook["exec"]["command"]
        assert (program, arguments[-1]) == ("pubsub-server", "ldm=1")
        # the server is the first process of its container
        arguments[-1] = f"ldm={server.pid}"
        subprocess.run([*OWN_COMMAND, *arguments], check=True)
        wait_for(lambda: "Server Exiting.." in server.log)
        assert "Entering lame duck mode" in server.log
        server.kill()


@needs_engine
@pytest.mark.slow
def test_update_of_three_servers_that_waits_for_their_probes_keeps_all_replicas_current(
    tmp_path: Path,
) -> None:
    manifest = Manifest("kubernetes-cluster.yaml")
    startup, *others = (
        manifest.container[probe]["httpGet"]["path"]
        for probe in ("startupProbe", "readinessProbe", "livenessProbe")
    )
    ports = {f"pubsub-{number}": free_port() for number in range(3)}
    shared = manifest.config.replace("http: 8222", "http: -1")
    for name, port in ports.items():
        assert f"{name}.{manifest.service_name}:6222" in shared
        shared = shared.replace(f"{name}.{manifest.service_name}:6222", f"127.0.0.1:{port}")

    def is_started(server: ChildServer) -> bool:
        assert [status(server, path) for path in others] == [200, 200]
        return status(server, startup) == 200

    with Site(tmp_path) as site:
        for name, port in ports.items():
            config = shared.replace("$POD_NAME", name).replace("/data", str(tmp_path / name))
            config = config.replace("port: 6222", f"listen: 127.0.0.1:{port}")
            site.enter_context(site.add(name, config))
        wait_for(lambda: all(map(is_started, site.servers.values())), "the cluster")
        site.client(name="pubsub-0").insist("STREAM.CREATE.S", {"name": "S", "num_replicas": 3})
        for seq, (name, server) in enumerate(site.servers.items(), 1):
            server.stop()
            client = site.client(name=next(other for other in ports if other != name))
            wait_for(lambda: client.request("S").get("seq") == seq, "a leader")  # noqa: B023
            server.start()
            wait_for(partial(is_started, server), "the probe")
            assert page(server, "jsz")["messages"] == seq


@pytest.mark.parametrize("name", ["kubernetes.yaml", "kubernetes-cluster.yaml"])
def test_probes_are_the_checks_of_the_health_table(name: str) -> None:
    container = Manifest(name).container
    for check in LIVENESS, READINESS, STARTUP:
        assert container[f"{check.name.lower()}Probe"]["httpGet"]["path"] == check.path


def with_system_user(directory: Path, own: str, **environ: str) -> Any:
    """The options of the overlay, on top of the configuration ``own``."""
    (directory / "server.conf").write_text(own)
    (path := directory / "system-user.conf").write_text((DEPLOY / "system-user.conf").read_text())
    environ |= {"ROUTE_PASSWORD_QUOTED": "'1'", "ROUTE_URLS": "['nats://route:1@a:6222']"}
    return configure(path=str(path), read_file=read_file, environ=environ).options


@pytest.mark.parametrize("name", ["compose-system-user.yaml", "kustomization.yaml"])
def test_overlay_adds_a_password_to_the_routes_and_changes_nothing_else_of_them(tmp_path, name):
    yaml = pytest.importorskip("yaml")
    overlay = yaml.safe_load((DEPLOY / name).read_text())
    if name == "kustomization.yaml":
        own = Manifest("kubernetes-cluster.yaml").config
        [container] = yaml.safe_load(overlay["patches"][0]["patch"])["spec"]["template"]["spec"][
            "containers"
        ]
        given = {each["name"]: each["value"] for each in container["env"] if "value" in each}
    else:
        own, given = (DEPLOY / "compose.conf").read_text(), overlay["x-server"]["environment"]
    environ = {key: re.sub(r"\$[({].*?[)}]", "1234", value) for key, value in given.items()}
    environ |= {"PASSWORD": "p", "POD_NAME": "pubsub-0"}
    (tmp_path / "server.conf").write_text(own)
    (path := tmp_path / "system-user.conf").write_text((DEPLOY / "system-user.conf").read_text())
    before = configure(text=own, environ=environ).options.cluster
    after = configure(path=str(path), read_file=read_file, environ=environ).options.cluster
    login = {"user": "route", "password": "1234"}
    routes = tuple(replace(url, **login) for url in before.routes)
    assert after == replace(before, routes=routes, **login)


@pytest.mark.parametrize(
    ("own", "admits_anonymous", "others"),
    [
        ("", True, []),
        ("authorization { users: [{ user: app, password: app }] }", False, ["app"]),
        ("authorization { timeout: 3 }", False, []),
    ],
)
def test_overlay_adds_a_system_user_with_the_effects_that_the_guide_lists(
    tmp_path: Path, own: str, admits_anonymous: bool, others: list[str]
) -> None:
    options = with_system_user(tmp_path, own, SYSTEM_PASSWORD_QUOTED="'12 #a'")
    users = {each.user: each for each in options.users if each.user != options.no_auth_user}
    assert (options.system_account, users.pop("admin").password) == ("$SYS", "12 #a")
    assert (bool(options.no_auth_user), list(users)) == (admits_anonymous, others)


@pytest.mark.parametrize(
    ("own", "error"),
    [
        ("authorization { user: app, password: app }", "single user/pass and accounts"),
        ("authorization { token: app }", "token and accounts"),
        ("authorization { users: [{ user: admin, password: app }] }", "Duplicate user"),
    ],
)
def test_overlay_conflicts_with_these_logins(tmp_path: Path, own: str, error: str) -> None:
    with pytest.raises(PubSubError, match=error):
        with_system_user(tmp_path, own, SYSTEM_PASSWORD_QUOTED="'secret'")


def test_overlay_has_no_default_password(tmp_path: Path) -> None:
    with pytest.raises(PubSubError, match="SYSTEM_PASSWORD_QUOTED"):
        with_system_user(tmp_path, "")
