"""Documented commands name only things that exist: options, rows and extras.

Unlike those in test_long_commands.py, these tests are fast, and also read the commands within
sentences.
"""

from __future__ import annotations

import argparse
import configparser
import importlib
import importlib.metadata
import importlib.util
import re
import shlex
import sys

import pytest

from bench.rows import select
from tests.docs import commands
from tests.docs.pages import BLOCKS, PAGES
from tests.support.paths import ROOT

TEXTS = {page: page.read_text(encoding="utf-8") for page in PAGES}


def _found(pattern: str) -> list[str]:
    """All matches in all pages, without duplicates."""
    return sorted({found for text in TEXTS.values() for found in re.findall(pattern, text)})


_MODULE = r"python -m (?:bench|tests\.crash)\b"
_SHELL = "\n".join(block for blocks in commands.PAGES.values() for block in blocks)
#: in sentences, where they may continue on the next line, and in blocks
COMMAND_LINES = sorted({*_found(rf"`({_MODULE}[^`]*)"), *re.findall(rf"{_MODULE}.*", _SHELL)})


@pytest.mark.parametrize("line", COMMAND_LINES)
def test_parser_accepts_a_command_line(
    line: str, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    _, _, name, *arguments = shlex.split(line, comments=True)
    if not arguments:
        # not imported, because some need libraries that the tests do not install
        assert importlib.util.find_spec(name)
        return
    module = importlib.import_module(name)
    if hasattr(module, "__path__"):
        module = importlib.import_module(f"{name}.__main__")
    parse = argparse.ArgumentParser.parse_args

    class Parsed(BaseException):
        """Ends the program before it measures anything."""

    def parse_and_stop(parser: argparse.ArgumentParser, argv: list[str] | None = None) -> None:
        parser.allow_abbrev = False
        raise Parsed(parse(parser, argv))

    monkeypatch.setattr(argparse.ArgumentParser, "parse_args", parse_and_stop)
    monkeypatch.setattr(sys, "argv", [name, *arguments])
    with pytest.raises(Parsed) as parsed:
        module.main()
    (options,) = parsed.value.args
    if name == "bench":
        assert select(options.rows)
    elif name == "bench.bystanders":
        monkeypatch.setattr(argparse.ArgumentParser, "parse_args", parse)
        assert module.main([*arguments, "--list"]) == 0
        assert capsys.readouterr().out.strip(), "the pattern matches nothing"


def test_command_lines_are_found() -> None:
    assert len(COMMAND_LINES) > 20
    assert "python -m tests.crash --minutes 10" in COMMAND_LINES


def test_documented_extras_exist() -> None:
    """The examples that are packages have extras of their own, and their sessions install them."""
    named = _found(r"(?:txpubsub|-e '\.)\[([\w,]+)\]") + _found(r"#extras>`__\s+``(\w+)``")
    documented = {extra for extras in named for extra in extras.split(",")}
    existing = importlib.metadata.metadata("txpubsub").get_all("Provides-Extra") or []
    assert {"dev", "s3"} <= documented
    assert documented <= set(existing)


def test_documented_tox_environments_exist() -> None:
    settings = configparser.ConfigParser()
    settings.read(ROOT / "tox.ini")
    existing = {name.removeprefix("testenv:") for name in settings.sections()}
    for name in settings["tox"]["env_list"].split(", "):
        start, _, rest = name.partition("{")
        versions, _, end = rest.partition("}")
        existing |= {f"{start}{version}{end}" for version in versions.split(",")}
    documented = set(_found(r"tox\s+(?:run\s+)?-e\s+([\w-]+)"))
    assert {"sanitize", "py314-native", "onefile", "hostile"} <= documented
    assert documented <= existing


def test_reasons_name_existing_files() -> None:
    reasons = " ".join(reason for page in commands.NOT_RUN.values() for reason in page.values())
    for name in re.findall(r"[\w/]+\.py", reasons):
        assert (ROOT / name if "/" in name else ROOT / "tests" / "docs" / name).exists()


_PROGRAM = r"(?:\$ |\.venv/|(?:python3?|pytest|pip|tox|nats|nsc|curl|pubsub-\w+) )"


def test_commands_are_only_in_shell_blocks() -> None:
    """The tests do not see a command in a block after ``::``, or in one without a language."""
    for page, text in TEXTS.items():
        assert not re.findall(rf"(?m)(?:^(?! *\.\. ).*::\n\n +|^```\n){_PROGRAM}.*", text), page
    assert not [str(b) for b in BLOCKS if b.language == "text" and re.match(_PROGRAM, b.text)]
