"""A real exception in a real server fails the test that uses it, with the default log settings."""

import pytest

from pubsub.testing.child import ChildServer, ServerFailed
from pubsub.testing.logged import logged_exception
from tests.support.client import Client, pub
from tests.support.patience import wait_for

PLUGIN = """
from zope.interface import implementer
from twisted.internet.defer import fail
from twisted.plugin import IPlugin
from pubsub.interfaces import IMessageHookPlugin

def planted():
    raise KeyError("a planted bug")

class Hook:
    def __init__(self, server):
        self.server = server

    def publishing(self, link, subject, reply, headers, payload):
        if subject == b"hook":
            planted()
        if subject == b"timer":
            self.server.clock.callLater(0, planted)
        if subject == b"deferred":
            fail(KeyError("a planted bug"))
        return True

@implementer(IPlugin, IMessageHookPlugin)
class Plugin:
    name = "buggy"

    def create(self, options, server):
        return Hook(server)

buggy = Plugin()
"""


@pytest.fixture(scope="module")
def plugins(tmp_path_factory):
    place = tmp_path_factory.mktemp("plugins")
    (place / "twisted/plugins").mkdir(parents=True)
    (place / "twisted/plugins/buggy_plugin.py").write_text(PLUGIN)
    return place


@pytest.fixture
def publish(plugins, tmp_path, monkeypatch):
    """Return a function that starts a server with the hook, and publishes on a subject."""
    monkeypatch.syspath_prepend(plugins)
    servers = []

    def publish(subject, config=""):
        server = ChildServer(tmp_path, f"hooks: [buggy]\n{config}")
        servers.append(server)
        server.start()
        with Client(server.port).connect() as client:
            client.run(pub(subject))
        return server

    yield publish
    for server in servers:
        server.kill()


@pytest.mark.parametrize(
    ("subject", "config", "end"),
    [
        ("hook", "", "stop"),
        ("hook", "", "reset"),
        ("timer", "", "stop"),
        ("deferred", "", "stop"),
        ("timer", "log_format: json", "stop"),
    ],
)
def test_exception_fails_the_end_of_a_server(publish, subject, config, end):
    server = publish(subject, config)
    wait_for(lambda: "a planted bug" in server.log, "the exception")
    with pytest.raises(ServerFailed, match=r"(?s)logged an exception.*a planted bug"):
        getattr(server, end)()


@pytest.mark.parametrize("end", ["stop", "reset"])
def test_exception_in_a_log_file_fails_only_the_server_that_wrote_it(publish, tmp_path, end):
    config = f"log_file: '{tmp_path / 'own.log'}'"
    server = publish("hook", config)
    wait_for(lambda: "a planted bug" in (tmp_path / "own.log").read_text(), "the exception")
    with pytest.raises(ServerFailed, match=r"(?s)logged an exception.*a planted bug"):
        getattr(server, end)()
    server.stop()
    publish("other", config).stop()


def test_server_without_an_exception_stops(publish):
    server = publish("other")
    server.stop()
    assert logged_exception(server.log) == ""


def test_report_begins_with_the_line_of_the_exception():
    log = "[1] [ERR] refused\n[1] [ERR] Hook failed: KeyError [exception]\n[1] [INF] more\n"
    assert logged_exception(log) == log.partition("\n")[2]
