"""The optional parts of an installation, and the commands that add them.

``setup.py`` runs this file, too, so it imports only the standard library. Most imports are inside
functions, because they would slow down each start.
"""

from __future__ import annotations

import os
import shlex
import sys
from functools import cache
from pathlib import Path

__all__ = ["advice_for_build", "advice_for_extra", "are_enabled", "build_report", "tools_command"]

_PACKAGE = Path(__file__).parents[1]
#: With these, a rebuild fails instead of leaving something out again.
_STRICT = "PUBSUB_EXTENSIONS=yes PUBSUB_RAFT=yes"
_TOOLS = "Go, a C compiler and Python's headers"
#: the arguments with which each package manager installs them
_PACKAGE_MANAGERS = {
    "apt-get": "install gcc python3-dev golang-go",
    "dnf": "install gcc python3-devel golang",
    "zypper": "install gcc python3-devel go",
    "pacman": "-S --needed gcc go",
}


def are_enabled() -> bool:
    """Return False if ``PUBSUB_NO_EXTENSIONS`` is set."""
    return os.environ.get("PUBSUB_NO_EXTENSIONS", "") in ("", "0")


def build_report() -> str:
    """Return lines that say what was not built, why, and how to build it; or ``""``."""
    from importlib.machinery import EXTENSION_SUFFIXES

    if sys.platform == "win32":
        return "pubsub: on Windows, it is pure Python, and only for development and tests.\n"
    lines = []
    for part, folder, files, effect in (
        (
            "the compiled modules were",
            _PACKAGE / "router" / "native",
            [f"engine{suffix}" for suffix in EXTENSION_SUFFIXES],
            "the server is much slower",
        ),
        (
            "the Raft library was",
            _PACKAGE / "consensus" / "engine",
            ["libraft.so"],
            "JetStream does not work in a cluster",
        ),
    ):
        try:
            reason = (folder / "build-failure.txt").read_text("utf-8", "replace").strip()
        except OSError:
            reason = ""
        # A note beside the router means that another compiled module has failed.
        is_partial = reason and folder.name == "native"
        if is_partial or not any((folder / name).is_file() for name in files):
            detail = f" ({reason})" if reason else ""
            lines.append(f"pubsub: {part} not built{detail}, so {effect}.\n")
    if not lines:
        return ""
    commands = [f"    {each}\n" for each in (tools_command(), _rebuild_command()) if each]
    return "".join([*lines, f"  Install {_TOOLS}, then rebuild:\n", *commands])


@cache
def advice_for_build() -> str:
    """Return the commands of :func:`build_report` in one line, for an error or the log."""
    how = f" with `{command}`" if (command := tools_command()) else ""
    return f"install {_TOOLS}{how}, then rebuild with `{_rebuild_command()}`"


def tools_command() -> str:
    """Return the command that installs the build tools, or ``""`` on an unknown system."""
    import shutil

    if sys.platform == "darwin":
        return "xcode-select --install; brew install go"
    for program, arguments in _PACKAGE_MANAGERS.items():
        if os.name == "posix" and shutil.which(program):
            return f"{'sudo ' if os.geteuid() else ''}{program} {arguments}"
    return ""


def advice_for_extra(extra: str) -> str:
    """Return the command that installs the libraries of an extra for the running Python.

    It names the libraries. This package is on no index, so its name would find nothing there, or
    a stranger's package.
    """
    from importlib.metadata import PackageNotFoundError, requires

    try:
        parts = [line.partition(";") for line in requires("txpubsub") or ()]
    except PackageNotFoundError:
        parts = []
    libraries = [name.strip() for name, _, marker in parts if f'extra == "{extra}"' in marker]
    if not libraries:
        return f"run pip install '.[{extra}]' in the source of pubsub, and start that installation"
    return shlex.join([*_installer(), *libraries])


def _rebuild_command() -> str:
    root = _PACKAGE.parent
    # The Makefile leaves this file in the environment that it manages.
    if Path(sys.prefix) == root / ".venv" and (root / ".venv" / "with-compile").exists():
        return f"{_STRICT} {shlex.join(['make', '-C', str(root), 'compile'])}"
    command = [*_installer(), "--force-reinstall", "--no-deps"]
    if command[0] == "uv":
        # With --no-cache instead, the next `uv run` would restore the incomplete wheel.
        return f"uv cache clean txpubsub && {_STRICT} {shlex.join([*command, *_source()])}"
    return f"{_STRICT} {shlex.join([*command, '--no-cache-dir', *_source()])}"


def _installer() -> list[str]:
    """The command that installs into this environment. One that uv has created has no pip."""
    if _recorded("INSTALLER").strip() == "uv":
        return ["uv", "pip", "install", "--python", sys.executable]
    return [sys.executable, "-m", "pip", "install"]


def _source() -> list[str]:
    """The arguments that install the same source again, from the record that PEP 610 defines."""
    import json

    try:
        origin = json.loads(_recorded("direct_url.json"))
        url = origin["url"]
        if vcs := origin.get("vcs_info"):
            url = f"{vcs['vcs']}+{url}@{vcs['commit_id']}"
        # A wheel cannot be rebuilt, and a query may contain a token.
        if not url.endswith(".whl") and "?" not in url:
            if folder := origin.get("subdirectory"):
                url += f"#subdirectory={folder}"
            return ["--editable", url] if origin.get("dir_info", {}).get("editable") else [url]
    except (ValueError, LookupError, TypeError, AttributeError):
        pass
    return ["/path/to/the/source/of/pubsub"]


def _recorded(name: str) -> str:
    """A file that the installer has added to our metadata, or ``""``."""
    from importlib.metadata import distributions

    # In a checkout, the first may be the egg-info of setuptools, which has no such files.
    return next(filter(None, (each.read_text(name) for each in distributions(name="txpubsub"))), "")
