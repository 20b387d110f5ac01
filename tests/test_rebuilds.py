"""An edit rebuilds exactly the compiled modules that depend on it."""

from __future__ import annotations

import os
import subprocess
import sys
from pathlib import Path

import pytest
from Cython.Build.Dependencies import DependencyTree
from Cython.Compiler.Main import CompilationOptions, Context, default_options

from tests.support.distributions import _setup, _tiny
from tests.support.paths import ROOT

NATIVE = Path("pubsub/router/native")


def test_each_module_has_the_dependencies_that_cython_finds(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.chdir(ROOT)
    dependencies = _setup(monkeypatch)["dependencies"]
    cython = DependencyTree(Context(["."], {}, options=CompilationOptions(default_options)))
    sources = [*Path("pubsub").rglob("*.pyx")]
    assert sources
    for source in sources:
        found = map(os.path.relpath, cython.all_dependencies(str(source)))
        expected = {each for each in found if each.startswith("pubsub/")} - {str(source)}
        ours = {*dependencies(source)}
        assert expected <= ours, source
        assert all(each.endswith(".h") for each in ours - expected), source


@pytest.mark.parametrize(
    "line",
    [
        "from .used cimport X",
        "from pubsub.router.native cimport (\n    used,\n)",
        "cimport cython, pubsub.router.native.used",
        "include 'part.pxi'",
    ],
)
def test_an_unusual_statement_hides_no_dependency(
    line: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)
    NATIVE.mkdir(parents=True)
    (NATIVE / "used.pxd").touch()
    (NATIVE / "part.pxi").write_text("from pubsub.router.native.used cimport X\n")
    (NATIVE / "user.pyx").write_text(line)
    assert str(NATIVE / "used.pxd") in _setup(monkeypatch)["dependencies"](NATIVE / "user.pyx")


@pytest.mark.slow
def test_an_edit_reaches_indirect_dependents_and_no_other_module(tmp_path: Path) -> None:
    tree = _tiny(tmp_path)
    native = tree / NATIVE
    # less to compile to bytecode
    for path in {*tree.glob("pubsub/*/**/[!_]*.py")} - {*tree.glob("pubsub/runtime/*")}:
        path.unlink()
    base = 'cdef extern from "outer.h":\n    int A\ncdef enum:\n    B = {}\n'
    for name, text in {
        "inner.h": "#define A 1\n",
        "outer.h": '#include "inner.h"\n',
        "base.pxd": base.format(10),
        "user.pxd": "from pubsub.router.native.base cimport A, B\n",
        "user.pyx": "print(A + B)\n",
    }.items():
        (native / name).write_text(text)

    def build_and_run() -> int:
        env = {**os.environ, "PUBSUB_EXTENSIONS": "yes", "PUBSUB_RAFT": "no"}
        command = [sys.executable, "setup.py", "--quiet", "build_ext", "--inplace"]
        subprocess.run(command, cwd=tree, env=env, check=True, start_new_session=True)
        return int(subprocess.check_output([sys.executable, "-c", "import user"], cwd=native))

    assert build_and_run() == 11
    (unrelated,) = native.glob("tiny.*.so")
    built = unrelated.stat().st_mtime_ns
    (native / "inner.h").write_text("#define A 2\n")
    assert build_and_run() == 12
    (native / "base.pxd").write_text(base.format(20))
    assert build_and_run() == 22
    (native / "base.pxd").unlink()
    with pytest.raises(subprocess.CalledProcessError):
        build_and_run()
    assert [*native.glob("*.so")] == [unrelated]
    assert unrelated.stat().st_mtime_ns == built
