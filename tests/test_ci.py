"""``.ci/run`` resumes and shards. Its stages run with fake tools, in a repository of their own."""

from __future__ import annotations

import os
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

CI = Path(__file__).parents[1] / ".ci"

pytestmark = pytest.mark.skipif(
    not (CI.exists() and shutil.which("git")), reason="needs Git and a checkout"
)


class Project:
    def __init__(self, root: Path) -> None:
        self.root = root
        shutil.copytree(CI, root / ".ci")
        subprocess.run(["git", "init", "--quiet", root], check=True)
        (root / ".gitignore").write_text(".venv\n")
        (root / ".venv/bin").mkdir(parents=True)
        (root / ".venv/bin/python3").symlink_to(sys.executable)
        for name in ("mypy", "sphinx-build", "go", "node", "cc"):
            self.tool(name)

    def tool(self, name: str, script: str = "") -> None:
        path = self.root / ".venv/bin" / name
        # The stage calls mypy again for the examples.
        once = "[ $# = 0 ] || exit 0\n" if name == "mypy" else ""
        path.write_text(f"#!/bin/sh\n{once}echo ran {name}\n{script}\n")
        path.chmod(0o755)

    def run(self, arguments: str, status: int = 0, **variables: str) -> list[str]:
        """Return the tools that have run."""
        variables["PATH"] = f"{self.root}/.venv/bin:{os.environ['PATH']}"
        command = [self.root / ".ci/run", *arguments.split()]
        done = subprocess.run(command, env=variables, capture_output=True, text=True)
        assert done.returncode == status, done
        return [line[4:] for line in done.stdout.splitlines() if line.startswith("ran ")]


@pytest.fixture
def project(tmp_path: Path) -> Project:
    return Project(tmp_path)


def test_a_resumed_run_skips_only_what_has_passed(project: Project) -> None:
    project.tool("mypy", "test -z $BREAK")
    assert project.run("--resume docs types", 1, BREAK="1") == ["sphinx-build", "mypy"]
    assert project.run("--resume docs types") == ["mypy"]
    assert project.run("--resume docs types") == []
    assert project.run("types", 1, BREAK="1") == ["mypy"], "only --resume skips"
    assert project.run("--resume types") == ["mypy"], "the last result counts"


def test_a_stage_runs_again_when_its_inputs_change(project: Project) -> None:
    project.run("docs types")
    (project.root / "NEWS.rst").touch()
    assert project.run("--resume docs types") == ["sphinx-build"]
    for text in ("new", "old"):
        (project.root / "module.py").write_text(text)
        assert project.run("--resume types") == ["mypy"]
    project.tool("cc", "echo 2.0")
    assert project.run("--resume types") == ["mypy"]
    assert project.run("--resume types --shard 1/2") == ["mypy"]
    assert project.run("--resume types --shard 1/2", PYTEST_ADDOPTS="-x") == ["mypy"]


def test_an_edit_during_a_stage_voids_its_record(project: Project) -> None:
    project.tool("mypy", "touch module.py")
    project.run("types")
    (project.root / "module.py").unlink()
    assert project.run("--resume types") == ["mypy"]


def test_importing_the_tests_meanwhile_leaves_the_result_to_mypy(project: Project) -> None:
    project.tool("python", 'test "$1" = -VV || touch .venv/imported; exit 1')
    project.tool("mypy", "test -z $BREAK")
    for broken in ("", "1"):
        # The last stage fails, since its programs are missing.
        project.run("types rest", 1, BREAK=broken)
        (project.root / ".venv/imported").unlink()
        assert (project.root / ".venv/passed/types").exists() == (not broken)


def test_without_a_hash_each_stage_runs(project: Project) -> None:
    shutil.rmtree(project.root / ".git")
    assert project.run("--resume types types") == ["mypy", "mypy"]


@pytest.mark.parametrize("wrong", ["typos", "--shard", "--shard 0/2", "--shard 3/2", "--shard 1"])
def test_wrong_arguments_run_nothing(project: Project, wrong: str) -> None:
    assert project.run(f"types {wrong}", 2) == []


def test_result_of_ci_counts_only_for_the_same_files(project: Project) -> None:
    git = ["git", "-C", str(project.root), "-c", "user.name=t", "-c", "user.email=t@example.com"]
    subprocess.run([*git, "add", "."], check=True)
    subprocess.run([*git, "commit", "--quiet", "--no-gpg-sign", "--message=t"], check=True)
    assert project.run("--ci-passed HEAD types quick pure rest") == ["mypy"]
    assert project.run("types --ci-passed", 2) == []
    (project.root / "module.py").touch()
    assert project.run("--ci-passed HEAD types", 2) == []
    subprocess.run([*git, "add", "."], check=True)
    assert project.run("--ci-passed HEAD types", 2) == []


def test_release_needs_arm64_only_after_a_change_of_the_build(project: Project) -> None:
    def git(*arguments: str) -> str:
        identity = "-c", "user.name=test", "-c", "user.email=test@example.com"
        return subprocess.check_output(["git", *identity, *arguments], cwd=project.root, text=True)

    for name in ("make", "python", "qemu-aarch64-static"):
        project.tool(name)
    (source := project.root / "pubsub/router/native/trie.pyx").parent.mkdir(parents=True)
    source.write_text("old")
    git("add", ".")
    git("commit", "--no-gpg-sign", "-m", "Release")
    (project.root / "NEWS.rst").write_text(f"Commit ``{git('rev-parse', 'HEAD')[:8]}``.\n")
    assert project.run("--resume arm64") == []
    assert project.run("arm64") == ["make", "python"]
    source.write_text("new")
    assert project.run("--resume arm64") == ["make", "python"]
