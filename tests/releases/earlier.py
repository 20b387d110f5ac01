"""The earlier releases, built from the Git history."""

from __future__ import annotations

import compileall
import fcntl
import os
import shutil
import subprocess
from collections.abc import Sequence
from pathlib import Path

import pytest

from pubsub.testing.child import OWN_COMMAND
from tests.support.paths import ROOT

#: The version, commit and level of a release that is too old, and of the previous minor release.
RELEASES = [("0.5.1", "5e06e0d0", 5), ("0.6.0", "c4c69534", 6)]


@pytest.fixture
def previous(release: str, tmp_path_factory: pytest.TempPathFactory) -> Sequence[str]:
    """The command that runs the earlier release."""
    if given := os.environ.get(f"PUBSUB_RELEASE_{release}"):
        return ["env", "-u", "PYTHONPATH", given]
    # All processes of xdist share it.
    base = tmp_path_factory.getbasetemp()
    tree = (base.parent if base.name.startswith("popen-gw") else base) / f"release-{release}"
    tree.mkdir(exist_ok=True)
    with (tree / "lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not (tree / "built").exists():
            _build(release, tree)
            (tree / "built").touch()
    return ["env", f"PYTHONPATH={tree}", "PUBSUB_NO_EXTENSIONS=1", *OWN_COMMAND]


def _build(release: str, tree: Path) -> None:
    git = ["env", "git", "-C", str(ROOT), "archive", release, "pubsub", "twisted"]
    archive = subprocess.run(git, capture_output=True, check=False)
    if archive.returncode or not shutil.which("go"):
        end = pytest.fail if os.environ.get("CI") else pytest.skip
        end(f"needs Go and a clone with the commit {release}, or PUBSUB_RELEASE_{release}")
    subprocess.run(["tar", "-x"], input=archive.stdout, cwd=tree, check=True)
    build = ["env", "CGO_ENABLED=1", "go", "build", "-buildmode=c-shared", "-trimpath"]
    build += ["-ldflags=-s -w", "-o", "libraft.so"]
    subprocess.run(build, cwd=tree / "pubsub/consensus/engine", check=True)
    # or each server of a cluster would do it
    compileall.compile_dir(tree, quiet=1)
