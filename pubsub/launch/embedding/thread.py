"""One run of an embedded server, in a thread with a reactor of its own.

A reactor cannot start twice, and the application may use the global one. So each run creates one::

    create the reactor ─▶ read the options ─▶ open ─▶ ``ready`` ─▶ close ─▶ stop the reactor
                                 └──── an error ┴───────────────────────────────┤
    ``ended`` ◀─ remove a temporary store ◀─ wait for the other threads ◀───────┘

``ready`` gets the error of a failed start only at the end, when nothing is left of the run.
"""

from __future__ import annotations

import asyncio
import atexit
import os
import shutil
import tempfile
import threading
import time
from collections.abc import Callable, Mapping, Sequence
from concurrent.futures import Future
from contextlib import ExitStack, suppress
from dataclasses import replace
from typing import Any, NamedTuple, TypeVar, cast

from twisted.internet.defer import ensureDeferred
from twisted.internet.error import ReactorNotRunning
from twisted.logger import ILogObserver, Logger, globalLogPublisher

from pubsub.auth.coroutines import CoroutineRunner
from pubsub.config.options import Options
from pubsub.errors import PubSubError
from pubsub.launch.configured import make_server
from pubsub.launch.embedding.log import EmbeddedLog
from pubsub.launch.embedding.objects import ApplicationObjects
from pubsub.launch.embedding.options import load_options
from pubsub.launch.readiness import wait_for_parts
from pubsub.logs.server_log import LogSettings
from pubsub.process.files import ServerPorts
from pubsub.process.outcome import StartInterrupted
from pubsub.runtime.threads import OwnedThread, current_owner
from pubsub.server import PubSubServer
from pubsub.transport.private_reactor import close_reactor, create_reactor

__all__ = ["NOT_RUNNING", "ServeArguments", "ServerRun"]

_T = TypeVar("_T")

NOT_RUNNING = "the server is not running"
#: Seconds for the other threads of a closed server. They end at once, unless they wait for a
#: database or an archive that does not answer.
_PATIENCE = 10.0


class ServeArguments(NamedTuple):
    """What :func:`pubsub.embed.serve` was given."""

    path: str
    keywords: Mapping[str, object]
    authenticators: Sequence[object]
    hooks: Sequence[object]
    parts: Sequence[object] = ()


class ServerRun:
    """A server from its start to its end. Any thread may call the public methods.

    :param loop: runs the coroutines of authenticators.
    """

    _log = Logger()

    def __init__(self, arguments: ServeArguments, loop: asyncio.AbstractEventLoop | None) -> None:
        self.ready: Future[ServerPorts] = Future()
        self.ended: Future[None] = Future()
        # so that a cancelled task that awaits them does not cancel them
        self.ready.set_running_or_notify_cancel()
        self.ended.set_running_or_notify_cancel()
        self.server_log = EmbeddedLog()
        self._arguments = arguments
        self._process = os.getpid()
        self._reactor = create_reactor()
        self._runner = CoroutineRunner(self._reactor, loop)
        self._objects = ApplicationObjects((), (), self._runner)
        self._server: PubSubServer | None = None
        self._store = ""
        self._error: Exception = StartInterrupted("the server was stopped during its start")
        #: guards the next two, so that each call is either made or refused
        self._lock = threading.RLock()
        self._takes_calls = True
        self._calls: set[Future[Any]] = set()
        self._thread = OwnedThread(target=self._run, name="pubsub")
        self._thread.owner = self

    # for the application

    @property
    def is_over(self) -> bool:
        """Whether the server has ended. The child of a fork has no server: it stays with the
        parent."""
        return os.getpid() != self._process or self.ended.done()

    def start(self) -> None:
        """Start the thread."""
        self._thread.start()

    def submit(self, function: Callable[[PubSubServer], _T]) -> Future[_T]:
        """Call a function with the server, in its thread."""
        future: Future[_T] = Future()
        if not self.is_over:
            with self._lock:
                if self._takes_calls:
                    self._calls.add(future)
                    self._reactor.callFromThread(self._call, function, future)
                    return future
        future.set_exception(PubSubError(NOT_RUNNING))
        return future

    def request_stop(self) -> None:
        """Let the server stop, also during its start."""
        self.submit(PubSubServer.shutdown)

    def stop(self) -> None:
        """Stop the server, and wait for its end unless the caller is one of its threads."""
        self.request_stop()
        if current_owner() is not self and self._thread.is_alive():
            self._thread.join()

    # in the thread

    def _run(self) -> None:
        with ExitStack() as last:
            last.callback(self._report_end)
            last.callback(atexit.unregister, atexit.register(self.stop))
            last.callback(self.server_log.close)
            last.callback(self._remove_store)
            last.callback(close_reactor, self._reactor)
            last.callback(self._join_threads)
            last.callback(self._runner.close)
            last.callback(self._refuse_calls)
            self._reactor.callWhenRunning(lambda: ensureDeferred(self._open()))
            self._reactor.run(installSignalHandlers=False)

    async def _open(self) -> None:
        path, _, authenticators, hooks, parts = self._arguments
        try:
            self._objects = ApplicationObjects(authenticators, hooks, self._runner, parts)
            self._reactor.addSystemEventTrigger("before", "shutdown", self._objects.stop)
            options = self._read_options()
            self._open_log(options)
            self._server = make_server(
                options,
                self._reactor,
                read_options=self._read_options if path else None,
                log=self.server_log,
                on_stopped=self._stop_reactor,
            )
            await self._server.open()
            if problems := await wait_for_parts(self._server):
                await self._server.close()
                raise PubSubError(problems)
            self.ready.set_result(self._server.listener_urls())
        except Exception as error:  # noqa: BLE001  the application gets it
            self._error = error
            self._stop_reactor()

    def _read_options(self) -> Options:
        loaded = load_options(self._arguments.path, self._arguments.keywords)
        for warning in loaded.warnings:
            self._log.warn("{warning}", warning=warning)
        options = self._objects.added_to(loaded.options)
        if not options.jetstream.enabled or options.jetstream.store_dir:
            return options
        # The finalizer of a TemporaryDirectory would also run in the child of a fork.
        self._store = self._store or tempfile.mkdtemp(prefix="pubsub-")
        return replace(options, jetstream=replace(options.jetstream, store_dir=self._store))

    def _open_log(self, options: Options) -> None:
        settings = LogSettings.from_options(options)
        try:
            self.server_log.reconfigure(settings)
        except (OSError, PubSubError) as error:
            refusal = settings.unusable(error) if isinstance(error, OSError) else error
            raise options.places.located(refusal) from error

    def _call(self, function: Callable[[PubSubServer], _T], future: Future[_T]) -> None:
        if self._server is None:
            # the start has failed, and _refuse_calls follows
            return
        self._calls.discard(future)
        if future.set_running_or_notify_cancel():
            try:
                future.set_result(function(self._server))
            except BaseException as error:  # noqa: BLE001  the caller gets it
                future.set_exception(error)
            self._server.router.flush()

    def _stop_reactor(self) -> None:
        with suppress(ReactorNotRunning):
            self._reactor.stop()

    def _refuse_calls(self) -> None:
        with self._lock:
            self._takes_calls = False
        for future in self._calls:
            if future.set_running_or_notify_cancel():
                future.set_exception(PubSubError(NOT_RUNNING))

    def _join_threads(self) -> None:
        deadline = time.monotonic() + _PATIENCE
        for thread in threading.enumerate():
            is_ours = isinstance(thread, OwnedThread) and thread.owner is self
            if is_ours and thread is not self._thread and thread.is_alive():
                thread.join(max(deadline - time.monotonic(), 0))
                if thread.is_alive():
                    self._log.warn("The thread {name!r} has not ended yet", name=thread.name)

    def _remove_store(self) -> None:
        try:
            if self._store:
                shutil.rmtree(self._store)
        except OSError as error:
            self._log.warn("The temporary store cannot be removed: {error}", error=error)

    def _report_end(self) -> None:
        # The application may keep this object, but not the server's memory with it.
        del self._server, self._reactor, self._runner, self._objects
        self.ended.set_result(None)
        if not self.ready.done():
            self.ready.set_exception(self._error)


def _observe(event: Mapping[str, Any]) -> None:
    owner = current_owner()
    if isinstance(owner, ServerRun):
        owner.server_log(event)


# One observer serves all servers: Twisted's list of them must not change while another thread logs.
globalLogPublisher.addObserver(cast("ILogObserver", _observe))
