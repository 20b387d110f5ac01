"""Builds the server as one file, for ``tox run -e onefile``.

The file is a zip archive that Python can run. It contains this package and all that it needs, from
the environment in which this program runs. ``tests/onefile_start.py`` unpacks it at the first
start, because the system can load compiled modules only from files.

Other tools were slower when this was written. From the start to the first client, the server needs
0.19 s from an ordinary installation, 0.25 s from this file, 0.37 s with pex and 0.68 s with shiv.
PyInstaller unpacks everything at each start, and its programs find no plugins.
"""

from __future__ import annotations

import compileall
import hashlib
import re
import shutil
import subprocess
import sys
import zipfile
from importlib.metadata import PackageNotFoundError, distribution
from pathlib import Path, PurePath
from py_compile import PycInvalidationMode
from tempfile import TemporaryDirectory

import pubsub

START = Path(__file__).with_name("onefile_start.py")
PACKAGE = Path(pubsub.__file__).parent
#: Optional features, since nothing can be installed into the file later.
EXTRAS = ('extra == "argon2"',)
#: Sources and tests: half of Twisted.
LEFT_OUT = shutil.ignore_patterns("__pycache__", "test", "tests", "*.pyx", "*.pxd", "*.[ch]")


def needed(name: str, found: dict[str, None] | None = None) -> dict[str, None]:
    """Return the distributions that ``name`` needs, without tools for developers."""
    found = {} if found is None else found
    for requirement in distribution(name).requires or ():
        needs = re.sub("[._]", "-", re.split(r"[^\w.-]", requirement)[0].lower())
        wanted = "extra ==" not in requirement or (
            name == "txpubsub" and requirement.endswith(EXTRAS)
        )
        if not wanted or needs in found:
            continue
        try:
            distribution(needs)
        except PackageNotFoundError:
            # it is for another system, or another version of Python
            continue
        found[needs] = None
        needed(needs, found)
    return found


def collect(target: Path) -> None:
    """Copy all packages to a directory."""
    for name in needed("txpubsub"):
        for file in distribution(name).files or ():
            path = PurePath(file)
            if ".." in path.parts or LEFT_OUT("", path.parts):
                continue
            place = target / path
            place.parent.mkdir(parents=True, exist_ok=True)
            shutil.copy(str(file.locate()), place)
    # not by the list of its files, which a checkout has not
    shutil.copytree(PACKAGE, target / "pubsub", ignore=LEFT_OUT)
    for plugin in (PACKAGE.parent / "twisted" / "plugins").glob("pubsub_*.py"):
        shutil.copy(plugin, target / "twisted" / "plugins")
    if shutil.which("strip"):
        modules = [*(target / "pubsub").rglob("*.so")]
        subprocess.run(["strip", "--strip-unneeded", *modules], check=bool(modules))


def build(path: Path) -> None:
    """Write the server to ``path``, as an executable file for this version of Python."""
    with TemporaryDirectory() as directory:
        packages, packed = Path(directory, "packages"), Path(directory, "packages.zip")
        collect(packages)
        # Otherwise, the first start would compile them.
        compileall.compile_dir(
            packages, quiet=2, invalidation_mode=PycInvalidationMode.UNCHECKED_HASH
        )
        with zipfile.ZipFile(packed, "w", zipfile.ZIP_DEFLATED) as archive:
            for file in sorted(packages.rglob("*")):
                archive.write(file, file.relative_to(packages))
        digest = hashlib.sha256(packed.read_bytes()).hexdigest()[:16]
        version = sys.version_info[:2]
        start = START.read_text().replace('"DIGEST"', f'"{digest}"')
        with path.open("wb") as file:
            file.write(b"#!/usr/bin/env python%d.%d\n" % version)
            with zipfile.ZipFile(file, "w") as archive:
                archive.writestr("__main__.py", start.replace("(0, 0)", str(version)))
                # Python reads the list of all files in the outer archive at each start.
                archive.write(packed, "packages.zip")
    path.chmod(0o755)


if __name__ == "__main__":
    target = Path(sys.argv[1])
    target.parent.mkdir(parents=True, exist_ok=True)
    build(target)
    sys.stdout.write(f"{target}: {target.stat().st_size / 1e6:.0f} MB\n")
