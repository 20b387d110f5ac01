"""Distributions built from this tree are complete, contain nothing else, and need no compiler."""

from __future__ import annotations

import ast
import importlib
import inspect
import os
import re
import shutil
import subprocess
import sys
import tarfile
import zipfile
from importlib.machinery import EXTENSION_SUFFIXES
from importlib.metadata import distribution
from pathlib import Path

import pytest

import pubsub
from pubsub._release import VERSION
from pubsub.consensus import library
from tests.support.distributions import ENGINE, _setup, _tiny, copy_tree
from tests.support.paths import ROOT

PLUGINS = {"twisted/plugins/pubsub_plugin.py", "twisted/plugins/pubsub_twistd.py"}
#: the files of the dashboard, with the licence of the library for its plots
PAGE = {
    path.relative_to(ROOT).as_posix()
    for path in (ROOT / "pubsub" / "monitor" / "dashboard" / "static").rglob("*")
    if path.is_file()
}


def _output(kind: str, tree: Path, extensions: str, **env: str) -> str:
    """Build a distribution with this environment's setuptools, and return the output."""
    code = f"from setuptools import build_meta; print(build_meta.build_{kind}('dist'))"
    result = subprocess.run(
        [sys.executable, "-c", code],
        cwd=tree,
        env={**os.environ, "PUBSUB_EXTENSIONS": extensions, "PUBSUB_RAFT": "no", **env},
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
        # without a terminal, to which setup.py would write
        start_new_session=True,
    )
    assert result.returncode == 0, result.stdout[-4000:]
    return result.stdout


def _build(kind: str, tree: Path, extensions: str, **env: str) -> Path:
    """Build a distribution, and return its path."""
    return tree / "dist" / _output(kind, tree, extensions, **env).splitlines()[-1]


def _sources(*suffixes: str) -> set[str]:
    found = (ROOT / "pubsub").rglob("*")
    return {p.relative_to(ROOT).as_posix() for p in found if p.name.endswith(suffixes)}


@pytest.fixture(scope="module")
def sdist(tmp_path_factory: pytest.TempPathFactory) -> set[str]:
    """The names in an sdist, without its top directory."""
    tree = copy_tree(tmp_path_factory.mktemp("sdist") / "tree")
    with tarfile.open(_build("sdist", tree, "maybe")) as archive:
        return {name.partition("/")[2] for name in archive.getnames()}


@pytest.fixture(scope="module")
def wheel(tmp_path_factory: pytest.TempPathFactory) -> tuple[str, set[str]]:
    """The file name of a pure wheel, and the names in it."""
    path = _build("wheel", copy_tree(tmp_path_factory.mktemp("wheel") / "tree"), "no")
    with zipfile.ZipFile(path) as archive:
        return path.name, set(archive.namelist())


def test_sdist_has_every_source(sdist: set[str]) -> None:
    """Without a .pxd, the wheel built from the sdist would be untyped and slow."""
    assert _sources(".py", ".pyx", ".pxd", ".pyi", ".h") | PAGE <= sdist
    assert _sources(".go", "go.mod", ".sum", "LICENSES.txt") <= sdist
    assert {*PLUGINS, "pubsub/py.typed", "LICENSE"} <= sdist


def test_sdist_has_no_generated_files(sdist: set[str]) -> None:
    assert [name for name in sdist if name.endswith((".c", ".so", "dropin.cache", ".pyc"))] == []


@pytest.mark.slow
def test_wheel_without_compiled_modules_is_for_any_python(wheel: tuple[str, set[str]]) -> None:
    name, files = wheel
    assert name == f"txpubsub-{VERSION}-py3-none-any.whl"
    assert _sources(".py", ".pxd", ".pyi", ".h") | {"pubsub/py.typed"} | PAGE <= files
    assert files >= PLUGINS


def test_wheel_installs_only_our_names(wheel: tuple[str, set[str]]) -> None:
    """No top-level auth or cluster, and no package in the place of Twisted's namespace."""
    tops = {name.partition("/")[0] for name in wheel[1]}
    assert tops == {"pubsub", "pytest_txpubsub.py", "twisted", f"txpubsub-{VERSION}.dist-info"}
    assert {name for name in wheel[1] if name.startswith("twisted/")} == PLUGINS


def _compiled(path: Path) -> list[str]:
    with zipfile.ZipFile(path) as archive:
        names = archive.namelist()
    assert [name for name in names if name.endswith(".c")] == [], "generated C in the wheel"
    return [name for name in names if name.endswith(tuple(EXTENSION_SUFFIXES))]


# Simulates a missing compiler.
NO_COMPILER = {"CC": "false", "LDSHARED": "false"}


#: a file in wheels whose modules could not be compiled
NOTE = "pubsub/router/native/build-failure.txt"


@pytest.mark.slow
@pytest.mark.parametrize(
    ("compiler", "reason"),
    [
        ("false", "false failed with exit status 1\n"),
        ("no-such-cc", "there is no program no-such-cc\n"),
    ],
)
def test_without_a_compiler_a_pure_wheel_is_built(
    tmp_path: Path, compiler: str, reason: str
) -> None:
    path = _build("wheel", _tiny(tmp_path), "maybe", CC=compiler, LDSHARED=compiler)
    assert _compiled(path) == []
    with zipfile.ZipFile(path) as archive:
        assert archive.read(NOTE).decode() == reason


@pytest.mark.slow
def test_build_that_cannot_compile_says_why(tmp_path: Path) -> None:
    output = _output("editable", _tiny(tmp_path), "maybe", **NO_COMPILER)
    assert "\npubsub: the compiled router could not be built; the server works without" in output
    assert "\n  Reason: false failed with exit status 1\n" in output


@pytest.mark.slow
def test_message_about_the_compiler_is_written_to_the_terminal(tmp_path: Path) -> None:
    """pip hides the output of a successful build."""
    code = (
        "import os, subprocess, sys, pty\n"
        "command = [sys.executable, '-c',"
        " 'from setuptools import build_meta; build_meta.build_wheel(\"dist\")']\n"
        "def quiet(): return subprocess.run(command, capture_output=True).returncode\n"
        "pid, terminal = pty.fork()\n"
        "if not pid: os._exit(quiet())\n"
        "shown = b''\n"
        "try:\n"
        "    while data := os.read(terminal, 4096): shown += data\n"
        "except OSError: pass  # the end of a terminal, on Linux\n"
        "print(shown.decode(), os.waitpid(pid, 0)[1])\n"
    )
    result = subprocess.run(
        [sys.executable, "-c", code],
        cwd=_tiny(tmp_path),
        env={**os.environ, "PUBSUB_EXTENSIONS": "maybe", "PUBSUB_RAFT": "no", **NO_COMPILER},
        stdout=subprocess.PIPE,
        text=True,
    )
    lines = result.stdout.split("\n")
    assert lines[1].startswith("pubsub: the compiled router could not be built")
    assert lines[-2].strip() == "0"


@pytest.mark.slow
def test_editable_install_compiles_only_changed_modules(tmp_path: Path) -> None:
    """Compiling takes a minute, so installing again must not repeat it."""
    tree = _tiny(tmp_path)
    _build("editable", tree, "yes")
    (module,) = (tree / "pubsub").rglob("*.so")
    built = module.stat().st_mtime_ns
    # this would fail if it compiled anything
    _build("editable", tree, "yes", **NO_COMPILER)
    assert module.stat().st_mtime_ns == built
    source = tree / "pubsub" / "router" / "native" / "tiny.pyx"
    source.write_text("cdef class Tiny:\n    cpdef int get(self): return self.x\n")
    with pytest.raises(AssertionError, match="false failed with exit status 1"):
        _build("editable", tree, "yes", **NO_COMPILER)
    assert not module.exists(), "an outdated module may disagree with the others"


@pytest.mark.slow
def test_c_is_reused_until_a_source_or_cython_changes(tmp_path: Path) -> None:
    tree = _tiny(tmp_path)
    # less to pack
    for path in {*tree.glob("pubsub/*/**/*.py")} - {*tree.glob("pubsub/runtime/*")}:
        path.unlink()
    source = tree / "pubsub/router/native/tiny.pyx"
    translated = tree / "build/cython/pubsub/router/native/tiny.c"
    source.write_text(f"cimport libc.stdint\n{source.read_text()}")

    def translates() -> bool:
        # older than the declarations of Cython, as in a new environment
        os.utime(translated, (1e9, 1e9))
        assert _compiled(_build("wheel", tree, "yes"))
        return translated.stat().st_mtime > 1e9

    _build("wheel", tree, "yes")
    for path in tree.glob("pubsub/*/native/*"):
        os.utime(path, (9e8, 9e8))
    assert not translates()
    translated.write_text(translated.read_text().replace("by Cython ", "by Cython 0.", 1))
    assert translates()
    source.with_suffix(".pxd").touch()
    assert translates()


@pytest.mark.slow
def test_outdated_module_is_not_packed_when_the_compiler_is_gone(tmp_path: Path) -> None:
    tree = _tiny(tmp_path)
    assert _compiled(_build("wheel", tree, "maybe")) != []
    (tree / "pubsub" / "router" / "native" / "tiny.pxd").write_text("cdef class Tiny:\n    pass\n")
    assert _compiled(_build("wheel", tree, "maybe", **NO_COMPILER)) == []


@pytest.mark.slow
def test_build_shows_its_progress_and_removes_modules_without_source(tmp_path: Path) -> None:
    tree = _tiny(tmp_path)
    native = tree / "pubsub" / "router" / "native"
    (native / "second.pyx").write_text("x = 1\n")
    (native / "gone.cpython-311-x86_64-linux-gnu.so").touch()
    assert re.findall(r"^pubsub: (.*) modules$", _output("editable", tree, "yes"), re.M) == [
        f"{step} {done} of 2" for step in ("translated", "compiled") for done in (1, 2)
    ]
    assert {path.name.partition(".")[0] for path in native.glob("*.so")} == {"tiny", "second"}


def test_without_a_compiler_extensions_yes_fails_the_build(tmp_path: Path) -> None:
    with pytest.raises(AssertionError, match="is yes, but false failed with exit status 1"):
        _build("wheel", _tiny(tmp_path), "yes", **NO_COMPILER)


def test_extensions_no_compiles_nothing(tmp_path: Path) -> None:
    path = _build("wheel", _tiny(tmp_path), "no")
    assert path.name.endswith("py3-none-any.whl")
    assert _compiled(path) == []
    assert _engine_files(path) == {"build-failure.txt": b"PUBSUB_EXTENSIONS=no\n"}


#: scripts in place of Go
WORKING_GO = 'while [ "$1" != -o ]; do shift; done; echo library > "$2"'
FAILING_GO = "echo 'go: downloading'; echo 'go: no network' >&2; exit 3"


def _with_go(
    tree: Path, script: str | None, wanted: str, host: str = "go1.27.0 linux amd64"
) -> dict[str, str]:
    """An environment whose only program is this one in place of Go."""
    programs = tree.parent / "programs"
    shutil.rmtree(programs, ignore_errors=True)
    programs.mkdir()
    if script is not None:
        answer = f"[ $1 != env ] || {{ printf '%s\\n' {host}; exit; }}"
        (programs / "go").write_text(f"#!/bin/sh\n{answer}\n{script}\n")
        (programs / "go").chmod(0o755)
    return {"PATH": str(programs), "PUBSUB_RAFT": wanted}


def _engine_files(wheel: Path) -> dict[str, bytes]:
    with zipfile.ZipFile(wheel) as archive:
        assert any(name.endswith(f"licenses/{ENGINE}/LICENSES.txt") for name in archive.namelist())
        names = [name for name in archive.namelist() if name.startswith(ENGINE)]
        return {name.rpartition("/")[2]: archive.read(name) for name in names}


@pytest.mark.slow
def test_wheel_has_the_raft_library_or_the_reason_why_not(tmp_path: Path) -> None:
    tree = _tiny(tmp_path)
    for script, files in (
        (None, {"build-failure.txt": b"there is no program go\n"}),
        (WORKING_GO, {"libraft.so": b"library\n"}),
        (FAILING_GO, {"build-failure.txt": b"go failed with exit status 3: go: no network\n"}),
    ):
        wheel = _build("wheel", tree, "maybe", **_with_go(tree, script, "maybe"))
        assert _engine_files(wheel) == files
        assert not wheel.name.endswith("-any.whl")


@pytest.mark.slow
def test_checkout_builds_the_raft_library_when_its_source_has_changed(tmp_path: Path) -> None:
    tree = _tiny(tmp_path)
    built = tree / ENGINE / "libraft.so"

    def make(script: str | None, wanted: str) -> tuple[int, str]:
        done = subprocess.run(
            [sys.executable, "setup.py", "--quiet", "build_ext", "--inplace"],
            cwd=tree,
            env={**os.environ, "PUBSUB_EXTENSIONS": "maybe", **_with_go(tree, script, wanted)},
            capture_output=True,
            text=True,
            start_new_session=True,
        )
        return done.returncode, done.stderr

    # less to compile to bytecode
    for path in {*tree.glob("pubsub/*/**/*.py")} - {*tree.glob("pubsub/runtime/*")}:
        path.unlink()
    assert "building the Raft library with Go" in make(WORKING_GO, "yes")[1]
    assert "Raft" not in make(FAILING_GO, "yes")[1]
    os.utime(built, (0, 0))
    status, output = make(None, "yes")
    assert status == 1
    assert "the Raft library could not be built: there is no program go" in output
    assert not built.exists(), "an outdated library may disagree with the Python code"


@pytest.mark.parametrize(
    ("host", "toolchain", "result"),
    [
        ("go1.27.0 linux amd64", "", "library"),
        ("'go1.100.1 (Red Hat 1.100.1-1)' plan9 amd64", "local", "library"),
        ("go1.19.8 linux amd64", "", "pinned"),
        ("go1.22.2 linux arm64", "auto", "pinned"),
        ("go1.26.9 darwin arm64", "", "pinned"),
        ("go1.26.9 linux amd64", "local", "GOTOOLCHAIN forbids a download"),
        ("go1.26.9 plan9 amd64", "", "pinned"),
    ],
)
def test_only_an_old_go_fetches_the_pinned_toolchain(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, host: str, toolchain: str, result: str
) -> None:
    """test_debian.py has a real download, and one with a wrong checksum."""
    run_go = _setup(monkeypatch)["run_go"]
    (tmp_path / "bin").mkdir()
    (tmp_path / "bin/gofmt").touch()
    (tmp_path / "bin/go").write_text(f"#!/bin/sh\n{WORKING_GO.replace('library', 'pinned')}")
    download = f"""[ $GOSUMDB != off ] && echo '{{"Dir": "{tmp_path}"}}'"""
    script = f"if [ $1 = mod ]; then {download}; else {WORKING_GO}; fi"
    monkeypatch.setenv("PATH", _with_go(tmp_path / "tree", script, "yes", host)["PATH"])
    monkeypatch.setenv("GOTOOLCHAIN", toolchain)
    monkeypatch.setenv("GOSUMDB", "off")
    assert result in (run_go(tmp_path / "built") or (tmp_path / "built").read_text().split())


def test_checksums_are_those_of_the_pinned_release_of_go() -> None:
    """Go 1.21 and 1.22 take the name literally, so it needs all three numbers."""
    pinned = re.search(r"^toolchain (go1\.\d+\.\d+)$", (ROOT / ENGINE / "go.mod").read_text(), re.M)
    sums = (ROOT / ENGINE / "toolchain.sum").read_text()
    assert {*re.findall(r"-(go[\d.]+)\.", sums)} == {pinned[1]}


@pytest.mark.parametrize("machine", ["x86_64", "arm64"])
def test_intel_mac_is_told_what_cryptography_needs(machine: str, monkeypatch, capsys) -> None:
    # The first run imports the libraries for the real system.
    _setup(monkeypatch)
    with monkeypatch.context() as mac:
        mac.setattr(sys, "argv", ["setup.py", "dist_info"])
        mac.setattr(sys, "platform", "darwin")
        mac.setattr("platform.machine", lambda: machine)
        _setup(mac)
    assert ("Rust and OpenSSL" in capsys.readouterr().err) == (machine == "x86_64")


def test_raft_library_is_there_if_it_is_required() -> None:
    """Its tests are skipped without it. ``.ci/run`` sets PUBSUB_RAFT, and tox PUBSUB_EXPECT."""
    by_tox = "yes" if os.environ.get("PUBSUB_EXPECT") == "native" else "no"
    if os.environ.get("PUBSUB_RAFT", by_tox) != "yes":
        pytest.skip("PUBSUB_RAFT is not yes")
    assert library.missing() is None


def test_licences_name_each_module_of_the_raft_library() -> None:
    modules = re.findall(r"(\S+) v\d", (ROOT / ENGINE / "go.mod").read_text())
    assert modules
    assert {*modules} <= {*(ROOT / ENGINE / "LICENSES.txt").read_text().splitlines()}


@pytest.mark.slow
def test_wheel_has_no_files_of_an_earlier_build(tmp_path: Path) -> None:
    tree = _tiny(tmp_path)
    leftovers = {"pubsub/gone.py", "pubsub/router/native/gone.cpython-311-x86_64-linux-gnu.so"}
    for name in leftovers:
        path = tree / "build" / "lib" / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.touch()
    with zipfile.ZipFile(_build("wheel", tree, "no")) as archive:
        assert not leftovers & set(archive.namelist())


def test_other_values_of_pubsub_extensions_are_refused(tmp_path: Path) -> None:
    with pytest.raises(AssertionError, match="may be yes, no or maybe"):
        _build("sdist", copy_tree(tmp_path / "tree"), "please")


def _compiled_here() -> list[str]:
    """The compiled modules that belong to this interpreter."""
    package, suffix = Path(inspect.getfile(pubsub)).parent, EXTENSION_SUFFIXES[0]
    return sorted(
        ".".join(path.relative_to(package.parent).parts).removesuffix(suffix)
        for path in package.rglob(f"*{suffix}")
    )


def test_compiled_modules_are_those_of_the_tox_environment() -> None:
    """``tox`` sets PUBSUB_EXPECT."""
    expected = os.environ.get("PUBSUB_EXPECT")
    if expected == "native":
        units = (path.relative_to(ROOT) for path in (ROOT / "pubsub").rglob("*.pyx"))
        assert _compiled_here() == sorted(".".join(unit.with_suffix("").parts) for unit in units)
    elif expected == "python":
        assert _compiled_here() == []


@pytest.mark.parametrize("customized", [True, False])
def test_children_under_tox_prefer_the_installed_package(customized, tmp_path) -> None:
    (tmp_path / "pubsub").mkdir()
    (tmp_path / "pubsub/__init__.py").touch()
    path = [str(tmp_path), *[str(ROOT / "tests/tox_site")] * customized]
    found = subprocess.check_output(
        [sys.executable, "-c", "import pubsub; print(pubsub.__path__[0], end='')"],
        cwd=ROOT,
        env={**os.environ, "PYTHONPATH": os.pathsep.join(path), "PYTHONSAFEPATH": ""},
        text=True,
    )
    assert Path(found).parent == (tmp_path if customized else ROOT)


def test_compiled_classes_are_typed() -> None:
    """An instance with a __dict__ comes from a class compiled without its declarations."""
    for name in _compiled_here():
        module = importlib.import_module(name)
        for found in vars(module).values():
            if inspect.isclass(found) and found.__module__ == module.__name__:
                assert not hasattr(found, "__dict__") or "__dict__" not in vars(found), found


def test_installed_distribution_has_this_version_and_its_entry_points() -> None:
    installed = distribution("txpubsub")
    assert installed.version == VERSION
    points = {(point.group, point.name): point for point in installed.entry_points}
    for script in ("pubsub-server", "pubsub-passwd"):
        assert callable(points["console_scripts", script].load())
    assert points["pytest11", "pubsub"].load().__name__ == "pytest_txpubsub"


#: distributions by import name, if these differ
_DISTRIBUTIONS = {
    "OpenSSL": "pyopenssl",
    "service_identity": "service-identity",
    "nacl": "pynacl",
    "nats": "nats-py",
    "prometheus_client": "prometheus-client",
}
#: optional packages, whose absence the server reports
_EXTRAS = {"argon2", "botocore", "jwt", "opentelemetry", "psycopg"}
#: required only by pubsub.testing, whose users already have them
_FROM_THE_USER = {"pytest", "pytest_twisted"}
_WITHOUT = {"pubsub", "pytest_txpubsub"} | _EXTRAS | _FROM_THE_USER


def test_every_imported_package_is_required() -> None:
    """A dependency of a dependency may disappear with its next release."""
    required = {
        re.split(r"[^\w.-]", text)[0].lower()
        for text in distribution("txpubsub").requires or ()
        if "extra ==" not in text
    }
    missing = set()
    for path in (ROOT / "pubsub").rglob("*.py"):
        for node in ast.walk(ast.parse(path.read_text(encoding="utf-8"))):
            names = [alias.name for alias in node.names] if isinstance(node, ast.Import) else []
            if isinstance(node, ast.ImportFrom) and node.module:
                names.append(node.module)
            for top in {name.partition(".")[0] for name in names} - _WITHOUT:
                wanted = _DISTRIBUTIONS.get(top, "zope.interface" if top == "zope" else top)
                # Names with an underscore belong to this or another version of Python.
                ours = top in sys.stdlib_module_names or top.startswith("_")
                if not ours and wanted.lower() not in required:
                    missing.add(f"{path.name} imports {top}")
    assert not missing


def test_twistd_finds_the_server_in_any_directory(tmp_path: Path) -> None:
    result = subprocess.run(
        [sys.executable, "-m", "twisted", "--help"], cwd=tmp_path, capture_output=True, text=True
    )
    assert re.search(r"^\s+pubsub\s+A NATS server", result.stdout, re.MULTILINE)


def test_ci_runs_the_test_command_of_the_readme() -> None:
    for name in ("README.md", ".ci/run"):
        assert re.search(r"^ *make test\b", (ROOT / name).read_text(), re.M), name


@pytest.mark.parametrize("name", ["tox.ini", ".pre-commit-config.yaml"])
def test_tools_have_the_upper_bounds_of_the_package(name: str) -> None:
    ours, theirs = (
        set(re.findall(r"(\w+)(?:\[\w+\])?>=[\d.]+,<([\d.]+)", (ROOT / each).read_text()))
        for each in ("setup.py", name)
    )
    assert {package for package, _ in ours} == {"twisted", "pyOpenSSL", "PyJWT"}
    assert theirs == ours


def _lower_bounds(name: str) -> set[tuple[str, str]]:
    """Return package and version of all requirements with ``>=`` in a file."""
    found = re.findall(r"([A-Za-z][\w.-]*)(?:\[\w,]+\])?>=([\w.]+)", (ROOT / name).read_text())
    return {(package.lower(), version) for package, version in found}


@pytest.mark.parametrize(
    "name",
    [
        "tox.ini",
        ".pre-commit-config.yaml",
        "pyproject.toml",
        "examples/oidc_authenticator/pyproject.toml",
        "examples/schema_hook/pyproject.toml",
    ],
)
def test_tools_require_no_older_versions_than_the_package(name: str) -> None:
    """The bounds in setup.py exclude versions with known vulnerabilities."""
    ours = dict(_lower_bounds("setup.py"))
    others = {(package, version) for package, version in _lower_bounds(name) if package in ours}
    assert others
    assert others - set(ours.items()) == set()


def _options(system: str, **env: str) -> dict[str, list[str]]:
    """The modules that setup.py compiles on a system, with the options for the compiler."""
    program = (
        "import runpy, setuptools, sys\n"
        "setuptools.setup = lambda ext_modules, **_: "
        "print({each.name: each.extra_compile_args for each in ext_modules})\n"
        "import concurrent.futures.process\n"
        "import setuptools.command.build_ext, setuptools.command.build_py\n"
        "sys.platform = sys.argv[1]; runpy.run_path('setup.py')"
    )
    environment = {**os.environ, "PUBSUB_EXTENSIONS": "yes", "CFLAGS": "", **env}
    command = [sys.executable, "-c", program, system]
    return ast.literal_eval(subprocess.check_output(command, cwd=ROOT, env=environment, text=True))


def test_modules_are_optimized_unless_cflags_has_a_level() -> None:
    """CFLAGS replaces the options of Python: alone, -g would give no optimization at all."""
    options = _options("linux", CFLAGS="-g")
    assert "-O3" in options["pubsub.router.native.parser"]
    assert "-Og" in options["pubsub.router.native.descriptions"]
    assert "-g0" not in options["pubsub.router.native.parser"]
    chosen = _options("linux", CFLAGS="-O2")
    assert not [flag for flags in chosen.values() for flag in flags if flag.startswith("-O")]


def test_each_module_with_a_level_of_optimization_exists() -> None:
    """A module that is renamed would silently get the lowest level."""
    text = re.search(r"^LEVELS = (.*?^})", (ROOT / "setup.py").read_text(), re.M | re.S)[1]
    assert {
        f"pubsub/{folder}/native/{name}.pyx"
        for folders in ast.literal_eval(text).values()
        for folder, names in folders.items()
        for name in names.split()
    } <= _sources(".pyx")


def test_modules_for_linux_are_left_out_on_other_systems() -> None:
    linux, darwin = _options("linux").keys(), _options("darwin").keys()
    assert linux - darwin == {"pubsub.router.native.accepting", "pubsub.router.native.poller"}


def test_server_starts_with_the_files_that_pypubsub_overwrites(tmp_path: Path) -> None:
    tree = copy_tree(tmp_path / "tree")
    (tree / "pubsub/__init__.py").write_text("from ._version import version as __version__\n")
    (tree / "pubsub/_version.py").write_text("version = '4.0.7'\n")
    command = [sys.executable, "-m", "pubsub", "--version"]
    assert f"v{VERSION}" in subprocess.check_output(
        command, cwd=tree, stderr=subprocess.STDOUT, text=True
    )
