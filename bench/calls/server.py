"""Runs a server that profiles itself between two signals, and then writes its counts of calls.

It is started as a script, so that it can run the source of another release.
"""

import cProfile
import json
import os
import signal
import sys
from collections import Counter
from pathlib import Path

#: The server has no use for this signal.
SIGNAL = signal.SIGVTALRM


def main() -> int:
    """The arguments are the directory for the counts, and those of the server."""
    directory, profile = Path(sys.argv.pop(1)), cProfile.Profile(builtins=False)

    def begin(*_: object) -> None:
        signal.signal(SIGNAL, end)
        profile.enable()

    def end(*_: object) -> None:
        profile.disable()
        calls: Counter[str] = Counter()
        for each in profile.getstats():
            if not isinstance(code := each.code, str):
                file = "/".join(Path(code.co_filename).parts[-2:])
                calls[f"{file}:{code.co_name}"] += each.callcount
        unfinished = directory / f"{os.getpid()}.part"
        unfinished.write_text(json.dumps(calls), encoding="utf-8")
        unfinished.rename(unfinished.with_suffix(".json"))

    signal.signal(SIGNAL, begin)
    from pubsub.__main__ import main as serve

    return serve()


if __name__ == "__main__":
    sys.exit(main())
