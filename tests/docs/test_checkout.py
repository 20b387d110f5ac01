"""The copy in which the long commands run is separate from the checkout and from the tests."""

from __future__ import annotations

import subprocess
from pathlib import Path

import pytest

from tests.docs.checkout import SWITCH, Checkout, fingerprint
from tests.support.terminal import need


@pytest.fixture
def root(tmp_path: Path) -> Path:
    """A repository with a changed file, a link, and a file that is not tracked."""
    need("git", "apt-get install git")
    script = """
        git init --quiet root; cd root; mkdir part; echo old > part/file; ln -s part link; git add .
        git -c user.name=a -c user.email=a@b -c commit.gpgsign=false commit --quiet -m first
        echo new > part/file; touch untracked
    """
    subprocess.run(["sh", "-ec", script], cwd=tmp_path, check=True)
    return tmp_path / "root"


def test_command_works_on_a_copy_of_the_tracked_files(root: Path, tmp_path: Path) -> None:
    copy = Checkout(tmp_path / "copy", tmp_path / "log")
    copy.copy(root)
    assert copy.run("ls; cat link/file; echo changed > link/file") == "link\npart\nnew\n"
    assert (root / "part/file").read_text() == "new\n"


def test_fingerprint_changes_with_the_command_and_with_tracked_files(root: Path) -> None:
    before = fingerprint(root, "install")
    assert fingerprint(root, "another") != before
    (root / "untracked").write_text("changed")
    assert fingerprint(root, "install") == before
    (root / "part/file").write_text("changed")
    assert fingerprint(root, "install") != before


@pytest.mark.parametrize("name", [SWITCH, "TOX_WORK_DIR", "PYTHONPATH", "PYTEST_ADDOPTS"])
def test_command_does_not_inherit_the_settings_of_the_tests(
    name: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv(name, "1")
    monkeypatch.setenv("NATS_SERVER", "peer")
    assert Checkout(tmp_path, tmp_path / "log").run(f"echo ${name} $NATS_SERVER") == "peer\n"


def test_first_failing_line_fails_the_command_and_the_log_has_the_output(tmp_path: Path) -> None:
    copy = Checkout(tmp_path, tmp_path / "log")
    with pytest.raises(AssertionError, match="exit status 1"):
        copy.run("echo shown >&2\nfalse\ntrue")
    assert "\nshown\n[exit status 1 " in copy.log.read_text()
    assert copy.run("echo passed") == "passed\n"
