"""Runs the tests of the compiled modules and the Raft library on emulated arm64.

    python -m tests.arm64 [pytest's options and files]

It needs Debian with qemu-user-static, micromamba, Go, and the C files of ``make install``, but
neither root nor binfmt_misc. Debian's C library and conda-forge's Python for arm64, a cross
compiler and the package go into build/arm64.

Emulation finds code that assumes x86, such as intrinsics or a signed ``char``. It keeps the host's
memory ordering, so it does not find a missing barrier.
"""

from __future__ import annotations

import os
import shlex
import shutil
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from tests.support.conda import VERSION, python_command
from tests.support.processors import usable_processors

ROOT = Path(__file__).parents[1]
BUILD = ROOT / "build" / "arm64"
SYSROOT = BUILD / "sysroot"
PYTHON = BUILD / "python"
VENV = BUILD / "venv"
MODULES = BUILD / "modules"
ZIG = BUILD / "compiler" / "ziglang" / "zig"
TARGET = "aarch64-linux-gnu"
QEMU = "qemu-aarch64-static"
ENGINE = "pubsub/consensus/engine"

TESTS = (
    # Without these two, a module that is missing would only cause skips.
    "tests/test_packaging.py::test_compiled_modules_are_those_of_the_tox_environment",
    "tests/test_packaging.py::test_raft_library_is_there_if_it_is_required",
    "tests/consensus/test_groups.py",
    "tests/consensus/test_library.py",
    "tests/jetstream/native",
    "tests/mqtt/test_runs.py",
    "tests/mqtt/test_structures.py",
    "tests/router",
    "tests/transport/test_epoll.py",
    "tests/wire/test_crc32.py",
    "tests/wire/test_frame_reader.py",
    "tests/wire/test_highwayhash.py",
    "tests/wire/test_s2.py",
    "tests/wire/test_sectors.py",
)


def _run(*command: str | Path, **variables: str) -> None:
    subprocess.run(command, cwd=ROOT, env=os.environ | variables, check=True)


def _pip_install(target: Path, *arguments: str) -> None:
    shutil.rmtree(target, ignore_errors=True)
    options = ["--quiet", "--constraint=tests/constraints.txt", "--target", target]
    _run(sys.executable, "-m", "pip", "install", *options, *arguments, PUBSUB_EXTENSIONS="no")


def unpack_python() -> None:
    """Unpack Python, and Debian's packages apart from the state of the host's apt."""
    if not SYSROOT.exists():
        state = BUILD / "apt"
        for name in ("lists", "archives"):
            (state / name / "partial").mkdir(parents=True, exist_ok=True)
        (state / "status").touch()
        apt = ["apt-get", "-qq", "-oAPT::Architecture=arm64", "-oAPT::Architectures=arm64"]
        apt += [f"-oDir::{name}={state}" for name in ("State", "Cache")]
        apt.append(f"-oDir::State::status={state}/status")
        _run(*apt, "update")
        packages = ["libc6-dev", "libstdc++6"]
        _run(*apt, "install", "--download-only", "--no-install-recommends", *packages)
        for package in state.glob("archives/*.deb"):
            _run("dpkg", "--extract", package, state / "unpacked")
        (state / "unpacked").rename(SYSROOT)
    if not (PYTHON / f"bin/python{VERSION}").exists():
        shutil.rmtree(PYTHON, ignore_errors=True)
        _run(*python_command(PYTHON, "--platform=linux-aarch64", "--no-pyc"))


def compile_module(source: Path) -> Path:
    """Cross-compile the C that Cython has made of a .pyx file, unless the module is current."""
    name = source.relative_to(ROOT)
    translated = ROOT / "build" / "cython" / name.with_suffix(".c")
    if not translated.exists() or translated.stat().st_mtime < source.stat().st_mtime:
        raise SystemExit(f"{name} is not translated: run python setup.py build_ext -i --force")
    module = MODULES / name.with_suffix(f".cpython-{VERSION.replace('.', '')}-{TARGET}.so")
    headers = sorted(ROOT.glob("pubsub/*/native/*.h"))
    changed = max(each.stat().st_mtime for each in (translated, *headers))
    if not module.exists() or module.stat().st_mtime < changed:
        module.parent.mkdir(parents=True, exist_ok=True)
        folders = [PYTHON / f"include/python{VERSION}", *(each.parent for each in headers)]
        options = [f"--target={TARGET}", f"--sysroot={SYSROOT}", "-fPIC", "-fwrapv", "-DNDEBUG"]
        options += [f"-isystem{ZIG.parent}/lib/include", *(f"-I{each}" for each in folders)]
        compiled = module.with_suffix(".o")
        _run(ZIG, "clang", *options, "-c", translated, "-o", compiled)
        libc = next(SYSROOT.rglob("libc.so.6"))
        _run(ZIG, "ld.lld", "-shared", compiled, libc, "-o", module)
    return module


def install() -> None:
    """Install the package, all that is compiled, and the libraries for arm64."""
    site = VENV / f"lib/python{VERSION}/site-packages"
    wheels = [f"--platform=manylinux{each}_aarch64" for each in ("_2_34", "_2_28", "2014")]
    wheels += [f"--python-version={VERSION}", "--only-binary=:all:", f"--find-links={BUILD}"]
    # For another platform, pip takes only wheels. This library is pure Python, but publishes none.
    _run(sys.executable, "-m", "pip", "wheel", "--quiet", "--no-deps", "-w", BUILD, "nkeys")
    _pip_install(site, *wheels, ".", "pytest-twisted", "pytest-xdist", "hypothesis")
    if not ZIG.exists():
        _pip_install(ZIG.parents[1], "ziglang")
    with ThreadPoolExecutor(usable_processors()) as pool:
        for module in pool.map(compile_module, ROOT.glob("pubsub/**/*.pyx")):
            shutil.copy(module, site / module.relative_to(MODULES))
    options = ["-buildmode=c-shared", "-buildvcs=false", "-trimpath"]
    cross = {"CGO_ENABLED": "1", "GOARCH": "arm64", "CC": f"'{ZIG}' cc -target {TARGET}"}
    _run("go", "-C", ENGINE, "build", *options, "-o", site / ENGINE / "libraft.so", **cross)
    (site / ENGINE / "build-failure.txt").unlink(missing_ok=True)


def write_launcher() -> Path:
    """Return a script that is its own ``sys.executable``, so that children are emulated, too."""
    python = VENV / "bin" / "python"
    python.parent.mkdir(exist_ok=True)
    (VENV / "pyvenv.cfg").write_text(f"home = {PYTHON}/bin\n")
    command = [shutil.which(QEMU), "-L", SYSROOT, "-0", python, PYTHON / "bin/python3"]
    python.write_text(f'#!/bin/sh\nexec {shlex.join(map(str, command))} "$@"\n')
    python.chmod(0o755)
    return python


def run_tests(arguments: list[str]) -> int:
    if not any(Path(argument.partition("::")[0]).exists() for argument in arguments):
        # The Python router is the same on each processor.
        arguments = ["-k", "not [python", "--ignore=tests/router/python", *arguments, *TESTS]
    environment = {
        "PUBSUB_TEST_LIMIT": "1200",
        **os.environ,
        "PUBSUB_EXPECT": "native",
        "PUBSUB_RAFT": "yes",
        "PYTHONDONTWRITEBYTECODE": "",
        "PYTHONPATH": str(ROOT / "tests" / "tox_site"),
    }
    # `python -m pytest` would import the checkout.
    command = [write_launcher(), next(VENV.glob("lib/*/site-packages/bin/pytest")), *arguments]
    return subprocess.call(command, cwd=ROOT, env=environment)


def main(arguments: list[str]) -> int:
    if missing := [
        each for each in ("apt-get", QEMU, "go", "micromamba") if not shutil.which(each)
    ]:
        raise SystemExit(f"missing: {', '.join(missing)}; use Debian with qemu-user-static")
    unpack_python()
    install()
    return run_tests(arguments)


if __name__ == "__main__":
    raise SystemExit(main(sys.argv[1:]))
