"""Scenarios with the manifests."""

from __future__ import annotations

import json
import re
from typing import Any

from tests.containers.ledger import Ledger
from tests.containers.manual import Terminal
from tests.containers.progress import say, wait_for
from tests.containers.web import get

_PODS = [f"pubsub-{number}" for number in range(3)]
_ROLLING_RESTART = (
    "kubectl rollout restart statefulset/pubsub; kubectl rollout status statefulset/pubsub"
)


def service(terminal: Terminal, name: str = "pubsub") -> list[str]:
    address = terminal.run(f"kubectl get service {name} -o jsonpath={{.spec.clusterIP}}")
    return [f"nats://{address}:4222"]


def page(terminal: Terminal, pod: str, path: str) -> dict[str, Any]:
    """A monitoring page, which is empty if the pod does not answer."""
    status, address = terminal.attempt(f"kubectl get pod {pod} -o jsonpath={{.status.podIP}}")
    if status or not address:
        return {}
    return json.loads(get(f"http://{address}:8222/{path}")[1] or "{}")


def wait_until_healthy(terminal: Terminal, pods: list[str] = _PODS) -> None:
    """Also checks that no container has crashed, or was killed by a probe."""
    for pod in pods:
        wait_for(lambda pod=pod: page(terminal, pod, "healthz").get("status") == "ok", pod)
    terminal.run(f"kubectl wait --for condition=Ready --timeout 5m pod {' '.join(pods)}")
    restarts = terminal.run(f"kubectl get pod {' '.join(pods)} -o jsonpath={{..restartCount}}")
    assert set(restarts.split()) == {"0"}, restarts


def _stored(terminal: Terminal, pods: list[str] = _PODS) -> set[int | None]:
    return {page(terminal, pod, "jsz").get("messages") for pod in pods}


def _wait_for_equal_replicas(terminal: Terminal) -> None:
    wait_until_healthy(terminal)
    wait_for(lambda: len(found := _stored(terminal)) == 1 and all(found), "equal replicas")


def _delete_pods(terminal: Terminal, pods: list[str], flags: str = "") -> None:
    """kubectl 1.34 may wait for the successor of a pod instead (kubernetes/kubernetes#135562)."""
    old = terminal.run(f"kubectl get pod {' '.join(pods)} -o jsonpath={{..metadata.uid}}").split()
    terminal.run(f"kubectl delete pod --wait=false {flags} {' '.join(pods)}")
    listing = "kubectl get pods -o jsonpath={..metadata.uid}"
    wait_for(lambda: set(old).isdisjoint(terminal.run(listing).split()), "the end of the pods")


def _install(terminal: Terminal) -> Ledger:
    terminal.follow("install three servers")
    return Ledger(service(terminal))


def single(terminal: Terminal) -> None:
    """One server reloads its ConfigMap, and restarts without lame duck mode."""
    terminal.follow("install one server")
    with Ledger(service(terminal), replicas=1).running() as ledger:
        terminal.run("kubectl logs -f pubsub-0 >/tmp/log 2>&1 &\nkubectl delete pod pubsub-0")
        ledger.advance()
        log = terminal.run("cat /tmp/log")
        assert "Server Exiting" in log, log
        assert "lame duck" not in log, log
        terminal.run(
            "sed 's/^    http: 8222/&\\n    max_connections: 77/' examples/deploy/kubernetes.yaml"
            " | kubectl apply -f -"
        )
        has_arrived = "kubectl exec pubsub-0 -- grep 77 /etc/pubsub/server.conf"
        wait_for(lambda: terminal.node.succeeds(has_arrived), "the new ConfigMap")
        terminal.follow("reload")
        wait_for(lambda: page(terminal, "pubsub-0", "varz").get("max_connections") == 77, "reload")
    wait_until_healthy(terminal, ["pubsub-0"])


def restarts(terminal: Terminal) -> None:
    """A rolling restart, a killed pod, and the deletion of all pods lose nothing."""
    with _install(terminal).running() as ledger:
        for name, action in {
            "rolling restart": lambda: terminal.run(_ROLLING_RESTART),
            "kill one pod": lambda: _delete_pods(terminal, _PODS[:1], "--now"),
            "delete all pods": lambda: _delete_pods(terminal, _PODS),
        }.items():
            say(f"  {name}")
            action()
            wait_until_healthy(terminal)
            ledger.advance()


def scale_down(terminal: Terminal) -> None:
    """A cluster gets a system user, grows to five servers, and shrinks to three voters."""

    def voters() -> int | None:
        return page(terminal, "pubsub-0", "jsz").get("meta_cluster", {}).get("cluster_size")

    with _install(terminal).running() as ledger:
        terminal.follow("create the Secret")
        terminal.follow("apply the overlay")
        assert "pubsub-2" in terminal.follow("start the box")
        terminal.run("kubectl scale statefulset pubsub --replicas 5")
        wait_until_healthy(terminal, [*_PODS, "pubsub-3", "pubsub-4"])
        wait_for(lambda: voters() == 5, "five voters")
        # New streams go to the empty servers, where only the evacuation saves them.
        nats = "kubectl exec system-box -- env -u NATS_USER -u NATS_PASSWORD nats"
        for name in "AB":
            terminal.run(f"{nats} stream add {name} --subjects {name} --defaults")
            terminal.run(f"{nats} publish --jetstream {name} kept")
        assert _stored(terminal, ["pubsub-3", "pubsub-4"]) != {0}
        for last in 4, 3:
            terminal.follow("scale down", {"last=4": f"last={last}"})
            wait_for(lambda last=last: voters() == last, f"{last} voters")
            ledger.advance()
        for name in "AB":
            assert "kept" in terminal.run(f"{nats} stream get {name} 1")
        # With five voters, the meta group would have no quorum now.
        terminal.run("kubectl delete statefulset pubsub --cascade=orphan")
        terminal.run("kubectl delete pod pubsub-2")
        create = f"{nats} stream add C --subjects C --defaults"
        wait_for(lambda: terminal.node.succeeds(create), "a new stream on two servers")


def admin(terminal: Terminal) -> None:
    """pubsub-admin reads the volume of a stopped pod, while the others serve."""
    with _install(terminal).running() as ledger:
        terminal.follow("stop a server")
        assert re.search("1 stream with .* no damage", terminal.follow("verify"))
        ledger.advance()
        terminal.follow("start it again")
    _wait_for_equal_replicas(terminal)


def lost_volumes(terminal: Terminal) -> None:
    """The cluster recovers from the loss of one volume, and then of two."""

    def volumes() -> set[str]:
        return set(terminal.run("kubectl get pvc -o jsonpath={..volumeName}").split())

    with _install(terminal).running() as ledger:
        before = volumes()
        terminal.follow("replace one volume")
    _wait_for_equal_replicas(terminal)
    assert len(volumes() - before) == 1
    before = volumes()
    for step in "stop a server", "replace two volumes", "start it again":
        terminal.follow(step)
    ledger.work()
    _wait_for_equal_replicas(terminal)
    assert len(volumes() - before) == 2


def _has_failed_its_probe(terminal: Terminal, pods: list[str]) -> bool:
    return all("error" in page(terminal, pod, "healthz?startup=true") for pod in pods)


def all_empty(terminal: Terminal) -> None:
    """All pods come back empty, one after the other, and bootstrap a new cluster."""
    _install(terminal).work()

    def peers(pod: str) -> set[str]:
        return {each["remote_id"] for each in page(terminal, pod, "routez").get("routes", ())}

    # Two empty servers have no quorum, so they learn of the old cluster, but cannot copy it.
    for lost in _PODS[1:], _PODS[:1]:
        say(f"  {' and '.join(lost)}: back with an empty volume")
        terminal.run(f"kubectl delete pvc --wait=false data-{' data-'.join(lost)}")
        _delete_pods(terminal, lost, "--now")
        wait_for(lambda: all(len(peers(pod)) == 2 for pod in _PODS), "the routes")
        if len(lost) == 2:
            wait_for(lambda: _has_failed_its_probe(terminal, _PODS[1:]), "the startup probes")
            assert _stored(terminal, lost) <= {0, None}
    wait_until_healthy(terminal)
    assert _stored(terminal) == {0}
    Ledger(service(terminal)).work()
