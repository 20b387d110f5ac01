"""Servers with a gateway, and their clients."""

from __future__ import annotations

from contextlib import ExitStack, closing

import pytest

from pubsub.embed import serve
from pubsub.server import PubSubServer
from tests.http_gateway.caller import Caller, basic
from tests.mqtt.device import Nats


class Lab:
    """An embedded server. Everything is closed at the end of the test."""

    def __init__(self, stack, directory):
        self.stack, self._path = stack, directory / "server.conf"

    def start(self, config, **options):
        self._path.write_text(config)
        self.server = self.stack.enter_context(serve(self._path, **options))
        return self

    def reload(self, config):
        self._path.write_text(config)
        self.server.submit(PubSubServer.reload).result()

    def caller(self, user="", authorization="", tls=None, server=None):
        url = (server or self.server).http_gateway_url
        return self.stack.enter_context(
            closing(Caller(url, basic(user) if user else authorization, tls))
        )

    def nats(self, user="", subject=""):
        client = self.stack.enter_context(Nats(self.server.port, user))
        if subject:
            client.subscribe(subject)
        return client

    def gateway(self, look):
        """Call a function with the server's part, in its thread."""
        return self.server.submit(lambda server: look(server.part("http_gateway")._part)).result()


@pytest.fixture
def lab(tmp_path):
    with ExitStack() as stack:
        yield Lab(stack, tmp_path)


@pytest.fixture(scope="module")
def shared_lab(tmp_path_factory):
    with ExitStack() as stack:
        yield Lab(stack, tmp_path_factory.mktemp("gateway"))
