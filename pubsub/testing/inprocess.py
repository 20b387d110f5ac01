"""A server inside the process of the tests, on their reactor."""

from __future__ import annotations

import os
import tempfile
from dataclasses import replace
from pathlib import Path
from typing import Any

from twisted.internet.defer import Deferred, ensureDeferred
from twisted.internet.threads import deferToThreadPool

from pubsub.config.options import RANDOM_PORT, Options
from pubsub.launch.readiness import wait_for_parts
from pubsub.server import PubSubServer
from pubsub.testing.child import ServerFailed
from pubsub.testing.stores import CannotReset, delete, stored_state

__all__ = ["InProcessServer"]


class InProcessServer:
    """A server on a free port of 127.0.0.1.

    :param options: the configuration; its host and ports are replaced.
    :param reactor: by default, the running one.
    :param directory: where JetStream stores its streams, unless the options have a ``store_dir``.
        By default, they are in a temporary directory until :meth:`stop`.
    """

    def __init__(
        self,
        options: Options | None = None,
        reactor: Any = None,
        *,
        directory: str | os.PathLike[str] | None = None,
    ) -> None:
        if reactor is None:
            from twisted.internet import reactor as running

            reactor = running
        options = replace(options or Options(), host=self.host, port=RANDOM_PORT)
        self._directory = None if directory is None else Path(directory).absolute()
        self._temporary: list[Path] = []
        if directory is None and options.jetstream.enabled and not options.jetstream.store_dir:
            self._temporary.append(Path(tempfile.mkdtemp(prefix="pubsub-")))
        base = self._temporary[0] if self._temporary else self._directory
        if base is not None and not options.jetstream.store_dir:
            store = str(base / "jetstream")
            options = replace(options, jetstream=replace(options.jetstream, store_dir=store))
        self._options, self._reactor = options, reactor
        #: the ports for clients and monitoring, which a closed server does not know
        self._ports = (0, 0)
        #: the server itself: its router, its registry of clients, ``reload``… A reset replaces it.
        self.server = PubSubServer(options, reactor)

    host = "127.0.0.1"

    @property
    def port(self) -> int:
        """The client port; valid after the start."""
        return self.server.port

    @property
    def url(self) -> str:
        """The URL for clients: ``nats://127.0.0.1:PORT``, or ``tls://…`` if the server requires
        TLS."""
        scheme = "nats" if self.server.options.tls is None else "tls"
        return f"{scheme}://{self.host}:{self.port}"

    def start(self) -> Deferred[None]:
        """Start the server; the Deferred fires when clients can connect."""
        return self.server.open().addCallback(self._note_ports)

    def _note_ports(self, _: None) -> None:
        self._ports = self.server.port, self.server.monitoring_port

    def reset(self) -> Deferred[None]:
        """Return the server to its state after the start, on the same ports for clients and
        monitoring. The Deferred fires when the declared streams exist.

        It fails with ``ServerFailed``, and nothing is changed, if the store is outside
        ``directory``.
        """
        return ensureDeferred(self._reset())

    async def _reset(self) -> None:
        options, reactor = self._options, self._reactor
        port, monitoring = self._ports
        if not port:
            raise ServerFailed("cannot reset the server: it was never started")
        try:
            state = stored_state(options, self._directory, Path.cwd())
        except CannotReset as error:
            raise ServerFailed(f"cannot reset the server: {error}") from None
        await self.stop()
        if state:
            await deferToThreadPool(reactor, reactor.getThreadPool(), delete, state)
        options = replace(
            options,
            port=port,
            http_port=options.http_port and monitoring,
            https_port=options.https_port and monitoring,
        )
        self.server = PubSubServer(options, reactor)
        await self.start()
        if problems := await wait_for_parts(self.server):
            raise ServerFailed(f"the server lacks declared streams ({problems})")

    def stop(self) -> Deferred[None]:
        """Close all connections and ports; the Deferred fires when they are closed."""
        return self.server.close().addCallback(lambda _: delete(self._temporary))
