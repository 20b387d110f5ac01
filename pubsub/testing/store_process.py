"""A store in a child process, which a test can kill, and whose writes it can make fail.

The child opens the store as a server does, on a real reactor. It takes pickled calls from its
standard input, and answers each on its standard output.
"""

from __future__ import annotations

import os
import pickle
import signal
import subprocess
import sys
import traceback
from collections.abc import Iterable, Iterator, Sequence
from pathlib import Path
from threading import Timer
from typing import IO, TYPE_CHECKING, Any

from twisted.internet.defer import Deferred, maybeDeferred
from twisted.python.failure import Failure
from zope.interface.verify import verifyObject

from pubsub.config.build import configure
from pubsub.jetstream.store.threads import disk_pool
from pubsub.jetstream.streams.fetching import fetch
from pubsub.key_value import KeyValueBackend
from pubsub.parts.stores import open_store
from pubsub.store_interfaces import IConsumerStore, IStore, IStreamStore, StoreFailed
from pubsub.testing.processes import import_path
from pubsub.testing.store_histories import CREATED, StoreCall, apply, contents, sequences

if TYPE_CHECKING:
    from pubsub.store_interfaces import StoredMessage

__all__ = ["KILLED", "StoreProcess"]

#: The result of a call during which the process has killed itself.
KILLED = "killed"
#: Seconds for one call; a start is slow on a busy CI worker.
_TIMEOUT = 120.0
_MAIN = "import sys; del sys.path[0]; from pubsub.testing.store_process import _main; _main()"


class StoreProcess:
    """Calls the methods of :class:`_Child` in a new process."""

    def __init__(self) -> None:
        self._process = subprocess.Popen(
            [sys.executable, "-c", _MAIN],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            env={**os.environ, "PYTHONPATH": import_path(), "PYTHONSAFEPATH": ""},
        )

    def call(self, method: str, *arguments: object) -> Any:
        """Return the result of a method.

        :raises AssertionError: it has failed or hangs, or the process has ended.
        """
        __tracebackhide__ = True
        process = self._process
        assert process.stdin is not None
        assert process.stdout is not None
        timer = Timer(_TIMEOUT, process.kill)
        timer.start()
        try:
            _send(process.stdin, (method, arguments))
            error, result = pickle.load(process.stdout)
        except EOFError, OSError:
            error = f"the process has ended, or has not answered for {_TIMEOUT:.0f} s"
        finally:
            timer.cancel()
        if error:
            raise AssertionError(f"{method}: {error}")
        return result

    def kill(self) -> None:
        """End the process without a warning."""
        self._process.kill()
        self._process.communicate()


def _send(pipe: IO[bytes], value: object) -> None:
    pipe.write(pickle.dumps(value))
    pipe.flush()


class _Child:
    """The store and its streams, by their names."""

    def __init__(self, reactor: Any, answers: IO[bytes]) -> None:
        self._reactor, self._answers = reactor, answers
        self._streams: dict[str, IStreamStore] = {}
        self._limit: tuple[int, int] = 0, 0

    async def serve(self) -> None:
        """Answer calls. In between, the reactor stands still."""
        while True:
            method, arguments = pickle.load(sys.stdin.buffer)
            try:
                answer = "", await maybeDeferred(getattr(self, method), *arguments)
            except Exception:  # noqa: BLE001  the test shows it
                answer = traceback.format_exc(), None
            _send(self._answers, answer)

    def _die(self) -> None:
        _send(self._answers, ("", KILLED))
        os.kill(os.getpid(), getattr(signal, "SIGKILL", signal.SIGTERM))

    def open(self, config: str, directory: Path) -> None:
        """Open the store, and recover its streams."""
        options = configure(text=config, environ=os.environ).options.jetstream
        self._store = open_store(options, self._reactor, disk_pool(self._reactor), directory)
        verifyObject(IStore, self._store)
        found = [(f"{account}/{each.name}", each) for account, each in self._store.recover()]
        self._streams = dict(found)
        assert len(self._streams) == len(found), "recover() has returned a stream twice"

    async def close(self) -> None:
        """Close the streams and the store."""
        for stream in self._streams.values():
            await maybeDeferred(stream.close)
        await maybeDeferred(self._store.close)

    async def create(self, key: str, first_seq: int) -> None:
        """Create a stream, and commit it.

        :param key: ``ACCOUNT/NAME``.
        """
        account, name = key.split("/")
        self._streams[key] = stream = self._store.create(account, name, b"{}", CREATED, first_seq)
        verifyObject(IStreamStore, stream)
        await maybeDeferred(stream.commit)

    async def destroy(self, key: str) -> None:
        """Delete a stream."""
        await maybeDeferred(self._streams.pop(key).destroy)

    def change(self, key: str, changes: Sequence[StoreCall]) -> list[object]:
        """Make changes, and return their results."""
        results = [apply(self._streams[key], each) for each in changes]
        for _, consumer in self._streams[key].consumers().values():
            verifyObject(IConsumerStore, consumer)
        return results

    async def commit(
        self, key: str, commits: Sequence[Sequence[StoreCall]], fatal: int = -1
    ) -> list[str]:
        """Begin several commits at once; return ``""`` or the ``StoreFailed`` of each.

        :param fatal: the process is killed as soon as the commit with this index has succeeded.
        """
        ended: set[int] = set()

        def end(failure: Failure | None, number: int) -> str:
            is_early = not ended.issuperset(range(number))
            ended.add(number)
            if isinstance(failure, Failure):
                failure.trap(StoreFailed)
                return f"StoreFailed: {failure.value}"
            assert not is_early, "a commit has succeeded before an earlier one"
            if number == fatal:
                self._die()
            return ""

        waiting: list[Deferred[str]] = []
        for number, changes in enumerate(commits):
            self.change(key, changes)
            waiting.append(maybeDeferred(self._streams[key].commit).addBoth(end, number))
        return [await each for each in waiting]

    async def contents(self) -> dict[str, dict[str, Any]]:
        """What each stream shows."""
        found = {}
        for key, stream in self._streams.items():
            messages = {seq: await self._load(stream, seq) for seq in [*sequences(stream)]}
            found[key] = contents(stream, messages)
        return found

    async def _load(self, stream: IStreamStore, seq: int) -> StoredMessage:
        while (ready := fetch(stream, seq)) is not None:
            if (failure := await ready) is not None:
                raise failure
        message = stream.load(seq)
        assert message is not None, f"search() finds message {seq}, but load() does not"
        return message

    def limit_files(self, is_limited: bool) -> None:
        """Let each write to a file fail, or end that."""
        import resource

        if is_limited:
            self._limit = resource.getrlimit(resource.RLIMIT_FSIZE)
        soft, hard = self._limit
        resource.setrlimit(resource.RLIMIT_FSIZE, (0 if is_limited else soft, hard))

    def kill_in_write(self) -> None:
        """Let the process be killed when a key-value database has taken half of a large write."""
        kinds = [KeyValueBackend]
        for kind in kinds:
            kinds += kind.__subclasses__()
            if "write" in vars(kind):
                kind.write = self._interrupted(kind.write)  # type: ignore[method-assign]

    def _interrupted(self, write: Any) -> Any:
        def halved(changes: Iterable[object]) -> Iterator[object]:
            for number, change in enumerate(every := [*changes]):
                if number > max(len(every) // 2, 20):
                    self._die()
                yield change

        return lambda plugin, changes: write(plugin, halved(changes))


def _main() -> None:
    from twisted.internet import reactor

    # what the store prints must not get between the answers
    answers = os.fdopen(os.dup(1), "wb")
    os.dup2(2, 1)
    running: Any = reactor

    def serve() -> None:
        # It ends with the input, when the test is gone.
        Deferred.fromCoroutine(_Child(running, answers).serve()).addBoth(lambda _: os._exit(1))

    running.callLater(0, serve)
    running.run(installSignalHandlers=False)
