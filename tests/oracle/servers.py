"""The processes of one side: a single server, or a cluster."""

from __future__ import annotations

import json
import time
from collections.abc import Mapping, Sequence
from pathlib import Path
from urllib.error import HTTPError
from urllib.request import urlopen

from pubsub.testing.child import START_TIMEOUT, ChildServer, ServerFailed
from tests.oracle.connection import Connection
from tests.oracle.setups import Site
from tests.ports import free_port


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
    """All clients use the first server, whichever one leads."""

    def __init__(self, command: Sequence[str], directory: Path, site: Site, *, ours: bool) -> None:
        self._site, self._ours = site, ours
        count = site.setup.servers
        self._routes = [free_port() for _ in range(count)] if count > 1 else []
        self._all = []
        for number in range(count):
            own = directory / f"n{number}"
            own.mkdir(parents=True)
            self._all.append(Server(own, self._config(number, own), command=command))
            self._all[-1].compiled = site.setup.compiled or not ours

    @property
    def port(self) -> int:
        return self._all[0].port

    @property
    def log(self) -> str:
        """The end of each log."""
        return "\n".join(server.log[-3000:] for server in self._all)

    def _config(self, number: int, directory: Path) -> str:
        if not self._routes:
            return self._site.config(directory, ours=self._ours)
        routes = json.dumps([f"nats://127.0.0.1:{port}" for port in self._routes])
        return self._site.config(directory, ours=self._ours, name=f"n{number}") + (
            f'cluster {{ name: X, listen: "127.0.0.1:{self._routes[number]}", routes: {routes} }}\n'
            'server_tags: [a], http: "127.0.0.1:-1"\n'
        )

    def configure(self, *, reload: bool) -> None:
        """Write the configuration that the site has now."""
        for number, server in enumerate(self._all):
            config = self._config(number, server.directory)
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
        while self._routes and not all(map(self._is_ready, self._all)):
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
            and (not leads or len(others) == len(self._all) - 1)
            and server.page("healthz")["status"] == "ok"
        )

    def stop(self) -> None:
        """:raises ServerFailed: one has logged an exception, or does not end."""
        for server in self._all:
            server.stop()

    def kill(self) -> None:
        for server in self._all:
            server.kill()
