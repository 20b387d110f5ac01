"""The processes of one side: a single server or a cluster, and those on the way to it."""

from __future__ import annotations

import json
import time
from collections import defaultdict
from collections.abc import Mapping, Sequence
from pathlib import Path
from urllib.error import HTTPError
from urllib.request import urlopen

from pubsub.testing.child import START_TIMEOUT, ChildServer, ServerFailed
from tests.oracle.connection import Connection
from tests.oracle.setups import Site
from tests.support.ports import free_port


class Server(ChildServer):
    """A server that can run without compiled modules, or with two workers."""

    compiled = True
    has_workers = False

    def _environment(self) -> dict[str, str]:
        return super()._environment() | ({} if self.compiled else {"PUBSUB_NO_EXTENSIONS": "1"})

    def is_on_worker(self, cid: int, worker: int) -> bool:
        """Whether that worker has a client, if there are workers. The streams are on worker 0."""
        return not self.has_workers or (cid - 1) % 2 == worker

    def connect(self, options: Mapping[str, str], worker: int = 0) -> Connection:
        while True:
            connection = Connection(self.port, options)
            if self.is_on_worker(connection.info["client_id"], worker):
                return connection
            connection.close()

    def page(self, path: str) -> dict:
        try:
            with urlopen(f"{self.http_url}/{path}", timeout=START_TIMEOUT) as answer:
                return json.load(answer)
        except HTTPError as error:
            with error:
                return json.load(error)


class Servers:
    """:ivar homes: those with JetStream. Observers use the first one, whichever one leads.
    :ivar entry: that of the clients.
    """

    def __init__(self, command: Sequence[str], directory: Path, site: Site, *, ours: bool) -> None:
        self._site, self._ours = site, ours
        count, way = site.setup.servers, site.way
        self._clusters = {f"n{n}": "X" if count > 1 else "" for n in range(count)} | {**way.others}
        #: by server and kind of link
        self._addresses: dict[tuple[str, str], str] = defaultdict(
            lambda: f"127.0.0.1:{free_port()}"
        )
        servers = {}
        for name in self._clusters:
            own = directory / name
            own.mkdir(parents=True)
            server = servers[name] = Server(own, self._config(own), command=command)
            server.compiled = site.setup.compiled or not ours
            server.has_workers = ours and way.has_workers
        self.homes, self.entry = [*servers.values()][:count], servers[way.entry]
        # leaf nodes start after their hubs
        self._all = [servers[name] for name in sorted(servers, key=way.hubs.__contains__)]

    @property
    def log(self) -> str:
        """The end of each log."""
        return "\n".join(server.log[-3000:] for server in self._all)

    def _config(self, directory: Path) -> str:
        blocks = self._links(directory.name)
        if self._site.setup.servers > 1:
            blocks |= {"server_tags": ["a"], "http": "127.0.0.1:-1"}
        config = self._site.config(directory, ours=self._ours, name=directory.name)
        return config + "".join(f"{key}: {json.dumps(value)}\n" for key, value in blocks.items())

    def _links(self, name: str) -> dict[str, object]:
        at, own, hubs = self._addresses, self._clusters[name], self._site.way.hubs
        blocks: dict[str, object] = {}
        members = [each for each, cluster in self._clusters.items() if own and cluster == own]
        if len(members) > 1:
            routes = [f"nats://{at[each, 'route']}" for each in members[:3]]
            blocks["cluster"] = {"name": own, "listen": at[name, "route"], "routes": routes}
        gates = {cluster: at[each, "gate"] for each, cluster in self._clusters.items() if cluster}
        if own and len(gates) > 1:
            known = [{"name": each, "url": f"nats://{url}"} for each, url in gates.items()]
            blocks["gateway"] = {"name": own, "listen": at[name, "gate"], "gateways": known}
        if name in hubs:
            hub = at[hubs[name], "leaf"]
            remotes = [{"url": f"nats://{each}:p@{hub}", "account": each} for each in "AB"]
            blocks["leafnodes"] = {"remotes": remotes}
        elif name in hubs.values():
            blocks["leafnodes"] = {"listen": at[name, "leaf"]}
        return blocks

    def configure(self, *, reload: bool) -> None:
        """Write the configuration that the site has now. The other servers have no limits to
        apply, and with nats-server a reload would end their access to JetStream."""
        for server in self.homes:
            config = self._config(server.directory)
            (server.directory / "server.conf").write_text(config, encoding="utf-8")
            if reload:
                server.reload(config)

    def start(self) -> None:
        for server in self._all:
            server.start()
        self.wait()

    def wait(self) -> None:
        """Wait until the servers are one JetStream, and each stream and consumer has a leader."""
        deadline = time.monotonic() + START_TIMEOUT
        while len(self.homes) > 1 and not all(map(self._is_ready, self.homes)):
            if time.monotonic() > deadline:
                raise ServerFailed(f"the cluster is not ready: {self.log}")
            time.sleep(0.1)

    def _is_ready(self, server: Server) -> bool:
        page = server.page("jsz?accounts=1&streams=1&consumers=1")
        meta = page.get("meta_cluster", {})
        streams = [
            stream
            for account in page.get("account_details", ())
            for stream in account.get("stream_detail", ())
        ]
        consumers = [each for stream in streams for each in stream.get("consumer_detail", ())]
        groups = [meta, *(each.get("cluster", {}) for each in (*streams, *consumers))]
        others = [each for each in meta.get("replicas") or () if each["current"]]
        leads = meta.get("leader") == server.directory.name
        return (
            all(group.get("leader") for group in groups)
            and (not leads or len(others) == len(self.homes) - 1)
            and server.page("healthz")["status"] == "ok"
        )

    def stop(self) -> None:
        """:raises ServerFailed: one has logged an exception, or does not end."""
        for server in self._all:
            server.stop()

    def kill(self) -> None:
        for server in self._all:
            server.kill()
