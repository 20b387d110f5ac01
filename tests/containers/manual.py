"""The shell blocks of the manual, and a terminal that runs them as they are written."""

from __future__ import annotations

from tests.containers.node import Node
from tests.containers.progress import say
from tests.docs.commands import commands

DEPLOY, COMPOSE, KUBERNETES = (
    f"docs/howto/{name}.rst" for name in ("deploy", "containers", "kubernetes")
)

#: a step: its page, and a text that only its block has
STEPS = {
    "build and run": (DEPLOY, "docker build"),
    "start Compose": (COMPOSE, "export DASHBOARD_PASSWORD"),
    "restart Compose": (COMPOSE, "--force-recreate"),
    "write .env": (COMPOSE, "COMPOSE_FILE"),
    "list Compose": (COMPOSE, "nats server list"),
    "install the chart": (KUBERNETES, "helm repo add"),
    "save the values": (KUBERNETES, "helm get values"),
    "move": (KUBERNETES, "kubectl run move"),
    "move back": (KUBERNETES, "--from nats://pubsub-nats"),
    "install one server": (KUBERNETES, "kubernetes.yaml"),
    "install three servers": (KUBERNETES, "kubernetes-cluster.yaml"),
    "reload": (KUBERNETES, "reload=1"),
    "create the Secret": (KUBERNETES, "create secret"),
    "apply the overlay": (KUBERNETES, "apply -k"),
    "upgrade the chart": (KUBERNETES, "helm-system-user.yaml"),
    "start the box": (KUBERNETES, "system-box.yaml"),
    "scale down": (KUBERNETES, "EVACUATE"),
    "stop a server": (KUBERNETES, "--cascade=orphan"),
    "verify": (KUBERNETES, "pubsub-admin verify"),
    "start it again": (KUBERNETES, "create -f statefulset.yaml"),
    "replace one volume": (KUBERNETES, "delete pod pubsub-2"),
    "replace two volumes": (KUBERNETES, "force --streams"),
}
#: The steps that have not run yet.
unused = set(STEPS)


def block(step: str) -> str:
    page, text = STEPS[step]
    (found,) = (each for each in commands(page) if text in each)
    unused.discard(step)
    return found.strip()


class Terminal:
    """Keeps its directory and exported variables from command to command."""

    def __init__(self, node: Node) -> None:
        self.node = node
        node.write("/tmp/session", "")

    def attempt(self, script: str) -> tuple[int, str]:
        return self.node.attempt(script, setup=". /tmp/session")

    def run(self, script: str) -> str:
        save = """trap '{ export -p; echo "cd $PWD"; } >/tmp/session' EXIT"""
        return self.node.run(script, setup=f". /tmp/session; {save}")

    def follow(self, step: str, changes: dict[str, str] | None = None) -> str:
        """Run a block of the manual, with the ``changes`` that its reader would make."""
        script = block(step)
        for old, new in (changes or {}).items():
            assert old in script, old
            script = script.replace(old, new)
        say(f"  manual: {step}")
        return self.run(script)
