"""A server whose admission control refuses chosen requests, so that a test needs no flood."""

from __future__ import annotations

import re
import sys
from itertools import cycle
from pathlib import Path

from pubsub.jetstream.admission import RequestAdmission


class Overload:
    """Controls the servers that run :attr:`command`. A request is described as ``TYPE STREAM``.

    :param every: of so many matching requests, the first is refused.
    """

    def __init__(self, directory: Path, every: int = 1) -> None:
        self._pattern, self._log = directory / "overload", directory / "refused"
        script = f"import runpy; runpy.run_path({__file__!r}, run_name='__main__')"
        self.command = (
            sys.executable,
            "-c",
            script,
            str(self._pattern),
            str(self._log),
            str(every),
        )
        self._log.touch()
        self.end()

    def refuse(self, pattern: str = ".*") -> None:
        """Refuse the requests whose whole description matches."""
        self._pattern.write_text(pattern)

    def end(self) -> None:
        self.refuse("")

    @property
    def refused(self) -> list[str]:
        return self._log.read_text().splitlines()


def _serve(pattern: str, log: str, every: str, *arguments: str) -> int:
    from pubsub.__main__ import main

    usual, turns = RequestAdmission.submit, cycle(range(int(every)))

    def submit(admission, ticket):
        description = f"{ticket.row.type} {ticket.stream}"
        if not re.fullmatch(Path(pattern).read_text(), description) or next(turns):
            usual(admission, ticket)
            return
        admission.refused += 1
        admission._on_refusal(ticket, ticket)
        with open(log, "a") as file:
            file.write(description + "\n")

    RequestAdmission.submit = submit
    sys.argv[1:] = arguments
    return main()


if __name__ == "__main__":
    sys.exit(_serve(*sys.argv[1:]))
