"""``python -m bench.hub.sites PORT COUNT DIRECTORY``: real leaf nodes, all in one process.

Each has its own domain and the stream ``OUT``. For each line of the input, each stores a message.
"""

from __future__ import annotations

import gc
import json
import sys
from typing import Any

from twisted.internet.task import react
from twisted.internet.threads import deferToThread

from pubsub.config.build import configure
from pubsub.router.internal import InternalClient
from pubsub.server import PubSubServer

_SITE = """server_name: site{0}, listen: "127.0.0.1:-1"
jetstream {{ domain: site{0}, store_dir: "{2}/site{0}" }}
leafnodes {{ remotes: [{{ url: "nats://127.0.0.1:{1}", compression: off, first_info_timeout: 60s }}]
             dial_timeout: 60s }}"""
_TIMEOUT = 120.0


async def _run(reactor: Any, port: str, count: str, directory: str) -> None:
    # a collection would pause all sites at once
    gc.disable()
    clients = []
    for number in range(int(count)):
        options = configure(text=_SITE.format(number, port, directory)).options
        server = PubSubServer(options, reactor)
        await server.open()
        clients.append(InternalClient(server.router, "$G", reactor))
        stream = {"name": "OUT", "subjects": [f"out.{number}"], "storage": "memory"}
        await clients[-1].request(
            b"$JS.API.STREAM.CREATE.OUT", json.dumps(stream).encode(), _TIMEOUT
        )
    while await deferToThread(sys.stdin.readline):  # type: ignore[no-untyped-call]
        for number, client in enumerate(clients):
            client.publish(b"out.%d" % number, b"reading")
        print("stored", flush=True)


if __name__ == "__main__":
    react(_run, sys.argv[1:])
