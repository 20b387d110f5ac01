"""The processes of one side: a single server or a cluster, and those on the way to it."""

from __future__ import annotations

import time
from collections.abc import Mapping, Sequence
from pathlib import Path

from pubsub.testing.child import START_TIMEOUT, ServerFailed
from tests.oracle.connection import Connection
from tests.oracle.setups import Site
from tests.support import servers

_STREAMS = "jsz?accounts=1&streams=1&consumers=1"


class Server(servers.Server):
    """A server whose clients choose one of its two workers, if it has any."""

    has_workers = False

    def is_on_worker(self, cid: int, worker: int) -> bool:
        """Whether that worker has a client, if there are workers. The streams are on worker 0."""
        return not self.has_workers or (cid - 1) % 2 == worker

    def connect(self, options: Mapping[str, str], worker: int = 0) -> Connection:
        while True:
            connection = Connection(self.port, options)
            if self.is_on_worker(connection.info["client_id"], worker):
                return connection
            connection.close()


class Servers(servers.Processes):
    """:ivar homes: those with JetStream. Observers use the first one, whichever one leads.
    :ivar entry: that of the clients.
    """

    def __init__(self, command: Sequence[str], directory: Path, site: Site, *, ours: bool) -> None:
        super().__init__(directory, Server)
        self._site, self._ours = site, ours
        count, way = site.setup.servers, site.way
        self._clusters = {f"n{n}": "X" if count > 1 else "" for n in range(count)} | {**way.others}
        variables = servers.UNCOMPILED if ours and not site.setup.compiled else {}
        # leaf nodes start after their hubs
        for name in sorted(self._clusters, key=way.hubs.__contains__):
            server = self.add(name, self._config(name), command=command, variables=variables)
            server.has_workers = ours and way.has_workers
        self.homes = [self.servers[f"n{n}"] for n in range(count)]
        self.entry = self.servers[way.entry]

    @property
    def log(self) -> str:
        """The end of each log."""
        return "\n".join(server.log[-3000:] for server in self.servers.values())

    def _config(self, name: str) -> str:
        blocks = self._links(name)
        if self._site.setup.servers > 1:
            blocks |= {"server_tags": ["a"], "http": "127.0.0.1:-1"}
        config = self._site.config(self.directory / name, ours=self._ours, name=name)
        return servers.as_text(config, blocks)

    def _links(self, name: str) -> dict[str, object]:
        own, hubs = self._clusters[name], self._site.way.hubs
        blocks: dict[str, object] = {}
        members = [each for each, cluster in self._clusters.items() if own and cluster == own]
        if len(members) > 1:
            blocks |= self.cluster(name, members[:3], own)
        entries = {cluster: each for each, cluster in self._clusters.items() if cluster}
        if own and len(entries) > 1:
            blocks |= self.gateway(name, own, entries)
        if name in hubs:
            hub = self.address(hubs[name], "leafnodes")
            remotes = [{"url": f"nats://{each}:p@{hub}", "account": each} for each in "AB"]
            blocks["leafnodes"] = {"remotes": remotes}
        elif name in hubs.values():
            blocks["leafnodes"] = {"listen": self.address(name, "leafnodes")}
        return blocks

    def configure(self, *, reload: bool) -> None:
        """Write the configuration that the site has now. The other servers have no limits to
        apply, and with nats-server a reload would end their access to JetStream."""
        for server in self.homes:
            config = self._config(server.directory.name)
            (server.directory / "server.conf").write_text(config, encoding="utf-8")
            if reload:
                server.reload(config)

    def start_all(self) -> None:
        for server in self.servers.values():
            server.start()
        self.wait()

    def wait(self) -> None:
        """Wait until the servers are one JetStream, and each stream and consumer has a leader."""
        deadline = time.monotonic() + START_TIMEOUT
        while len(self.homes) > 1 and not self._is_ready():
            if time.monotonic() > deadline:
                raise ServerFailed(f"the cluster is not ready: {self.log}")
            time.sleep(0.1)

    def _is_ready(self) -> bool:
        if not self.meta_leader(*(each.directory.name for each in self.homes)):
            return False
        streams = [
            stream
            for server in self.homes
            for account in server.page(_STREAMS).get("account_details", ())
            for stream in account.get("stream_detail", ())
        ]
        consumers = [each for stream in streams for each in stream.get("consumer_detail", ())]
        have_leaders = all(each.get("cluster", {}).get("leader") for each in streams + consumers)
        return have_leaders and not any(each.health() for each in self.homes)

    def stop(self) -> None:
        """:raises ServerFailed: one has logged an exception, or does not end."""
        for server in self.servers.values():
            server.stop()

    def kill(self) -> None:
        for server in self.servers.values():
            server.kill()
