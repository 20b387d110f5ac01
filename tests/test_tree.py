"""The rules for where the code of the tests lies."""

from __future__ import annotations

import re

import pytest

from tests.support.paths import ROOT

#: Parsing all files would take seconds.
_IMPORT = re.compile(r"(?m)^ *(?:from ([\w.]+) )?import (\([^)]*\)|.*)")


def _imports_a_test_module(source: str) -> bool:
    return any(
        re.search(r"\btest_\w", f"{package} {names}")
        for package, names in _IMPORT.findall(source)
        if (package or names).startswith("tests")
    )


def test_no_module_imports_a_test_module() -> None:
    """What tests share belongs in a helper module."""
    wrong = []
    for folder in ("tests", "bench", "docs"):
        for path in (ROOT / folder).rglob("*.py"):
            name = ".".join(path.relative_to(ROOT).with_suffix("").parts)
            # the program of a child process may import the file that contains it
            if _imports_a_test_module(path.read_text(encoding="utf-8").replace(f"{name} ", "")):
                wrong.append(name)
    assert not wrong


@pytest.mark.parametrize(
    "source",
    [
        "from tests.wire.test_s2 import BLOCK",
        "from tests.wire import (\n    frames,\n    test_s2,\n)",
        "def late():\n    import tests.test_ci as ci",
    ],
)
def test_each_form_of_import_is_found(source: str) -> None:
    assert _imports_a_test_module(source)
    assert not _imports_a_test_module(source.replace("test_", ""))


@pytest.mark.parametrize("parent", ["", "jetstream"])
def test_the_map_names_each_directory_that_has_no_package(parent: str) -> None:
    text = (ROOT / "CONTRIBUTING.md").read_text(encoding="utf-8")
    section = text.partition("### Map of the tests")[2].partition("\n#")[0]
    # a directory that Git has emptied may still have bytecode
    found = [each for each in (ROOT / "tests" / parent).iterdir() if any(each.rglob("*.py"))]
    assert found
    assert not [
        each.name
        for each in found
        if not (ROOT / "pubsub" / parent / each.name / "__init__.py").exists()
        and f"`{each.relative_to(ROOT).as_posix()}/`" not in section
    ]
