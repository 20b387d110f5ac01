"""The compiled router under AddressSanitizer and UndefinedBehaviorSanitizer.

    python -m tests.sanitize [pytest's options and files]

builds the compiled modules again with additional checks, in build/sanitize, and runs tests with
them: by default those of the router, and random conversations on all kinds of links, with plugins
that misbehave. ``tox -e sanitize`` calls it. The checks report memory that is used beyond its end
or after it was freed, null pointers, and arithmetic that overflows. The first report ends its
process; all reports are shown at the end. GCC is required.

:mod:`tests.sanitize.test_reports` proves with each run that faults are reported.
"""

from __future__ import annotations

import os
import shlex
import shutil
import subprocess
import sys
from pathlib import Path

ROOT = Path(__file__).parents[2]
BUILD = ROOT / "build" / "sanitize"
REPORTS = BUILD / "reports"
FAULTS = Path(__file__).with_name("faults.pyx")

#: Python itself is built with -fwrapv, which makes overflows well-defined; here, they are reported.
CHECKS = "-fsanitize=address,undefined -fno-sanitize-recover=undefined"
FLAGS = f"-O1 -g -fno-omit-frame-pointer -fno-wrapv {CHECKS}"

#: Without ``detect_leaks``: CPython does not free everything at its exit. The tests of memory in
#: tests/router/native detect leaks in the router.
ADDRESS = f"detect_leaks=0:handle_segv=2:detect_stack_use_after_return=1:log_path={REPORTS}/address"
UNDEFINED = f"print_stacktrace=1:halt_on_error=1:log_path={REPORTS}/undefined"

TESTS = (
    "tests/router",
    "tests/launch/embedding/test_tls.py",
    "tests/jetstream",
    "tests/mqtt/test_runs.py",
    "tests/mqtt/test_structures.py",
    "tests/sanitize",
    "tests/transport/test_epoll.py",
    "tests/transport/test_reactor.py",
    "tests/transport/test_routed_tls.py",
    "tests/transport/test_tls_records.py",
    "tests/wire/mqtt",
    "tests/wire/test_crc32.py",
    "tests/wire/test_frame_reader.py",
    "tests/wire/test_highwayhash.py",
    "tests/wire/test_s2.py",
)
#: These are slow, so they run only if named, or in the soak: with ``--seed N --minutes M``.
CLUSTER_TESTS = tuple(
    f"tests/jetstream/{name}" for name in ("clustered", "operations", "replicas", "shards", "ways")
)
#: It bounds the memory of servers, of which AddressSanitizer takes several times as much.
MEMORY_TEST = "tests/jetstream/processes/test_small_memory.py"


def build() -> Path:
    """Build the package and the control module; return the folder for importing them."""
    environment = {
        **os.environ,
        "CC": os.environ.get("CC", "gcc"),
        "CFLAGS": FLAGS,
        "LDFLAGS": CHECKS,
        "PUBSUB_EXTENSIONS": "yes",
        "PUBSUB_RAFT": "maybe",
    }
    setup = [sys.executable, "setup.py", "-q", "build", "--build-base", str(BUILD)]
    subprocess.run(setup, cwd=ROOT, env=environment, check=True)
    control = BUILD / "control"
    control.mkdir(exist_ok=True)
    shutil.copy(FAULTS, control)
    cythonize = [sys.executable, "-m", "Cython.Build.Cythonize", "-i", "-3", "-q", FAULTS.name]
    subprocess.run(cythonize, cwd=control, env=environment, check=True)
    return next(BUILD.glob("lib*"))


def runtime() -> str:
    """Return the library that must be loaded before Python, since it replaces malloc."""
    compiler = shlex.split(os.environ.get("CC", "gcc"))
    command = [*compiler, "-print-file-name=libasan.so"]
    path = subprocess.run(command, capture_output=True, text=True, check=True).stdout.strip()
    if not os.path.isabs(path):
        raise SystemExit(f"{compiler[-1]} has no AddressSanitizer: {path} is nowhere")
    return path


def main(arguments: list[str]) -> int:
    """Build, run pytest, and show the reports."""
    package = build()
    shutil.rmtree(REPORTS, ignore_errors=True)
    REPORTS.mkdir()
    environment = {
        # the sanitizers make tests several times as slow, which must not be taken for a hang
        "PUBSUB_TEST_LIMIT": "2400",
        **os.environ,
        "ASAN_OPTIONS": ADDRESS,
        "LD_PRELOAD": runtime(),
        "PUBSUB_EXPECT": "native",
        "PUBSUB_SANITIZED": str(BUILD / "control"),
        "PYTHONMALLOC": "malloc",  # else most objects share blocks that are never freed
        "PYTHONPATH": str(package),
        "UBSAN_OPTIONS": UNDEFINED,
    }
    # `python -m pytest` would import the checkout, and pytest's faulthandler would hide reports.
    pytest = [str(Path(sys.executable).with_name("pytest")), "-p", "no:faulthandler", "--slow"]
    # Beside AddressSanitizer, GCC reports undefined behaviour on descriptor 2, not in log_path.
    pytest.append("--capture=sys")
    if "--minutes" in arguments:
        # As a script, it does not import the checkout either.
        pytest[:1] = [sys.executable, "tests/soak/sample.py"]
        arguments = [*arguments, *CLUSTER_TESTS]
    elif not any(Path(argument.partition("::")[0]).exists() for argument in arguments):
        ignored = (f"--ignore={each}" for each in (*CLUSTER_TESTS, MEMORY_TEST))
        arguments = [*arguments, *TESTS, *ignored]
    status = subprocess.run([*pytest, *arguments], cwd=ROOT, env=environment).returncode
    reports = sorted(REPORTS.iterdir())
    for report in reports:
        sys.stderr.write(f"\n{report.name}\n{report.read_text(errors='replace')}\n")
    return status or bool(reports)


if __name__ == "__main__":
    raise SystemExit(main(sys.argv[1:]))
