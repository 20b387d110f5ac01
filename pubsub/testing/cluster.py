"""A cluster with replicated streams, in child processes, that a test can make fail.

Without pytest::

    with ChildCluster(tmp_path) as cluster:
        create_stream(cluster.urls, "ORDERS", replicas=3)
        cluster.leader("ORDERS").kill()

All routes pass :mod:`pubsub.testing.relays`. The state comes from the monitoring pages, so the
cluster needs no user in the accounts of a test.
"""

from __future__ import annotations

import json
import os
import socket
import sys
import time
from collections.abc import Callable, Sequence
from contextlib import ExitStack, closing
from http.client import HTTPConnection, HTTPException
from itertools import permutations
from pathlib import Path
from types import TracebackType
from typing import Any, TypeVar

from pubsub.consensus.library import missing
from pubsub.testing.child import OWN_COMMAND, START_TIMEOUT, ChildServer, ServerFailed
from pubsub.testing.relays import RouteRelays

__all__ = ["ChildCluster", "ClusterServer"]

_T = TypeVar("_T")

#: Seconds between two looks at the servers, each of which takes them a few milliseconds.
_INTERVAL = 0.02
#: Seconds for a monitoring page. Another thread may pause the server during the request.
_PAGE_TIMEOUT = 5.0
#: lines of each log in an error
_LOG_LINES = 15
_STREAMS = "/jsz?accounts=true&streams=true"


class _NotYet(Exception):
    """The text says what is missing."""


class ClusterServer(ChildServer):
    """One server of a cluster. Its ``name`` is ``n1``, ``n2``…"""

    _forks_at_once = True

    def __init__(
        self,
        directory: Path,
        config: str | os.PathLike[str],
        args: Sequence[str],
        command: Sequence[str],
        http_port: int,
        size: int = 3,
    ) -> None:
        directory.mkdir(exist_ok=True)
        self.name = directory.name
        args = ["-n", self.name, "-m", str(http_port), *args]
        self._http_port, self._cluster_size = http_port, size
        super().__init__(directory, config, args, command, jetstream=True)

    def __repr__(self) -> str:
        return f"<ClusterServer {self.name}>"

    def reload(self, config: str | os.PathLike[str]) -> None:
        """Replace the configuration. The server keeps its place in the cluster."""
        super().reload(config)

    def reset(self) -> None:
        """Refuse: only the whole cluster can be reset."""
        raise ServerFailed(f"cannot reset {self.name} alone; use reset() of its cluster")

    def _completed(self, config: str) -> str:
        """Shorten the grace period of lame duck mode, for which a test would wait ten seconds."""
        option = "lame_duck_grace_period"
        return config if option in config else f'{config}\n{option}: "1s"\n'

    def _page(self, path: str) -> Any:
        try:
            # not urllib, which would use the proxy of the environment
            with closing(HTTPConnection(self.host, self._http_port, _PAGE_TIMEOUT)) as connection:
                connection.request("GET", path)
                answer = connection.getresponse()
                body = answer.read()
        except (OSError, HTTPException) as error:
            raise _NotYet(f"{self.name} does not answer: {error}") from None
        if answer.status in (401, 404):
            raise ServerFailed(
                f"{self.name} answers {path} with status {answer.status}: the configuration of a "
                "test cluster cannot have http_users or http_base_path"
            )
        if answer.status != 200:
            raise _NotYet(f"{self.name} answers {path} with {body.decode(errors='replace')}")
        return json.loads(body)


class ChildCluster:
    """Servers with JetStream that replicate streams among each other.

    :param directory: an existing directory, in which each server gets one.
    :param config: text in nats-server's configuration language, or the path of a production
        configuration, for each server.
    :param size: the number of servers.
    :param command: the program. nats-server works too.
    """

    #: all servers, also those that are not running
    servers: list[ClusterServer]

    def __init__(
        self,
        directory: str | os.PathLike[str],
        config: str | os.PathLike[str] | None = None,
        *,
        size: int = 3,
        command: Sequence[str] = OWN_COMMAND,
    ) -> None:
        if sys.platform == "win32":
            raise ServerFailed(
                "a test cluster does not run on Windows itself; run these tests in WSL, the "
                "Windows Subsystem for Linux (wsl --install), or skip them"
            )
        if size < 2:
            raise ValueError(f"a cluster needs at least 2 servers, not {size}")
        self.servers = []
        self._directory, self._config = Path(directory), config or ""
        self._size, self._command = size, command
        self._relays: RouteRelays | None = None
        self._resources = ExitStack()
        self._separated: Sequence[ChildServer] = ()
        self._route_ports: list[int] = []

    @property
    def urls(self) -> list[str]:
        """The URLs of all servers, for clients. They stay the same after restarts."""
        return [server.url for server in self.servers]

    # failures

    def leader(
        self, stream: str, *, account: str | None = None, timeout: float = 30.0
    ) -> ClusterServer:
        """Return the leader of a stream. During an election, wait for its result.

        The leader is running, is not paused, and reaches a majority of the replicas that names it.

        :param stream: its name; ``KV_x`` for the key-value bucket ``x``.
        :param account: needed if several accounts have a stream with this name.
        :raises ServerFailed: there is no such stream, or it has no leader, after ``timeout``
            seconds.
        """
        __tracebackhide__ = True
        what = f"the stream {stream!r} has no leader"
        return self._wait(lambda: self._find_leader(stream, account), timeout, what)

    def partition(self, *servers: ChildServer) -> None:
        """Separate these servers from the others, in place of an earlier partition.

        As after a cut cable, nothing arrives and no connection is closed. Clients still reach all
        servers.
        """
        if any(server not in self.servers for server in servers):
            raise ValueError(f"partition takes servers of this cluster, not {servers}")
        if not 0 < len(set(servers)) < len(self.servers):
            raise ValueError("a partition needs at least one server on each side")
        self._separate(servers)

    def heal(self) -> None:
        """End the partition. The bytes that it has held back arrive now."""
        self._separate(())

    def _separate(self, servers: Sequence[ChildServer]) -> None:
        if self._relays is None:
            raise ServerFailed("the cluster is not running")
        self._separated = servers
        pairs = permutations(enumerate(self.servers), 2)
        self._relays.block({(a, b) for (a, one), (b, two) in pairs if not self._reaches(one, two)})

    def _reaches(self, one: ChildServer, other: ChildServer) -> bool:
        return (one in self._separated) == (other in self._separated)

    def wait_until_ready(self, timeout: float = START_TIMEOUT) -> None:
        """Wait until all servers are connected and healthy, and all replicas have caught up.

        :raises ServerFailed: a server is stopped, paused or separated, or the time is over.
        """
        __tracebackhide__ = True
        self._wait(self._check_ready, timeout, "the cluster is not ready")

    # the state of the servers

    def _wait(self, look: Callable[[], _T], timeout: float, what: str) -> _T:
        __tracebackhide__ = True
        deadline = time.monotonic() + timeout
        while True:
            try:
                return look()
            except _NotYet as reason:
                if time.monotonic() >= deadline:
                    raise self._failure(f"{what} after {timeout:g} s: {reason}") from None
            time.sleep(_INTERVAL)

    def _failure(self, text: str) -> ServerFailed:
        lines = [text]
        for server in self.servers:
            lines += [f"the end of {server.log_path}:", *server.log.splitlines()[-_LOG_LINES:]]
        return ServerFailed("\n".join(lines))

    def _find_leader(self, stream: str, account: str | None) -> ClusterServer:
        found = [
            (server, owner, group)
            for server in self.servers
            if server.running and not server.paused
            for (owner, name), group in _groups(server._page(_STREAMS)).items()
            if name == stream and account in (None, owner)
        ]
        if len(accounts := sorted({owner for _, owner, _ in found})) > 1:
            raise ValueError(f"the accounts {accounts} have a stream {stream!r}: pass account")
        named = {server: group.get("leader") for server, _, group in found}
        for server, _, group in found:
            votes = [s for s in named if named[s] == server.name and self._reaches(s, server)]
            others = len(group.get("replicas") or ())
            hands_over = server._leaving and others
            if server in votes and 2 * len(votes) > 1 + others and not hands_over:
                return server
        views = [f"{server.name} names {name or 'none'}" for server, name in named.items()]
        raise _NotYet(", ".join(views) or "no running server has it")

    def _check_ready(self) -> None:
        if self._separated:
            raise ServerFailed("the cluster cannot become ready before heal()")
        for server in self.servers:
            if server.paused or not server.running:
                state = "paused" if server.paused else "not running"
                raise self._failure(f"the cluster cannot become ready: {server.name} is {state}")
        leaders: dict[object, str] = {}
        for server in self.servers:
            page = server._page(_STREAMS)
            catalog = page.get("meta_cluster") or {}
            for key, group in (("the catalog", catalog), *_groups(page).items()):
                leader = group.get("leader")
                if not leader or leaders.setdefault(key, leader) != leader:
                    raise _NotYet(f"the servers have not agreed on a leader of {key}")
                replicas = group.get("replicas") or ()
                current = sum(each["current"] and not each.get("pending") for each in replicas)
                wanted = self._size - 1 if group is catalog else len(replicas)
                if leader == server.name and current < wanted:
                    raise _NotYet(f"a replica of {key} has not caught up")
        self._check_routes()
        # last, since each failure is a warning in the log
        for server in self.servers:
            server._page("/healthz")

    def _check_routes(self) -> None:
        __tracebackhide__ = True
        for server in self.servers:
            if not server.running:
                raise server._failure("has ended")
        for server in self.servers:
            # each account uses one connection of the pool, and the catalog none of them
            pool = max(server._page("/varz").get("cluster", {}).get("pool_size", 1), 1)
            routes = sum(not each.get("account") for each in server._page("/routez")["routes"])
            if routes < pool * (self._size - 1):
                raise _NotYet(f"{server.name} lacks routes")

    # start and end

    def start(self) -> ChildCluster:
        """Start the servers, and wait until the cluster is ready.

        The servers end with this process, even if that is killed.

        :raises ServerFailed: a server does not start, or the package was built without Go.
        """
        __tracebackhide__ = True
        if self._relays is not None:
            raise ServerFailed("the cluster is already running")
        if tuple(self._command) == OWN_COMMAND and (problem := missing()):
            raise ServerFailed(problem)
        try:
            self._create_servers()
            self._start_servers()
        except BaseException:
            self._end()
            raise
        return self

    def _create_servers(self) -> None:
        # The servers announce a port that refuses connections, so that no route avoids the relays.
        common = ["--cluster_name", "test", "--cluster_advertise", f"127.0.0.1:{self._reserve()}"]
        self._route_ports = [self._reserve() for _ in range(self._size)]
        self.servers = []
        for own, port in enumerate(self._route_ports):
            args = [*common, "-p", str(self._reserve())]
            args += ["--cluster", f"nats://127.0.0.1:{port}", "--routes", ""]
            directory = self._directory / f"n{own + 1}"
            server = ClusterServer(
                directory, self._config, args, self._command, self._reserve(), self._size
            )
            self.servers.append(server)
            self._resources.callback(server.kill)

    def _start_servers(self) -> None:
        """Start all servers with new relays, in which no bytes of earlier servers wait."""
        __tracebackhide__ = True
        self._close_relays()
        relays = self._relays = RouteRelays()
        for own, server in enumerate(self.servers):
            others = [each for each in enumerate(self._route_ports) if each[0] != own]
            urls = [f"nats://127.0.0.1:{relays.relay(own, *other)}" for other in others]
            server._args[server._args.index("--routes") + 1] = ",".join(urls)
        with relays.one_way():
            for server in self.servers:
                server._begin_start(server._first)
            self._wait(self._check_routes, START_TIMEOUT, "the servers are not connected")
        for server in self.servers:
            server._await_start()
        self.wait_until_ready()

    def reset(self) -> None:
        """Return the cluster to its state after the start, and wait until it is ready.

        New processes replace all servers, also the killed, paused and separated ones. They have the
        same URLs, the first configuration and empty stores.

        :raises ServerFailed: a store is outside ``directory``, and nothing was changed. Or a server
            had died or logged an exception, and the cluster was reset all the same.
        """
        __tracebackhide__ = True
        if self._relays is None:
            raise ServerFailed("the cluster is not running")
        plans = [(server, *server._plan_reset()) for server in self.servers]
        failures = [server._end_for_reset(options) for server, options, _ in plans]
        for server, _, state in plans:
            server._restore(state)
        self._start_servers()
        if failure := next(filter(None, failures), None):
            raise failure

    def _reserve(self) -> int:
        """Return a free port. Linux gives it to no other test, even while its server is down."""
        holder = self._resources.enter_context(socket.socket())
        holder.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        holder.bind(("127.0.0.1", 0))
        port: int = holder.getsockname()[1]
        if sys.platform != "linux":
            # the server could not listen beside it
            holder.close()
        return port

    def stop(self) -> None:
        """End all servers.

        :raises ServerFailed: a server had died, ends with an error, or has logged an exception.
        """
        __tracebackhide__ = True
        if self._relays is None:
            return
        try:
            # a server that stops waits for the others to take over
            self.heal()
            for server in self.servers:
                server.resume()
            for server in self.servers:
                server.stop()
        finally:
            self._end()

    def _end(self) -> None:
        try:
            self._resources.close()
        finally:
            self._close_relays()

    def _close_relays(self) -> None:
        relays, self._relays, self._separated = self._relays, None, ()
        if relays is not None:
            relays.close()

    def __enter__(self) -> ChildCluster:
        return self.start()

    def __exit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        traceback: TracebackType | None,
    ) -> None:
        if kind is None:
            self.stop()
        else:
            self._end()


def _groups(page: Any) -> dict[tuple[str, str], Any]:
    """Return leader and replicas of the streams on a server, by account and name."""
    return {
        (account["name"], stream["name"]): stream.get("cluster") or {}
        for account in page.get("account_details") or ()
        for stream in account.get("stream_detail") or ()
    }
