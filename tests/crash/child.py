"""Starts :mod:`tests.crash.server` as a fork of a process that has imported it.

The imports take twenty times as long as the rest of a start, and these tests do little else than
start servers.
"""

from __future__ import annotations

import json
import sys
import time
from collections.abc import Mapping, Sequence
from functools import cache
from pathlib import Path
from typing import IO, Any

from pubsub.testing.child import ChildServer
from pubsub.testing.forkserver import ForkedServer, _ForkServer

__all__ = ["ROOT", "CrashServer"]

ROOT = Path(__file__).parents[2]
_IMPORT = (
    f"import sys; del sys.path[0]; sys.path.append({str(ROOT)!r}); from tests.crash import server"
)
#: Parents live as long as the tests, so these variables must not give each test its own.
_OF_ONE_TEST = ("PYTEST_CURRENT_TEST", "TMPDIR")


@cache
def _parent(environment: frozenset[tuple[str, str]], turn: int) -> _ForkServer:
    """Two parents take turns, so that a restart changes the seeds of hashes, as a real one does."""
    return _ForkServer(dict(environment), f"{_IMPORT}; server.serve_forks()")


class CrashServer(ChildServer):
    """A server on a simulated disk.

    :param variables: for its environment: ``PUBSUB_DISK``, or those of a ``Storage``.
    :param fault: one of :data:`tests.crash.server.FAULTS`.
    """

    def __init__(
        self,
        directory: Path,
        config: str,
        args: Sequence[str] = (),
        *,
        variables: Mapping[str, str],
        fault: str = "-",
        jetstream: bool = False,
    ) -> None:
        settings = [f"{name}={value}" for name, value in variables.items()]
        program = [sys.executable, "-c", f"{_IMPORT}; sys.exit(server.main())", fault]
        super().__init__(directory, config, args, ["env", *settings, *program], jetstream=jetstream)
        self._variables, self._fault, self._starts = dict(variables), fault, 0

    def kill_at_start(self, seconds: float) -> None:
        """Start the server, and kill it before it is ready, or soon after."""
        self._begin_start()
        time.sleep(seconds)
        self.kill()

    def _launch(self, log: IO[bytes]) -> Any:
        if sys.platform != "linux":
            return super()._launch(log)
        environment = self._environment()
        if library := self._variables.get("LD_PRELOAD"):
            environment["LD_PRELOAD"] = library
        self._starts += 1
        shared = frozenset(item for item in environment.items() if item[0] not in _OF_ONE_TEST)
        parent = _parent(shared, self._starts % 2)
        flags = ["-a", self.host, "--ports_file_dir", str(self.directory), "-p", str(self._port)]
        arguments = [json.dumps(self._variables), self._fault, *flags, *self._args]
        request = {"arguments": arguments, "directory": str(Path.cwd()), "environment": environment}
        pid = parent.request(request, log.fileno())
        assert pid is not None
        return ForkedServer(parent, pid)
