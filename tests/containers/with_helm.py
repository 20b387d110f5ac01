"""Scenarios with the official chart, which no package has.

``PUBSUB_NATS_CHART`` names the directory ``helm/charts/nats`` in a checkout of the tag
``nats-2.14.2`` of https://github.com/nats-io/k8s.
"""

from __future__ import annotations

import os
import shutil
from collections.abc import Iterator
from contextlib import contextmanager
from functools import partial
from http.server import SimpleHTTPRequestHandler, ThreadingHTTPServer
from threading import Thread

from tests.containers.images import IMAGE
from tests.containers.ledger import Ledger
from tests.containers.manual import Terminal, block
from tests.containers.on_kubernetes import page, service, wait_until_healthy
from tests.containers.progress import Unavailable, say, wait_for

CHART = os.environ.get("PUBSUB_NATS_CHART")
_REPOSITORY = "https://nats-io.github.io/k8s/helm/charts/"
_PODS = [f"pubsub-nats-{number}" for number in range(3)]
_OWN_IMAGE = f"container: {{image: {{fullImageName: {IMAGE}}}}}\n"


class _Quiet(SimpleHTTPRequestHandler):
    def log_message(self, *arguments: object) -> None:
        pass


@contextmanager
def _repository(terminal: Terminal) -> Iterator[dict[str, str]]:
    """Serve the chart in the node; yields the change that the manual's command needs for that."""
    if not CHART:
        raise Unavailable("PUBSUB_NATS_CHART does not name the directory of the chart nats 2.14.2")
    shutil.copytree(CHART, terminal.node.root / "tmp/chart", dirs_exist_ok=True)
    terminal.run("helm package /tmp/chart -d /tmp/charts; helm repo index /tmp/charts")
    handler = partial(_Quiet, directory=str(terminal.node.root / "tmp/charts"))
    with ThreadingHTTPServer(("127.0.0.1", 8879), handler) as server:
        Thread(target=server.serve_forever).start()
        try:
            yield {_REPOSITORY: "http://127.0.0.1:8879/"}
        finally:
            server.shutdown()


def helm(terminal: Terminal) -> None:
    """The chart with our values reloads, and gets a system user in a rolling restart."""
    with _repository(terminal) as local:
        terminal.node.write("my-values.yaml", _OWN_IMAGE)
        terminal.follow("install the chart", local)
        with Ledger(service(terminal, "pubsub-nats")).running():
            terminal.run("echo 'config: {merge: {max_connections: 77}}' >>my-values.yaml")
            terminal.follow("install the chart", local)
            wait_for(
                lambda: page(terminal, _PODS[0], "varz").get("max_connections") == 77, "reload"
            )
            terminal.follow("create the Secret")
            terminal.follow("upgrade the chart")
            box = "examples/deploy/system-box.yaml"
            assert _PODS[2] in terminal.follow(
                "start the box", {box: f"<(sed s,//pubsub:,//pubsub-nats:, {box})"}
            )
        wait_until_healthy(terminal, _PODS)


def helm_without_volumes(terminal: Terminal) -> None:
    """The servers start with a read-only root and no claim."""
    with _repository(terminal) as local:
        for store, storage in ("{pvc: {enabled: false}}", "file"), ("{enabled: false}", "memory"):
            say(f"  fileStore: {store}")
            memory = "{enabled: true, maxSize: 16Mi}"
            values = f"config: {{jetstream: {{fileStore: {store}, memoryStore: {memory}}}}}"
            terminal.node.write("my-values.yaml", _OWN_IMAGE + values)
            terminal.follow("install the chart", local)
            Ledger(service(terminal, "pubsub-nats"), storage=storage).work()
            wait_until_healthy(terminal, _PODS)
            assert terminal.run("kubectl get pvc -o name") == ""
            terminal.run("helm uninstall pubsub; kubectl delete pods --all --now")


def migration(terminal: Terminal) -> None:
    """Streams and consumers move from a release of nats-server to ours, and back."""
    with _repository(terminal) as local:
        terminal.run(
            f"helm repo add nats {local[_REPOSITORY]}\n"
            "helm install nats nats/nats --set config.jetstream.enabled=true,"
            "config.cluster.enabled=true\nkubectl rollout status statefulset/nats"
        )
        ledger = Ledger(old := service(terminal, "nats"))
        ledger.work()
        terminal.follow("save the values")
        terminal.node.write(
            "my-values.yaml", terminal.run("cat my-values.yaml") + "\n" + _OWN_IMAGE
        )
        terminal.follow("install the chart", local)
    terminal.follow("move", {"YOUR_IMAGE": IMAGE})
    ledger.work()
    terminal.run(block("move").splitlines()[-1])
    ledger.urls = service(terminal, "pubsub-nats")
    ledger.work()
    terminal.run(f"nats --server {old[0]} stream rm --force ORDERS")
    terminal.follow("move back")
    ledger.urls = old
    ledger.work()
