"""The output, the exit codes and the question of the commands."""

from __future__ import annotations

import sys
from contextlib import suppress

from pubsub.errors import UsageError

__all__ = [
    "AT_RISK",
    "DAMAGED",
    "FAILED",
    "WRONG",
    "QUESTION",
    "complain",
    "is_confirmed",
    "print_line",
    "printable",
]

#: exit codes besides 0
FAILED, WRONG, DAMAGED = 1, 2, 3
#: what ``choose`` and ``force`` can lose
AT_RISK = """\
Data that exists only on other servers is lost, even if it was acknowledged: later messages,
acknowledgements, consumers and stream updates. The sequence numbers of lost messages are reused.
Servers that rejoin move their copies of the forced streams to lost+found.
"""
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
