"""A server inside any Python program::

    async with serve(jetstream=True) as server:  # or: with serve(...) as server
        client = await nats.connect(server.url)

The server has a thread of its own, so the program needs no Twisted, and may use any event loop.
"""

from __future__ import annotations

import asyncio
import os
from collections.abc import Callable, Mapping, Sequence
from concurrent.futures import Future
from dataclasses import asdict
from typing import TypeVar
from urllib.parse import urlsplit

from pubsub.errors import PubSubError
from pubsub.launch.embedding.objects import check_lists
from pubsub.launch.embedding.thread import NOT_RUNNING, ServeArguments, ServerRun
from pubsub.server import PubSubServer

__all__ = ["serve", "EmbeddedServer"]

_T = TypeVar("_T")


def serve(
    config: str | os.PathLike[str] | None = None,
    *,
    authenticators: Sequence[object] = (),
    hooks: Sequence[object] = (),
    parts: Sequence[object] = (),
    **options: object,
) -> EmbeddedServer:
    """Return a server for ``with`` or ``async with``.

    By default, it listens on a free port of 127.0.0.1, and keeps streams in a temporary directory.

    :param config: the path of a configuration file.
    :param authenticators: functions like ``IAuthenticator.authenticate``, or objects with that
        method. They may be ``async def``.
    :param hooks: functions like ``IMessageHook.publishing``; objects with ``publishing``,
        ``connecting`` or ``storing``; or entries of the option ``hooks``.
    :param parts: objects that provide ``IServerPart``, or entries of the option ``parts``.
    :param options: options of the configuration, which override the file. A block is a dictionary.
    """
    check_lists(authenticators=authenticators, hooks=hooks, parts=parts)
    objects = []
    for name, given in (("hooks", hooks), ("parts", parts)):
        options[name] = [each for each in given if isinstance(each, str | Mapping)] or None
        objects.append([each for each in given if not isinstance(each, str | Mapping)])
    if authenticators and options.get("authorization") is None:
        # Without this block, clients need no credentials if only the system account has users.
        options["authorization"] = {}
    # absolute, since the application may change its directory before a reload
    path = "" if config is None else os.path.abspath(config)
    return EmbeddedServer(ServeArguments(path, options, tuple(authenticators), *objects))


class EmbeddedServer:
    """The result of :func:`serve`. It can start again after it has stopped."""

    def __init__(self, arguments: ServeArguments) -> None:
        self._arguments = arguments
        self._run: ServerRun | None = None
        self._listeners: dict[str, list[str]] | None = None

    def __repr__(self) -> str:
        urls = self.listeners["nats"][:1] if self.running else ["not running"]
        return f"<{' '.join(['EmbeddedServer', *urls])}>"

    @property
    def url(self) -> str:
        """The URL for clients: ``nats://127.0.0.1:PORT``, or ``tls://…`` with TLS."""
        return self._first_url("nats", "port")

    @property
    def host(self) -> str:
        """The address for clients."""
        return urlsplit(self.url).hostname or ""

    @property
    def port(self) -> int:
        """The port for clients."""
        return urlsplit(self.url).port or 0

    @property
    def http_url(self) -> str:
        """The URL of the monitoring port, with ``http_port=-1`` or a number."""
        return self._first_url("monitoring", "http_port")

    @property
    def mqtt_url(self) -> str:
        """The URL for devices, with ``mqtt={"listen": "127.0.0.1:-1"}`` or another address."""
        return self._first_url("mqtt", "mqtt")

    @property
    def http_gateway_url(self) -> str:
        """The URL for calls, with ``http_gateway={"listen": "127.0.0.1:-1", "no_tls": True}``."""
        return self._first_url("http_gateway", "http_gateway")

    @property
    def listeners(self) -> Mapping[str, Sequence[str]]:
        """The URLs by their kind, as in the ports file: ``nats``, ``websocket``, ``cluster``…"""
        if self._listeners is None:
            raise PubSubError(f"{NOT_RUNNING}: use it in a with statement, or call start()")
        return self._listeners

    def _first_url(self, kind: str, option: str) -> str:
        if not self.listeners.get(kind):
            raise PubSubError(f"the server has no such listener: set {option}")
        return self.listeners[kind][0]

    @property
    def running(self) -> bool:
        """Whether the server has started, and not ended yet."""
        return self._listeners is not None and self._run is not None and not self._run.is_over

    def submit(self, function: Callable[[PubSubServer], _T]) -> Future[_T]:
        """Call a function with the ``PubSubServer``, in the server's thread.

        The ``concurrent.futures.Future`` has its result or its exception.

        :raises pubsub.errors.PubSubError: the server is not running.
        """
        if self._run is None or not self.running:
            raise PubSubError(NOT_RUNNING)
        return self._run.submit(function)

    def start(self) -> EmbeddedServer:
        """Start the server, and wait until it accepts clients. It stops at the end of the program
        at the latest.

        :raises pubsub.errors.PubSubError: an option is invalid, or a port or a file is unusable.
        """
        run = self._create_run()
        try:
            run.start()
            self._listeners = asdict(run.ready.result())
        except BaseException:
            run.stop()
            raise
        return self

    def stop(self) -> None:
        """Stop the server, if it is running, and wait until its ports and threads are gone."""
        if self._run is not None:
            self._run.stop()

    def _create_run(self) -> ServerRun:
        if self._run is not None and not self._run.is_over:
            raise PubSubError("the server is already running")
        try:
            loop = asyncio.get_running_loop()
        except RuntimeError:
            loop = None
        self._listeners, self._run = None, ServerRun(self._arguments, loop)
        return self._run

    def __enter__(self) -> EmbeddedServer:
        return self.start()

    def __exit__(self, *exception: object) -> None:
        self.stop()

    async def __aenter__(self) -> EmbeddedServer:
        run = self._create_run()
        run.start()
        try:
            ports = await asyncio.wrap_future(run.ready)
            self._listeners = asdict(ports)
        except BaseException:
            await self.__aexit__()
            raise
        return self

    async def __aexit__(self, *exception: object) -> None:
        run = self._run
        assert run is not None
        try:
            if not run.is_over:
                run.request_stop()
                await asyncio.wrap_future(run.ended)
        finally:
            # In a cancelled task, this blocks the loop rather than leave the server behind.
            run.stop()
