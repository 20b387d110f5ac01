"""The output and the question of the commands."""

from __future__ import annotations

import sys
from contextlib import suppress

from pubsub.errors import UsageError

__all__ = ["QUESTION", "complain", "is_confirmed", "print_line", "printable"]

QUESTION = "Continue? [y/N] "


def printable(text: str) -> str:
    """Replace control characters, since names and errors come from clients and other systems."""
    return "".join(c if c.isprintable() else "?" for c in text)


def print_line(text: str) -> None:
    """Print a line without control characters."""
    sys.stdout.write(printable(text) + "\n")
    sys.stdout.flush()


def complain(text: str) -> None:
    """Print an error. Those of a configuration have a line each."""
    sys.stderr.writelines(f"{printable(line)}\n" for line in f"pubsub-admin: {text}".split("\n"))


def is_confirmed(prompt: str = QUESTION) -> bool:
    """Read the user's answer.

    :raises UsageError: there is no terminal.
    """
    if not sys.stdin.isatty():
        raise UsageError("add --yes to skip the confirmation, or --dry-run")
    with suppress(EOFError):
        return input(prompt).strip().lower() in ("y", "yes")
    return False
