"""One worker: the differences between it and a process that is a server by itself."""

from __future__ import annotations

import faulthandler
import os
import time
from dataclasses import replace
from typing import TYPE_CHECKING, Any

from twisted.internet.defer import Deferred, ensureDeferred
from twisted.internet.main import CONNECTION_DONE
from twisted.internet.task import LoopingCall
from twisted.logger import Logger
from zope.interface import implementer

from pubsub.auth.mapped_ports import mapped_types
from pubsub.config.options import (
    ClusterOptions,
    GatewayOptions,
    LeafNodeOptions,
    WebSocketOptions,
)
from pubsub.errors import PubSubError
from pubsub.health.conditions import LOGINS_UNCHECKED, NOT_ACCEPTING, HealthProblem
from pubsub.launch.configured import make_notifier
from pubsub.launch.workers.accounts import AccountReports
from pubsub.launch.workers.check import check_workers
from pubsub.launch.workers.links import WorkerLinks
from pubsub.launch.workers.outlines import SharedOutlines
from pubsub.launch.workers.pages import WorkerPages
from pubsub.launch.workers.place import ACCOUNT, WorkerStage
from pubsub.launch.workers.registry import WorkerRegistry
from pubsub.parts.part import ServerPart
from pubsub.process import startup
from pubsub.process.collector import settle
from pubsub.process.signals import Signals
from pubsub.state.interfaces import IWorker

if TYPE_CHECKING:
    from collections.abc import Callable

    from pubsub.client.context import ClientContext
    from pubsub.cluster.routes.protocol import RouteProtocol
    from pubsub.config.options import Options
    from pubsub.launch.workers.place import ACCOUNT, WorkerPlace
    from pubsub.parts.access import ServerAccess
    from pubsub.parts.systemd import SystemdNotifier
    from pubsub.process.outcome import Outcome
    from pubsub.server import PreparedReload, PubSubServer
    from pubsub.steps import Steps

__all__ = ["Worker"]

#: Seconds without accepting after which a worker is down. One that is replaced is back sooner.
_DOWN = 5


def _exit() -> None:
    os._exit(1)


@implementer(IWorker)
class Worker:
    """The worker that runs in this process.

    :param place: the result of the supervisor's fork.
    :param abandoned: called when the supervisor has been killed. By default, this process ends at
        once, since no supervisor would start it again, and the next server needs the port.
    """

    _log = Logger()

    def __init__(self, place: WorkerPlace, abandoned: Callable[[], object] = _exit) -> None:
        self._abandoned = abandoned
        self.index = place.index
        self.first = not place.index
        self.pid = place.supervisor
        self.identity = place.identity
        self.is_clustered = place.options.is_clustered
        self._place = place
        self._channel = place.channel
        self._links: WorkerLinks | None = None
        self._signals: Signals | None = None
        self._pages: WorkerPages | None = None
        self._reports: AccountReports | None = None
        self._outlines: SharedOutlines | None = None
        self._server: PubSubServer | None = None
        self._read_options: Callable[[], Options] = lambda: place.options
        self._prepared: PreparedReload | None = None
        self._notifier: SystemdNotifier | None = None
        #: why the latest reload failed, and requests that wait for the result of the next one
        self._refusal = ""
        self._waiting: list[Deferred[None]] = []
        self._complete: Deferred[None] = Deferred()
        #: fire when all workers have arrived at a stage
        self._passed: dict[WorkerStage, Deferred[None]] = {
            stage: Deferred() for stage in WorkerStage
        }
        if not place.announces:
            startup.announce(False)

    def options(self, options: Options) -> Options:
        """Return the options of this worker: only the first one has what exists once."""
        options = replace(options, inherited=self._place.sockets)
        if self.first:
            return options
        websocket = "websocket" in self._place.sockets
        return replace(
            options,
            listen=(),
            http_port=0,
            https_port=0,
            prof_port=0,
            websocket=options.websocket if websocket else WebSocketOptions(),
            # it follows from the routes; more than one tells that there is a cluster
            mqtt=replace(
                options.mqtt,
                default_replicas=max(options.mqtt_replicas, 2 if options.cluster.port else 1),
            ),
            leafnodes=LeafNodeOptions(),
            cluster=ClusterOptions(name=options.cluster.name),
            gateway=GatewayOptions(name=options.gateway.name),
            mapped_by_first_worker=mapped_types(options),
            pid_file="",
            ports_file_dir="",
        )

    def reader(self, read: Callable[[], Options]) -> Callable[[], Options]:
        """Return a function that reads the options of this worker again.

        :param read: reads those of the server.
        """

        def read_options() -> Options:
            options = read()
            check_workers(options)
            return self.options(options)

        self._read_options = read_options
        return read_options

    def create_notifier(self, options: Options, reactor: Any) -> SystemdNotifier | None:
        """Create the part that reports to systemd by way of the supervisor."""

        def send(address: str, text: str) -> None:
            self._channel.send({"do": "notify", "address": address, "text": text})

        if self.first:
            self._notifier = make_notifier(options, reactor, send=send, pid=self.pid)
        return self._notifier

    # IWorker

    def create_registry(self, context: ClientContext, max_closed: int) -> WorkerRegistry:
        """Create the registry of clients, whose ids are unique in all workers."""
        return WorkerRegistry(context, max_closed, self.index, self._place.numbers)

    def create_links(
        self, options: Options, reactor: Any, access: ServerAccess, clients: ClientContext
    ) -> WorkerLinks:
        """Create the links to the other workers."""

        def lost(pid: int) -> None:
            self._channel.send({"do": "reconnect", "pid": pid})

        self._links = WorkerLinks(self.index, lost, options, reactor, access, clients)
        return self._links

    def routes(self) -> list[RouteProtocol]:
        """The connections to the other workers."""
        assert self._links is not None
        return [*self._links.routes.members.routes()]

    def create_gate(self) -> ServerPart:
        """Create the part that starts before the clients: it waits until all workers are ready."""
        return _Part("gate", self._ready)

    def create_end(self) -> ServerPart:
        """Create the last part, whose start ends when all workers serve clients."""

        def start() -> Deferred[None]:
            self._note_accepting()
            return self._arrive(WorkerStage.SERVING).addCallback(lambda _: self._note_accepting())

        def tick() -> None:
            self._note_accepting()
            if self._server is not None:
                overdue = self._server.context.reauthentication.overdue()
                self._place.numbers.unchecked[self.index] = overdue
            if self._pages is not None:
                self._pages.report_overloads()
                self._pages.report_plugins()

        return _Part("end", start, tick)

    def _note_accepting(self) -> None:
        if self._server is not None and not self._server.lacks_descriptors:
            self._place.numbers.accepting[self.index] = int(time.monotonic())

    def problems(self) -> list[HealthProblem]:
        """The other workers that do not accept connections, although the kernel gives them some,
        that cannot check their logins, or whose plugins have problems."""
        now = int(time.monotonic())
        unchecked = [
            LOGINS_UNCHECKED.problem(f"worker {index} could not check {count} logins again")
            for index, count in enumerate(self._place.numbers.unchecked)
            if index != self.index and count
        ]
        down = [
            NOT_ACCEPTING.problem(f"worker {index} has been unable to accept for {now - last} s")
            for index, last in enumerate(self._place.numbers.accepting)
            if index != self.index and now - last > _DOWN
        ]
        return unchecked + down + (self._pages.plugin_problems() if self._pages else [])

    def leave(self, shutdown: Callable[[], None]) -> None:
        """Call ``shutdown`` when lame duck mode has closed the last client of all workers."""
        self._arrive(WorkerStage.LEFT).addCallback(lambda _: shutdown())

    def request_reload(self) -> Steps[None]:
        """Reload the configuration in all workers.

        :raises pubsub.errors.PubSubError: one of them refuses it.
        """
        done: Deferred[None] = Deferred()
        self._waiting.append(done)
        self._channel.send({"do": "reload"})
        yield done
        if self._refusal:
            raise PubSubError(self._refusal)

    def combine(self, page: str, *options: Any) -> Steps[Any]:
        """Create a page about all workers."""
        assert self._pages is not None
        return self._pages.combine(page, *options)

    def _ready(self) -> Deferred[Any]:
        """Wait until this worker and all others know the interest of each other."""
        done: Deferred[Any] = Deferred()
        self._complete.chainDeferred(done)
        done.addCallback(lambda _: self._synchronize())
        done.addCallback(lambda _: self._share_outlines())
        return done.addCallback(lambda _: self._arrive(WorkerStage.READY))

    def _synchronize(self) -> Deferred[Any]:
        assert self._links is not None
        assert self._reports is not None
        self._reports.start()
        return self._links.synchronize()

    def _share_outlines(self) -> Deferred[Any]:
        """Wait until the permissions of this worker's clients cover the streams that exist."""
        assert self._links is not None
        assert self._outlines is not None
        self._outlines.start()
        return self._links.routes.synchronize()

    def _arrive(self, stage: WorkerStage) -> Deferred[None]:
        """Return a Deferred that fires when all workers have arrived at this stage."""
        self._channel.send({"do": "arrived", "stage": stage})
        return self._passed[stage]

    # the supervisor's messages

    def run(self, server: PubSubServer, reactor: Any, outcome: Outcome) -> None:
        """Run the reactor until the server has stopped."""
        self.obey(server, reactor)
        reactor.callWhenRunning(self._open, server, reactor, outcome)
        # The supervisor receives the signals.
        reactor.run(installSignalHandlers=False)

    def obey(self, server: PubSubServer, reactor: Any) -> None:
        """Let the supervisor control the server from now on."""
        assert self._links is not None
        self._server = server
        self._signals = Signals(server, reactor.callFromThread)
        self._pages = WorkerPages(server, self._links.routes, self.index)
        self._reports = AccountReports(
            self.index,
            server.security.access.internal_client(ACCOUNT),
            reactor,
            server.accounts,
            server.context.observer,
        )
        server.context.observer = self._reports
        client = server.security.access.internal_client(ACCOUNT)
        self._outlines = SharedOutlines(self.first, client, server.accounts.outlines)
        reactor.addReader(_Reader(self._channel, self._received, self._abandoned))
        if self._place.pulse:
            # If this worker hangs, its supervisor ends it, and the log shows where it hung.
            faulthandler.enable()
            pulse = LoopingCall(self._channel.send, {"do": "live"})
            pulse.clock = reactor
            pulse.start(self._place.pulse)

    def _open(self, server: PubSubServer, reactor: Any, outcome: Outcome) -> None:
        opened = server.open(lambda: settle(reactor))
        # a first worker that was started again announces only later steps
        opened.addCallbacks(lambda _: startup.announce(self.first), outcome.fail)

    def _received(self, message: dict[str, Any], descriptors: list[int]) -> None:
        assert self._signals is not None
        assert self._links is not None
        match message["do"]:
            case "connect":
                self._links.routes.connect(descriptors[0], dialled=message["dialled"])
            case "connected":
                self._complete.callback(None)
            case "pass":
                self._passed[WorkerStage(message["stage"])].callback(None)
            case "log":
                self._log.warn("{text}", text=message["text"])
            case "signal":
                self._signals.received(message["name"])
            case "prepare":
                ensureDeferred(self._prepare_reload())
            case "apply" | "discard":
                self._end_reload(message["refusal"])

    # reloads

    async def _prepare_reload(self) -> None:
        server = self._server
        assert server is not None
        startup.log_lines(self._log, startup.Line('Trapped "hangup" signal'))
        if self._notifier is not None:
            self._notifier.reload_began()
        refusal = digest = ""
        try:
            options = await server.read_in_background(self._read_options)
            digest = options.config_digest
            self._prepared = server.prepare_reload(options)
        except PubSubError as error:
            refusal = str(error)
        except Exception as error:  # noqa: BLE001  a failed reload must not end a running server
            self._log.failure("Failed to reload server configuration")
            refusal = repr(error)
        self._channel.send({"do": "prepared", "refusal": refusal, "digest": digest})

    def _end_reload(self, refusal: str) -> None:
        """Apply the new configuration, unless a worker has refused it."""
        server, prepared, self._prepared = self._server, self._prepared, None
        assert server is not None
        if not refusal and prepared is not None:
            server.apply_reload(prepared)
        elif prepared is not None:
            prepared.parts.discard()
        if refusal and self.first:
            self._log.error("Failed to reload server configuration: {reason}", reason=refusal)
        if self._notifier is not None:
            self._notifier.reload_ended(refusal)
        self._refusal = refusal
        waiting, self._waiting = self._waiting, []
        for done in waiting:
            done.callback(None)


class _Part(ServerPart):
    """A part that only starts and ticks."""

    def __init__(
        self, name: str, start: Callable[[], Deferred[Any]], tick: Callable[[], None] = lambda: None
    ) -> None:
        self.name = name
        self._start, self._tick = start, tick

    def start(self) -> Deferred[Any]:
        """Wait for the other workers."""
        return self._start()

    def tick(self) -> None:
        """Pass the call on."""
        self._tick()


class _Reader:
    """Reads the supervisor's messages in the reactor (IReadDescriptor)."""

    #: see :class:`pubsub.transport.accepting.RestingPort`
    has_log_prefix = False

    def __init__(
        self,
        channel: Any,
        received: Callable[[dict[str, Any], list[int]], None],
        ended: Callable[[], object],
    ) -> None:
        self.fileno = channel.fileno
        self._receive = channel.receive
        self._received = received
        self._ended = ended

    def doRead(self) -> Any:
        """Read one message."""
        received = self._receive()
        if received is None:
            self._ended()
            return CONNECTION_DONE
        self._received(*received)
        return None

    def connectionLost(self, reason: Any) -> None:
        """Do nothing: the reactor has stopped, or the supervisor has ended."""

    def logPrefix(self) -> str:
        """The name in Twisted's log."""
        return "supervisor"
