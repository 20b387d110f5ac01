"""Reads the text of a configuration, for its options or its warnings."""

from __future__ import annotations

from pubsub.config.build import configure
from pubsub.config.flags import parse_command_line
from pubsub.config.options import Options


def read(text: str) -> Options:
    """Return the options of a configuration text."""
    return configure(text=text, path="f").options


def warnings(text: str, **environ: str) -> list[str]:
    files = {"f": text, "other": "server_name:\u00a0n"}
    line = parse_command_line(["-t", "-c", "f"], environ, lambda path: files[path].encode())
    *lines, verdict = line.text.splitlines()
    assert "is valid" in verdict
    return lines
