"""A stream at a leaf node and its copy at the hub."""

from __future__ import annotations

from copy import deepcopy
from random import Random
from typing import Any

from tests.simulation.cluster import Cluster

_CONFIG = """
server_name: {0}
jetstream {{ domain: {0}, store_dir: "/store", max_file_store: 1GB, max_memory_store: 1GB }}
accounts {{ A {{ jetstream: enabled, users: [{{user: A, password: secret}}] }} }}
leafnodes {{ {1} }}
"""
_REMOTE = 'remotes [{url: "nats://A:secret@192.0.2.1:7422", account: A}]'
_ORIGIN = {"name": "O", "external": {"api": "$JS.site.API"}}


class Pair:
    """The stream O of a site, and its copy M at the hub."""

    def __init__(self, cluster: Cluster) -> None:
        self.cluster, self.advance = cluster, cluster.advance
        self.hub, self.site = cluster
        self.hub.config = _CONFIG.format("hub", 'listen: "192.0.2.1:7422"')
        self.site.config = _CONFIG.format("site", _REMOTE)
        self.sent: list[bytes] = []

    def start(self, retention: str = "limits", **config: Any) -> None:
        self.hub.start()
        self.site.start()
        self.cluster.until(self.site.server.leafs.linked)
        self.ask(self.site, "CREATE.O", name="O", subjects=["o"], retention=retention, **config)

    def ask(self, machine: Any, verb: str, **body: Any) -> Any:
        answer = self.cluster.client(machine).request(f"STREAM.{verb}", body)
        assert "error" not in answer, answer
        return answer

    def copy(self, verb: str = "CREATE", **config: Any) -> None:
        self.ask(
            self.hub,
            f"{verb}.M",
            name="M",
            **(config if "mirror" in config else {"sources": [_ORIGIN], **config}),
        )

    def store(self, count: int, size: int = 8) -> None:
        for _ in range(count):
            self.sent.append(Random(len(self.sent)).randbytes(size))
            assert self.cluster.client(self.site).publish("o", self.sent[-1])["seq"]

    def save(self) -> Any:
        self.advance(3)
        self.site.crash()
        image = deepcopy(self.site.disk)
        self.site.start()
        self.advance(4)
        return image

    def restore(self, image: Any, count: int, skew: float = 0.0) -> None:
        """The site stores messages before it is connected again, and the hub restarts."""
        self.advance(3)
        self.hub.crash()
        self.site.crash()
        self.site.disk, self.site.skew = image, skew
        self.site.start()
        self.advance(1)
        self.store(count)
        self.hub.start()
        self.advance(8)

    @property
    def copies(self) -> list[bytes]:
        store = self.hub.server.jetstream.accounts["A"].streams["M"].stream.store  # type: ignore[union-attr]
        return [each.payload for each in map(store.load, range(1, store.last_seq + 1)) if each]

    @property
    def error(self) -> str:
        info = self.ask(self.hub, "INFO.M")
        (origin,) = info.get("sources") or [info["mirror"]]
        return str(origin.get("error", {}).get("description", ""))

    @property
    def traffic(self) -> Any:
        """The counters of the site's connection, which is its first one."""
        assert not self.logged("Leafnode connection closed")
        return self.site.server.leafs.linked()[0].describe().counters

    @property
    def warnings(self) -> list[str]:
        service: Any = self.hub.server.jetstream
        return [each.condition.name for each in service.problems()]

    def logged(self, text: str) -> int:
        return sum(text in line for line in self.cluster.log)
