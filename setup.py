"""Builds txpubsub; metadata that is plain data for tools is in pyproject.toml.

The compiled router is optional. ``PUBSUB_EXTENSIONS`` decides:

* ``maybe`` (the default): compiled if that works here, otherwise a pure-Python install, which says
  so at the end of the build and in the log of each start;
* ``yes``: a failing compiler fails the build (release wheels, CI);
* ``no``: never compiled; the wheel is ``py3-none-any``. On Windows, ``maybe`` means this.

The Raft library, which JetStream needs in a cluster, is built with the ``go`` on PATH under the
same rules. Unless nothing is compiled, ``PUBSUB_RAFT`` can set another of these values for it.
A Go that is too old only downloads the toolchain that ``go.mod`` names.
"""

from __future__ import annotations

import compileall
import contextlib
import functools
import gc
import json
import multiprocessing
import os
import platform
import re
import runpy
import shutil
import subprocess
import sys
import tempfile
import threading
from collections.abc import Iterator
from concurrent.futures import ProcessPoolExecutor
from pathlib import Path

from setuptools import Extension, find_packages, setup
from setuptools.command.build_ext import build_ext
from setuptools.command.build_py import build_py
from setuptools.modified import newer_group

HERE = Path(__file__).parent
VERSION: str = runpy.run_path(str(HERE / "pubsub" / "_release.py"))["VERSION"]


def choice(variable: str, default: str) -> str:
    value = os.environ.get(variable, default)
    if value not in ("yes", "no", "maybe"):
        raise SystemExit(f"{variable} is {value!r}: it may be yes, no or maybe")
    return value


WANTED = choice("PUBSUB_EXTENSIONS", "maybe")
if sys.platform == "win32":
    if "yes" in (WANTED, os.environ.get("PUBSUB_RAFT")):
        raise SystemExit("pubsub: nothing can be compiled on Windows; use WSL for that")
    WANTED = "no"
RAFT_WANTED = "no" if WANTED == "no" else choice("PUBSUB_RAFT", WANTED)

ENGINE = "pubsub/consensus/engine"
#: It has this name on each system, and is loaded with ctypes.
RAFT_LIBRARY = f"{ENGINE}/libraft.so"
#: In its place, if it could not be built: the reason, for the error of a server that needs it.
RAFT_FAILURE = f"{ENGINE}/build-failure.txt"
RAFT_UNWANTED = "PUBSUB_EXTENSIONS=no" if WANTED == "no" else "PUBSUB_RAFT=no"
#: Without a C compiler and CGO_ENABLED, Go would leave out the binding and not name the cause.
GO_VARIABLES = {"CGO_ENABLED": "1", "GO111MODULE": "on", "GOWORK": "off"}
#: The installer and the source are known only after the installation.
REBUILD = "`pubsub-server --version` prints the command that rebuilds."

NATIVE = "pubsub/router/native"
#: The folders with compiled modules; later ones use the declarations of earlier ones.
COMPILED = (NATIVE, "pubsub/jetstream/native", "pubsub/wire/native", "pubsub/mqtt/native")
#: Beside the compiled modules, if they could not be built: the reason, for the log of the server.
FAILURE = f"{NATIVE}/build-failure.txt"
#: They use epoll and accept4. No other compiled module depends on them.
LINUX_ONLY = (f"{NATIVE}/accepting.pyx", f"{NATIVE}/poller.pyx")
#: The level of optimization, with the modules of each folder that get it. All others get -Og, which
#: takes the compiler less than half as long as -O3.
LEVELS = {
    # loops over bytes or subscribers; with -O2, core delivery takes 6 % more instructions
    "-O3": {
        "router": "delivery gateway_delivery headers matching parser server_delivery server_lines",
        "jetstream": "progress records selection",
        "wire": "crc32 frame_reader highwayhash s2_blocks",
    },
    # other C for each message or subscription
    "-O2": {
        "router": """
            batches deferred_free index interest literal_index mqtt_codec output restrictions
            subscribing trie turns verbs
        """,
        "jetstream": """
            answers chains headers id_table index_tail intake log_tail subject_tree subjects
        """,
    },
    # in the path of messages, but with a small share of its time, or mostly calling Python
    "-O1": {
        "router": """
            backlog engine gateway_matching group_names grouping large_dicts long_delivery
            long_matching mqtt_delivery mqtt_parser mqtt_tickets pending_requests permissions
            poller prefixes server_publish services sockets tls_records unsubscribe_all
        """,
        "jetstream": """
            acks atomic_batches columns copying delivery fast_batches keys pages reader removal
            replay republishing runs sequence_sets stored
        """,
        "mqtt": "runs structures",
    },
}
#: Each leaves out C that no caller needs: function objects with attributes, pickling, the source
#: as comments.
DIRECTIVES = {"binding": False, "auto_pickle": False, "emit_code_comments": False}
#: the folder for the C that Cython generates
TRANSLATED = "build/cython"
#: Each process takes most of a second to load Cython, which more of them would not make up for.
MOST_TRANSLATORS = 8


def level_of(source: Path) -> str:
    for level, folders in LEVELS.items():
        if source.stem in folders.get(source.parts[1], "").split():
            return level
    return "-Og"


def compiler_options(source: Path) -> list[str]:
    """Options that follow those with which Python was built, or CFLAGS in their place."""
    if os.name != "posix":
        return []
    # Some tables contain numbers among pointers, or pointers in place of text. Without this option,
    # the optimizer may assume that there are none, and omit the access.
    options = ["-fno-strict-aliasing"]
    chosen = {flag[:2] for flag in os.environ.get("CFLAGS", "").split()}
    if "-O" not in chosen:
        options += [level_of(source), "-DNDEBUG"]
    if "-g" not in chosen:
        # Backtraces still name the functions. Line numbers alone would take a tenth of the time.
        options.append("-g0")
    return options


@functools.cache
def direct_dependencies(path: Path) -> set[Path]:
    """The files of this project that a file cimports or includes. A cimported one may be gone."""
    text = path.read_text(encoding="utf-8") if path.exists() else ""
    names = re.findall(r"""\b(?:extern\s+from|include)\s*["'<]+([\w./-]+)""", text)
    candidates = (Path(folder, name) for name in names for folder in (path.parent, *COMPILED))
    found = {Path(os.path.normpath(each)) for each in candidates if each.is_file()}
    for line in re.findall(r"(?m)^[^#\n]*\bcimport\b.*", text):
        if own := re.match(r"from (pubsub\.\w+\.native\.\w+) cimport ", line):
            found.add(Path(*own[1].split(".")).with_suffix(".pxd"))
        elif not re.match(r"cimport cython$|from (cpython|libc|posix)\b", line):
            # Any other form, such as a relative cimport, could name any of them.
            found.update(each for folder in COMPILED for each in Path(folder).glob("*.pxd"))
    return found


def dependencies(source: Path) -> list[str]:
    """The declarations and headers that a module uses, directly or through others."""
    found: set[Path] = set()
    new = {source, *source.parent.glob(f"{source.stem}.pxd")}
    while new:
        found |= new
        new = {each for path in new for each in direct_dependencies(path)} - found
    return sorted(map(str, found - {source}))


def is_outdated(path: Path, module: Extension) -> bool:
    """Whether the C or the binary of a module has to be built."""
    return newer_group([*module.sources, *module.depends], path, missing="newer")


def extensions() -> list[Extension]:
    """One extension module for each .pyx file; none if they are not wanted."""
    if WANTED == "no":
        return []
    os.chdir(HERE)
    return [
        Extension(
            ".".join(source.with_suffix("").parts),
            [source.as_posix()],
            include_dirs=[*COMPILED],
            depends=dependencies(source),
            extra_compile_args=compiler_options(source),
            optional=WANTED == "maybe",
        )
        for folder in COMPILED
        for source in sorted(Path(folder).glob("*.pyx"))
        if sys.platform == "linux" or source.as_posix() not in LINUX_ONLY
    ]


def compile_bytecode() -> None:
    """Compile the Python modules of a checkout, as pip does with those of a wheel.

    Python would do it at the first start, but not where PYTHONDONTWRITEBYTECODE is set, as in
    many containers: there, each start of the server would take 0.2 s longer.
    """
    for package in ("pubsub", "twisted"):
        compileall.compile_dir(HERE / package, quiet=1)


def source_of(module: Path) -> Path:
    """The .pyx file of a compiled module in the checkout."""
    return module.with_name(f"{module.name.partition('.')[0]}.pyx")


def remove_leftovers(built: Path) -> None:
    """Remove files of an earlier build whose source has been moved or deleted since.

    setuptools would pack them into the wheel.
    """
    for path in built.rglob("*"):
        source = HERE / path.relative_to(built)
        if path.suffix == ".so":
            source = source_of(source)
        if path.is_file() and not source.exists():
            path.unlink()


class BuildModules(build_py):
    """Leaves bytecode in a checkout that is installed with ``pip install -e``."""

    def run(self) -> None:
        remove_leftovers(Path(self.build_lib))
        super().run()
        if WANTED == "no":
            note = (HERE if self.editable_mode else Path(self.build_lib)) / RAFT_FAILURE
            note.parent.mkdir(parents=True, exist_ok=True)
            note.write_text(f"{RAFT_UNWANTED}\n", encoding="utf-8")
        if self.editable_mode:
            compile_bytecode()
            if WANTED == "no":
                # of an earlier attempt
                (HERE / FAILURE).unlink(missing_ok=True)


def tell(text: str, end: str = "\n") -> None:
    """Print a message that the user should read.

    pip shows the output of a build only if it fails or with ``-v``: hence the terminal.
    """
    print(text, file=sys.stderr)
    if not sys.stderr.isatty():
        with contextlib.suppress(OSError), open("/dev/tty", "w") as terminal:
            terminal.write(f"\n{text}{end}")


class Progress:
    """Tells how many modules have passed a step of the build, at each tenth of them."""

    def __init__(self, step: str, total: int) -> None:
        self._step = step
        self._total = total
        self._done = 0
        self._lock = threading.Lock()

    def advance(self) -> None:
        with self._lock:
            self._done += 1
            if self._done * 10 // self._total > (self._done - 1) * 10 // self._total:
                # pip continues the line with its own sign of progress
                tell(f"pubsub: {self._step} {self._done} of {self._total} modules", end=" ")


def explain(error: Exception) -> str:
    """Why a module was not compiled, without the command line of the compiler."""
    cause = error.__context__
    # setuptools 79 wraps it twice
    while cause is not None and not isinstance(cause, subprocess.CalledProcessError | OSError):
        cause = cause.__context__
    if isinstance(cause, subprocess.CalledProcessError):
        return f"{Path(cause.cmd[0]).name} failed with exit status {cause.returncode}"
    if isinstance(cause, FileNotFoundError):
        return f"there is no program {cause.filename}"
    return str(error)


@contextlib.contextmanager
def fewer_collections() -> Iterator[None]:
    """Collect garbage rarely: Cython keeps large trees, which each collection has to visit."""
    if sys.implementation.name != "cpython":
        yield
        return
    before = gc.get_threshold()
    gc.set_threshold(200_000, 10, 10)
    try:
        yield
    finally:
        gc.set_threshold(*before)


def reuse_translation(module: Extension) -> bool:
    """Make the C of an earlier build the source of a module, if it is current.

    It suits each Python. Cython would translate again in each new environment, since the
    declarations that it brings along have the time of their installation.
    """
    from Cython import __version__

    path = Path(TRANSLATED, module.sources[0]).with_suffix(".c")
    if is_outdated(path, module):
        return False
    if not path.read_bytes().startswith(f"/* Generated by Cython {__version__} */".encode()):
        return False
    module.sources = [str(path)]
    return True


def translate(modules: list[Extension], jobs: int) -> None:
    """Run Cython, and make its C the source of each module."""
    from Cython.Build import cythonize

    translate_one = functools.partial(
        cythonize,
        build_dir=TRANSLATED,
        compiler_directives=DIRECTIVES,
        c_line_in_traceback=False,
        quiet=True,
        # Cython's own check overlooks a deleted .pxd file.
        force=True,
    )
    modules = [module for module in modules if not reuse_translation(module)]
    progress = Progress("translated", len(modules))
    with fewer_collections(), contextlib.ExitStack() as stack:
        each = map
        # A process that is not forked would run this file again, and macOS cannot fork safely.
        if sys.platform == "linux" and min(jobs, len(modules)) > 1:
            fork = multiprocessing.get_context("fork")
            each = stack.enter_context(ProcessPoolExecutor(min(jobs, MOST_TRANSLATORS), fork)).map
        for module, (translated,) in zip(modules, each(translate_one, modules), strict=True):
            module.sources = translated.sources
            progress.advance()


class GoFailed(Exception):
    """The Raft library cannot be built; the text says why, in one line."""


def call_go(*command: str | Path, cwd: Path, **variables: str) -> str:
    """Run a command of Go, and return its standard output."""
    try:
        done = subprocess.run(
            command,
            cwd=cwd,
            # By default, a Go that is new enough would still download the toolchain of go.mod.
            env={"GOTOOLCHAIN": "local", **os.environ, **GO_VARIABLES, **variables},
            capture_output=True,
            text=True,
            errors="replace",
        )
    except OSError as error:
        raise GoFailed(f"{command[0]} cannot be run: {error.strerror}") from error
    print(done.stderr, end="", file=sys.stderr)
    if not done.returncode:
        return done.stdout
    lines = done.stderr.strip().splitlines() or [""]
    # General advice follows the line about a checksum.
    reason = next((line for line in lines if "checksum mismatch" in line), lines[-1])
    with contextlib.suppress(ValueError, KeyError):
        reason = json.loads(done.stdout)["Error"].partition("\n")[0]
    reason = " ".join(reason.split())
    raise GoFailed(f"go failed with exit status {done.returncode}: {reason}".removesuffix(": "))


def release_of(version: str) -> list[int]:
    """The numbers of a version such as ``go1.19.8``; none if it has another form."""
    found = re.search(r"\d+(\.\d+)+", version)
    return [int(number) for number in found[0].split(".")] if found else []


def fetch_toolchain(scratch: Path) -> Path | None:
    """Return the root of the pinned toolchain, or None if the Go on PATH is new enough.

    Go can switch toolchains by itself only from 1.21 on, and some distributions disable that. But
    each version downloads a module into its cache, and verifies it against a go.sum.
    """
    text = (HERE / ENGINE / "go.mod").read_text(encoding="utf-8")
    wanted = dict(re.findall(r"^(go|toolchain) (\S+)", text, re.MULTILINE))
    # An empty module: an old Go cannot parse our go.mod.
    (scratch / "go.mod").write_text("module scratch\n", encoding="ascii")
    shutil.copyfile(HERE / ENGINE / "toolchain.sum", scratch / "go.sum")
    answer = call_go("go", "env", "GOVERSION", "GOHOSTOS", "GOHOSTARCH", cwd=scratch)
    found, _, host = answer.partition("\n")
    if release_of(found) >= release_of(wanted["go"]):
        return None
    too_old = f"{found or 'go'} is older than Go {wanted['go']} (https://go.dev/dl/)"
    name = f"{wanted['toolchain']}.{'-'.join(host.split())}"
    if os.environ.get("GOTOOLCHAIN") in ("local", "path"):
        raise GoFailed(f"{too_old}, and the variable GOTOOLCHAIN forbids a download")
    tell(f"pubsub: {found} is too old; fetching {name} into Go's module cache", end=" ")
    module = f"golang.org/toolchain@v0.0.1-{name}"
    # Go asks the database only for a system that toolchain.sum lacks. No setting may skip that.
    database = {"GOSUMDB": "sum.golang.org", "GONOSUMDB": "none"}
    try:
        answer = call_go("go", "mod", "download", "-json", module, cwd=scratch, **database)
        root = Path(json.loads(answer)["Dir"])
        # Modules have no file modes. bin/go is last, since Go takes it as a sign for all others.
        for program in (*root.glob("pkg/tool/*/*"), root / "bin/gofmt", root / "bin/go"):
            if not os.access(program, os.X_OK):
                program.chmod(program.stat().st_mode | 0o111)
    except (GoFailed, OSError) as error:
        raise GoFailed(f"{too_old}, and cannot fetch it: {error}") from error
    return root


def run_go(library: Path) -> str:
    """Build the Raft library; return why that has failed, or ``""``."""
    if not shutil.which("go"):
        return "there is no program go"
    options = ["-buildmode=c-shared", "-buildvcs=false", "-trimpath", "-ldflags=-s -w"]
    with tempfile.TemporaryDirectory() as scratch:
        # Go writes a C header beside it
        built = Path(scratch, library.name)
        try:
            go, variables = "go", {}
            if root := fetch_toolchain(Path(scratch)):
                go, variables = root / "bin/go", {"GOROOT": str(root), "GOTOOLCHAIN": "local"}
            tell("pubsub: building the Raft library with Go; the first time takes a minute", " ")
            call_go(go, "build", *options, "-o", built, ".", cwd=HERE / ENGINE, **variables)
        except GoFailed as error:
            return str(error)
        shutil.move(built, library)
    return ""


def advice_for(tools: str) -> str:
    command = runpy.run_path(str(HERE / "pubsub/runtime/extensions.py"))["tools_command"]()
    return f"It needs {tools}: {command}".removesuffix(": ")


def build_raft(root: Path, *, force: bool) -> None:
    """Put the Raft library below a directory, or a note that says why it is missing."""
    library, note = root / RAFT_LIBRARY, root / RAFT_FAILURE
    sources = [*(HERE / ENGINE).glob("*.go"), *(HERE / ENGINE).glob("go.*")]
    note.unlink(missing_ok=True)
    if not force and not newer_group(sources, library):
        return
    # an outdated one may disagree with the Python code about their records
    library.unlink(missing_ok=True)
    library.parent.mkdir(parents=True, exist_ok=True)
    if RAFT_WANTED == "no":
        note.write_text(f"{RAFT_UNWANTED}\n", encoding="utf-8")
        return
    reason = run_go(library)
    if not reason:
        return
    advice = advice_for("Go 1.19 or newer and a C compiler")
    if RAFT_WANTED == "yes":
        raise SystemExit(
            f"pubsub: the Raft library could not be built: {reason}\n"
            f"  {advice}\n  To do without it, set PUBSUB_RAFT=no."
        )
    note.write_text(f"{reason}\n", encoding="utf-8")
    tell(
        "pubsub: the Raft library could not be built; the server works without it, but refuses "
        f"JetStream in a cluster.\n  Reason: {reason}\n  {advice}\n  {REBUILD}"
    )


class BuildExtensions(build_ext):
    """Runs Cython only when something is compiled, and keeps its C out of the tree.

    C beside its source would be packed into the wheel.
    """

    def initialize_options(self) -> None:
        super().initialize_options()
        #: why modules could not be compiled
        self.failures: list[str] = []

    def finalize_options(self) -> None:
        super().finalize_options()
        self.parallel = self.parallel or os.cpu_count() or 1

    def run(self) -> None:
        root = HERE if self.inplace else Path(self.build_lib)
        build_raft(root, force=bool(self.force))
        if self.inplace and not self.force:
            self.keep_current_modules()
        super().run()
        self.report()
        if self.inplace:
            compile_bytecode()

    def keep_current_modules(self) -> None:
        """Leave out the modules that are current in the checkout, and delete all others there.

        Cython and distutils would compile all again after pip has unpacked the declarations that
        Cython brings along.
        """
        self.extensions = self.remove_outdated()
        for folder in COMPILED:
            for path in Path(folder).glob("*.so"):
                if not source_of(path).exists():
                    path.unlink()

    def remove_outdated(self) -> list[Extension]:
        """Delete the modules that are older than their sources; return all that are missing then.

        None may outlive a build that fails, since it may disagree with others about a structure.
        """
        outdated = []
        for module in self.extensions:
            path = Path(self.get_ext_fullpath(module.name))
            if is_outdated(path, module):
                path.unlink(missing_ok=True)
                outdated.append(module)
        return outdated

    def build_extensions(self) -> None:
        # Here the paths are those in build/, from which setuptools copies whatever it finds.
        self.remove_outdated()
        if self.compiler_works():
            translate(self.extensions, self.parallel)
            self.progress = Progress("compiled", len(self.extensions))
            super().build_extensions()

    def compiler_works(self) -> bool:
        """Try the compiler and Python's header files, before Cython works in vain."""
        probe = Path(self.build_temp, "probe.c")
        probe.parent.mkdir(parents=True, exist_ok=True)
        probe.write_text("#include <Python.h>\n", encoding="ascii")
        try:
            self.compiler.compile([str(probe)], output_dir=self.build_temp)
        except Exception as error:  # its class depends on the version of setuptools
            if WANTED == "yes":
                raise SystemExit(f"PUBSUB_EXTENSIONS is yes, but {explain(error)}") from error
            self.failures.append(explain(error))
        return not self.failures

    def build_extension(self, ext: Extension) -> None:
        """Compile a module; if that fails, keep the reason."""
        try:
            super().build_extension(ext)
        except Exception as error:
            self.failures.append(explain(error))
            raise
        self.progress.advance()

    def report(self) -> None:
        """Tell whoever installs the package what could not be compiled, and leave it a note."""
        note = Path(HERE if self.inplace else self.build_lib, FAILURE)
        note.unlink(missing_ok=True)
        if self.failures:
            reason = self.failures[0]
            note.parent.mkdir(parents=True, exist_ok=True)
            note.write_text(f"{reason}\n", encoding="utf-8")
            advice = advice_for("a C compiler and Python's headers")
            tell(
                "pubsub: the compiled router could not be built; the server works without it, but "
                f"handles fewer messages per second.\n  Reason: {reason}\n"
                f"  {advice}\n  {REBUILD}"
            )


# Lower bounds are the first versions without a published flaw that we know of, whether or not
# the server can be hurt by it; tox.ini and .pre-commit-config.yaml have the same.
# Twisted and pyOpenSSL have an upper bound, the first year of releases that is not tested: we use
# private names of both. tests/transport/test_private_names.py lists them.
TLS = [
    # CVE-2026-69247
    "cryptography>=50",
    # the first that goes with it; CVE-2026-27448, CVE-2026-40475
    "pyOpenSSL>=26.4,<27",
    # the first that goes with that pyOpenSSL
    "service-identity>=24.2",
    # CVE-2026-45409
    "idna>=3.15",
]
# user lists: argon2 strings are rare, and their library is compiled; 23.1 is the first with
# InvalidHashError
ARGON2 = ["argon2-cffi>=23.1"]
# streams in PostgreSQL; 3.2.10 is the first with wheels for Python 3.14
POSTGRESQL = ["psycopg[binary]>=3.2.10"]
# spans of messages and operations; the exporter has the version of the SDK
OPENTELEMETRY = ["opentelemetry-sdk>=1.40", "opentelemetry-exporter-otlp-proto-http>=1.40"]
# an archive of streams in S3
S3 = ["botocore>=1.36"]
# the tokens of OpenID Connect providers; earlier versions ignore critical headers
OIDC = ["PyJWT>=2.12,<3"]
ALL = [*ARGON2, *OIDC, *OPENTELEMETRY, *POSTGRESQL, *S3]
# `make` runs this file in the environment of the server; pyproject.toml has the same
COMPILE = ["setuptools>=78.1.1", "Cython>=3.1"]
# what `make test` needs: the quick tier of tests/support/tiers.py
QUICK = [
    *ALL,
    # a local server with the API of S3; flask is what its extra "server" needs for that
    "moto[s3]>=5.1",
    "flask>=3",
    "flask-cors>=6",
    # CVE-2025-71176
    "pytest>=9.0.3",
    "pytest-twisted>=1.14",
    "pytest-xdist>=3.6",
    "hypothesis>=6.100",
    # with WebSocket
    "nats-py[aiohttp]>=2.17",
    # a second opinion about our MQTT packets
    "mqtt5>=0.8",
    # clients with keys, and a second opinion about ours
    "nkeys>=0.2",
    # the authenticator of examples/oidc_authenticator
    "treq>=23.11",
    # the example in the README
    "pytest-asyncio>=1.3",
    # an event loop in which the server is embedded
    "uvloop>=0.21; sys_platform != 'win32'",
]
TEST = [
    *QUICK,
    "paho-mqtt>=2.1",
    # the authenticator of examples/ldap_authenticator
    "ldap3>=2.9.1",
    # the hook of examples/schema_hook
    "jsonschema>=4.18",
    # the store of examples/store
    "lmdb>=1.7",
    # the programs in which the server is embedded
    "fastapi>=0.115",
    "faststream[nats]>=0.7",
    # FastStream's extra "cli" also needs a watchfiles that does not build on Python 3.15.
    "typer>=0.13",
    "ipykernel>=6.29",
    "uvicorn>=0.30",
    "httpx2",
    "Django>=5.2",
    "gunicorn>=23",
    "pytest-django>=4.11",
    # with FastStream, the workers of examples/work_queue
    "taskiq>=0.13",
    "taskiq-nats>=0.7",
    # the manifest of examples/deploy
    "PyYAML>=6",
    # the pages of the manual
    "docutils",
    # the packaging tests build distributions
    *COMPILE,
    "wheel",
]
DOCS = ["sphinx>=7", "furo"]

# Installers ask for the metadata before they build the dependencies.
if "dist_info" in sys.argv and (sys.platform, platform.machine()) == ("darwin", "x86_64"):
    tell(
        "pubsub: cryptography has no wheel for Intel Macs, and building it needs Rust and OpenSSL. "
        "See docs/howto/install.rst."
    )

setup(
    name="txpubsub",
    version=VERSION,
    description="A NATS server in Python on Twisted: extend it, embed it, test against it",
    long_description=(HERE / "README.md").read_text(encoding="utf-8"),
    long_description_content_type="text/markdown",
    license_expression="Apache-2.0",
    license_files=["LICENSE", f"{ENGINE}/LICENSES.txt"],
    python_requires=">=3.14",
    classifiers=[
        "Development Status :: 3 - Alpha",
        "Framework :: Twisted",
        "Framework :: Pytest",
        "Intended Audience :: Developers",
        "Operating System :: Microsoft :: Windows",
        "Operating System :: POSIX",
        "Programming Language :: Cython",
        "Programming Language :: Python :: 3",
        "Programming Language :: Python :: 3 :: Only",
        "Programming Language :: Python :: Implementation :: CPython",
        "Topic :: System :: Networking",
        "Typing :: Typed",
    ],
    keywords="nats messaging publish subscribe twisted broker",
    packages=[*find_packages(include=["pubsub", "pubsub.*"]), "twisted.plugins"],
    py_modules=["pytest_txpubsub"],
    # Exactly this makes `pip install -e` write a plain .pth file, which is how twistd
    # finds twisted/plugins/pubsub_plugin.py in a checkout.
    package_dir={"": "."},
    package_data={
        "pubsub": ["py.typed"],
        "pubsub.http_gateway": ["openapi.json"],
        "pubsub.monitor.dashboard": ["static/*", "static/uplot/*"],
        **{folder.replace("/", "."): ["*.pxd", "*.h", "*.pyi"] for folder in COMPILED},
    },
    ext_modules=extensions(),
    cmdclass={"build_ext": BuildExtensions, "build_py": BuildModules},
    # PyNaCl: NKeys, JWTs, trusted proxies and the keys of the server
    install_requires=[
        # CVE-2026-42304
        "twisted>=26.4,<27",
        # the first for Python 3.14
        "zope.interface>=8.1",
        "bcrypt>=4.3",
        # CVE-2025-69277
        "PyNaCl>=1.6.2",
        *TLS,
        # the default store_dir
        "platformdirs>=4",
        # the page /metrics
        "prometheus-client>=0.11",
        # 16 is the first with a limit for frames of its own
        "websockets>=16",
        # For pubsub-admin move, which checks the version: a project may have its own bound.
        "nats-py[nkeys]",
        # this machine's addresses and this process's memory
        "psutil>=7.1",
        # the progress bars of pubsub-admin; CVE-2024-34062
        "tqdm>=4.66.3",
    ],
    extras_require={
        "argon2": ARGON2,
        "oidc": OIDC,
        "opentelemetry": OPENTELEMETRY,
        "postgresql": POSTGRESQL,
        "s3": S3,
        "all": ALL,
        "compile": COMPILE,
        "quick": QUICK,
        "test": TEST,
        "docs": DOCS,
        "dev": [
            *TEST,
            *DOCS,
            "tox>=4",
            "ruff",
            "mypy>=1.15",
            "mypy-zope>=1.0.11",
            "towncrier",
            "coverage>=7",
            "pre-commit",
        ],
    },
    entry_points={
        "console_scripts": [
            "pubsub-server = pubsub.__main__:main",
            "pubsub-passwd = pubsub.passwd:main",
            "pubsub-admin = pubsub.admin.main:main",
        ],
        "pytest11": ["pubsub = pytest_txpubsub"],
    },
    zip_safe=False,
)
