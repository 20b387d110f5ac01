"""Installs the package into a Python for Windows, and runs that under Wine.

It needs root, debootstrap and micromamba. All downloads stay in ``$PUBSUB_WINE_DIR``, by default
``~/.cache/pubsub-wine``; delete that directory to get newer ones. Wine runs in a root directory of
its own, since that of Debian 12 cannot load ``cryptography``, and without a network.
"""

from __future__ import annotations

import fcntl
import hashlib
import os
import shutil
import subprocess
import sys
from pathlib import Path

from tests.support.conda import VERSION, python_command

ROOT = Path(__file__).parents[2]
CACHE = Path(os.environ.get("PUBSUB_WINE_DIR") or Path.home() / ".cache/pubsub-wine").absolute()
DEBIAN = CACHE / "debian"
#: What the tests need besides the package. The workflow has the same.
REQUIREMENTS = "tests/windows/requirements.txt"
#: pip evaluates markers for the host, so it would leave out the first two. The others build.
ALSO = ("colorama", "tzdata", "setuptools", "Cython")
#: The files that go into the package.
PACKAGED = ("pubsub/", "twisted/", "setup.py", "pyproject.toml", "pytest_txpubsub.py")

#: The mounts and the processes end with their namespaces.
_ENTER = """
ip link set lo up && mount -t proc proc "$0/proc" && mount --rbind /dev "$0/dev" &&
exec chroot "$0" "$@"
"""
#: Wine writes its registry when its server ends, which is before the namespace does.
_WINE = 'cd /source && wine "$@"; code=$?; wineserver -k; exit $code'
_VARIABLES = {
    "PATH": "/usr/bin",
    "HOME": "/root",
    "XDG_RUNTIME_DIR": "/tmp",
    "LANG": "C.UTF-8",
    "WINEDEBUG": "-all",
    # Otherwise the first start offers to download Mono and Gecko.
    "WINEDLLOVERRIDES": "mscoree,mshtml=",
    "WINEPATH": r"Z:\python;Z:\python\Library\bin;Z:\python\Scripts",
    "PYTHONUNBUFFERED": "1",
    "PIP_NO_INDEX": "1",
    "PIP_FIND_LINKS": r"Z:\wheels",
    "PIP_DISABLE_PIP_VERSION_CHECK": "1",
}


def python(*arguments: str) -> int:
    """Run Windows' Python in the copy of the checkout, and return its exit code."""
    passed = ("CI", "HYPOTHESIS_PROFILE", "PUBSUB_TEST_LIMIT", "PUBSUB_THOROUGH")
    variables = _VARIABLES | {name: os.environ[name] for name in passed if name in os.environ}
    command = ["unshare", "--mount", "--net", "--pid", "--fork", "--kill-child"]
    command += ["sh", "-c", _ENTER, str(DEBIAN), "env", "-i", *map("=".join, variables.items())]
    command += ["sh", "-c", _WINE, "sh", "/python/python.exe", *arguments]
    # Wine has no handles for some kinds of output, such as sockets, but it has for a pipe.
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "stderr": subprocess.STDOUT}
    with subprocess.Popen(command, **pipes) as process:
        process.stdin.close()
        while data := process.stdout.read1():
            sys.stdout.buffer.write(data.replace(b"\r", b""))
            sys.stdout.buffer.flush()
    return process.returncode


def _run(*command: str | Path) -> None:
    if subprocess.call(command, cwd=ROOT):
        raise SystemExit(f"{command[0]} has failed")


def _pip_install(*arguments: str) -> None:
    if python("-m", "pip", "install", "--quiet", "--no-compile", *arguments):
        raise SystemExit("pip has failed under Wine")


def _unpack_debian() -> None:
    # This leaves nothing of an attempt that was interrupted.
    shutil.rmtree(DEBIAN, ignore_errors=True)
    for stamp in CACHE.glob("*.done"):
        stamp.unlink()
    _run("debootstrap", "--variant=minbase", "--include=wine,wine64", "trixie", DEBIAN)
    (DEBIAN / "etc/hosts").write_text("127.0.0.1 localhost\n")


def _unpack_python() -> None:
    shutil.rmtree(DEBIAN / "python", ignore_errors=True)
    _run(*python_command(DEBIAN / "python", "--platform=win-64"))
    # micromamba puts pip where Linux would have it, and Wine cannot tell "lib" from "Lib".
    shutil.rmtree(DEBIAN / "python/lib", ignore_errors=True)
    if python("-m", "ensurepip", "--default-pip"):
        raise SystemExit("Python does not start under Wine")


def _install_libraries() -> None:
    pip, wheels = [sys.executable, "-m", "pip", "--quiet"], DEBIAN / "wheels"
    # For another platform, pip takes only wheels. This library is pure Python, but publishes none.
    _run(*pip, "wheel", "--no-deps", "--wheel-dir", wheels, "nkeys")
    options = ["--platform=win_amd64", f"--python-version={VERSION}", "--only-binary=:all:"]
    options += [f"--find-links={wheels}", f"--dest={wheels}", "-c", "tests/constraints.txt"]
    _run(*pip, "download", *options, "-r", REQUIREMENTS, *ALSO, *_dependencies())
    _pip_install("-c", "tests/constraints.txt", "-r", REQUIREMENTS, *_dependencies())


def _dependencies() -> list[str]:
    from importlib.metadata import requires

    return [each for each in requires("txpubsub") if "extra ==" not in each]


def _install_package() -> None:
    """Build it from the source, as ``pip install git+…`` does. There is no compiler."""
    _pip_install("--force-reinstall", "--no-deps", ".")


def _copy_checkout() -> list[str]:
    """Copy the files that Git does not ignore: bytecode of Wine has other paths than ours."""
    listing = ["git", "ls-files", "-z", "--cached", "--others", "--exclude-standard"]
    listed = os.fsdecode(subprocess.check_output(listing, cwd=ROOT)).split("\0")
    names, copy = {name for name in listed if (ROOT / name).is_file()}, DEBIAN / "source"
    for path in copy.rglob("*"):
        is_known = path.suffix == ".pyc" or path.relative_to(copy).as_posix() in names
        if path.is_file() and not is_known:
            path.unlink()
    for name in names:
        (copy / name).parent.mkdir(parents=True, exist_ok=True)
        shutil.copy2(ROOT / name, copy / name)
    return sorted(names)


def _step(name: str, action, *inputs: str) -> None:
    """Do something unless it was done with the same inputs."""
    stamp, digest = CACHE / f"{name}.done", hashlib.sha256(repr(inputs).encode()).hexdigest()
    if stamp.exists() and stamp.read_text() == digest:
        return
    sys.stderr.write(f"wine: installing {name} in {CACHE}\n")
    stamp.unlink(missing_ok=True)
    action()
    stamp.write_text(digest)


def _contents(*names: str) -> list[str]:
    return [name + hashlib.sha256((ROOT / name).read_bytes()).hexdigest() for name in names]


def run_under_wine(arguments: list[str]) -> int:
    """Install what is missing or outdated, and run the tests."""
    programs = ("debootstrap", "micromamba", "unshare", "ip", "git")
    missing = [each for each in programs if not shutil.which(each)] + ["root"] * bool(os.geteuid())
    if missing:
        raise SystemExit(f"missing: {', '.join(missing)}")
    CACHE.mkdir(parents=True, exist_ok=True)
    with (CACHE / "lock").open("w") as lock:
        try:
            fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            raise SystemExit(f"another run uses {CACHE}; wait, or set PUBSUB_WINE_DIR") from None
        _step("debian", _unpack_debian, "trixie")
        packaged = [name for name in _copy_checkout() if name.startswith(PACKAGED)]
        _step("python", _unpack_python, VERSION)
        pins = _contents(REQUIREMENTS, "tests/constraints.txt")
        _step("libraries", _install_libraries, VERSION, *pins, *_dependencies())
        _step("pubsub", _install_package, VERSION, *_contents(*packaged))
        for leftovers in DEBIAN.glob("root/.wine/drive_c/users/root/**/Temp/*"):
            shutil.rmtree(leftovers, ignore_errors=True)
        return python("-m", "tests.windows", *arguments)
