"""Runs the image, Compose, the manifests and the Helm values on real Docker and Kubernetes.

It needs root and cgroup v1 or v2, and exits with 77 if the machine cannot run it. Downloads, images
and logs stay in PUBSUB_CONTAINERS_DIR (default: /var/cache/pubsub-containers), about 10 GB.
"""

from __future__ import annotations

import argparse
import fcntl
import sys
import traceback
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager, suppress

from tests.containers import (
    downloads,
    images,
    manual,
    memory_limits,
    on_docker,
    on_kubernetes,
    with_helm,
)
from tests.containers.cluster import kubernetes_node, namespace
from tests.containers.downloads import CACHE
from tests.containers.manual import Terminal
from tests.containers.node import Node, check_machine
from tests.containers.progress import Unavailable, say

Scenarios = dict[str, Callable[[Terminal], None]]
#: Automake's status for a skipped test.
SKIPPED = 77


def _named(*functions: Callable[[Terminal], None]) -> Scenarios:
    return {each.__name__.replace("_", "-"): each for each in functions}


DOCKER = _named(
    *(on_docker.image, on_docker.early_stop, on_docker.compose),
    *(memory_limits.full_bucket, memory_limits.full_memory_stream),
)
KUBERNETES = _named(
    *(on_kubernetes.single, on_kubernetes.restarts, on_kubernetes.scale_down),
    *(on_kubernetes.admin, on_kubernetes.lost_volumes, on_kubernetes.all_empty),
    *(with_helm.helm, with_helm.helm_without_volumes, with_helm.migration),
)
ALL = DOCKER | KUBERNETES


def _parse() -> argparse.Namespace:
    parser = argparse.ArgumentParser(
        prog="python -m tests.containers",
        description=__doc__,
        epilog="\n".join(f"  {name:21} {each.__doc__}" for name, each in ALL.items()),
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )
    parser.add_argument("scenarios", nargs="*", help="by default, all of those below")
    parser.add_argument(
        "--no-compile",
        action="store_true",
        help="put the Python files on top of the last build, whose compiled code must be current",
    )
    parser.add_argument(
        "--pause", action="store_true", help="after a failure, keep its containers until Enter"
    )
    options = parser.parse_args()
    if unknown := [name for name in options.scenarios if name not in ALL]:
        parser.error(f"no scenario {', '.join(unknown)}; there are: {', '.join(ALL)}")
    return options


@contextmanager
def _containers(node: Node, name: str) -> Iterator[Terminal]:
    try:
        yield Terminal(node)
    finally:
        node.attempt("docker ps -aq | xargs -rtn1 docker logs --tail 200")
        node.attempt("docker ps -aq | xargs -r docker inspect -f '{{.Name}} {{json .State}}'")
        images.remove_containers(node)
        node.run("rm -f examples/deploy/.env")


def _play(
    node: Node,
    names: list[str],
    place: Callable[[Node, str], AbstractContextManager[Terminal]],
    *,
    pause: bool,
) -> dict[str, str]:
    results = {}
    for name in names:
        say(f"{name}: {ALL[name].__doc__}")
        with place(node, name) as terminal:
            try:
                ALL[name](terminal)
                results[name] = "passed"
            except Unavailable as reason:
                results[name] = f"skipped: {reason}"
            except Exception:  # noqa: BLE001  the other scenarios still run
                traceback.print_exc()
                results[name] = f"FAILED: see {node.state}/log/commands"
                if pause:
                    with suppress(EOFError):
                        input(f"`{node.enter} bash` opens a shell in the node. Enter goes on.\n")
        say(f"{name}: {results[name]}")
    return results


def _run(options: argparse.Namespace) -> dict[str, str]:
    chosen = options.scenarios or ALL
    later = [name for name in KUBERNETES if name in chosen]
    reloader = downloads.reloader() if later and with_helm.CHART else None
    with images.docker_node() as node:
        if options.no_compile:
            images.refresh(node)
        else:
            images.build(node, manual.block("build and run").splitlines()[0])
        names = [name for name in DOCKER if name in chosen]
        results = _play(node, names, _containers, pause=options.pause)
        if later:
            images.export(node, reloader)
    if later:
        with kubernetes_node() as node:
            results |= _play(node, later, namespace, pause=options.pause)
    if not options.scenarios and {*results.values()} == {"passed"} and manual.unused:
        results["manual"] = f"FAILED: no scenario runs {sorted(manual.unused)}"
    return results


def main() -> int:
    options = _parse()
    try:
        check_machine()
    except Unavailable as reason:
        say(f"The stage is skipped: {reason}.")
        return SKIPPED
    CACHE.mkdir(mode=0o700, parents=True, exist_ok=True)
    with (CACHE / "lock").open("w") as lock:
        try:
            fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            sys.exit(f"Another run is using {CACHE}.")
        results = _run(options)
    sys.stdout.writelines(f"{name:21} {result}\n" for name, result in results.items())
    return int(any(result.startswith("FAILED") for result in results.values()))


if __name__ == "__main__":
    sys.exit(main())
