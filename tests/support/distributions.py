"""Copies of this project to build and install."""

from __future__ import annotations

import runpy
import shutil
import subprocess
import sys
from pathlib import Path
from typing import Any

import pytest

from tests.support.paths import ROOT

#: the files that setup.py needs, without the results of earlier builds
TREE = (
    "LICENSE",
    "MANIFEST.in",
    "README.md",
    "NEWS.rst",
    "CONTRIBUTING.md",
    "RELEASING.md",
    "pyproject.toml",
    "setup.py",
    "tox.ini",
)
ENGINE = "pubsub/consensus/engine"


def run(*command: str | Path, status: int = 0) -> str:
    done = subprocess.run(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)
    assert done.returncode == status, done.stdout[-4000:]
    return done.stdout


def copy_tree(target: Path) -> Path:
    """Copy the sources as in a fresh clone, since an old SOURCES.txt would hide files that
    MANIFEST.in lacks."""
    target.mkdir()
    for name in (*TREE, "pytest_txpubsub.py"):
        shutil.copy(ROOT / name, target)
    left = shutil.ignore_patterns("__pycache__", "*.so", "*.pyd", "dropin.cache", "*.c")
    shutil.copytree(ROOT / "pubsub", target / "pubsub", ignore=left)
    shutil.copytree(ROOT / "twisted", target / "twisted", ignore=left)
    return target


def _tiny(tmp_path: Path) -> Path:
    """Return a copy of this project with one small extension module in place of its own."""
    tree = copy_tree(tmp_path / "tree")
    native = tree / "pubsub" / "router" / "native"
    for path in (tree / "pubsub").rglob("*.p[yx][xd]"):
        path.unlink()
    (native / "tiny.pxd").write_text("cdef class Tiny:\n    cdef int x\n")
    (native / "tiny.pyx").write_text("cdef class Tiny:\n    pass\n")
    return tree


def _setup(monkeypatch: pytest.MonkeyPatch) -> dict[str, Any]:
    """Run setup.py without building, and return its names."""
    monkeypatch.setenv("PUBSUB_EXTENSIONS", "no")
    monkeypatch.setattr("setuptools.setup", lambda **_: None)
    # On a terminal, setup.py writes only to standard error.
    monkeypatch.setattr(sys.stderr, "isatty", lambda: True)
    return runpy.run_path(str(ROOT / "setup.py"))
