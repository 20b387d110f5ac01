"""This package's reactors: Twisted's epoll reactor with other poll loops, in C and in Python.

A process has only one reactor, so the tests run in separate processes.
"""

from __future__ import annotations

import sys

import pytest

from pubsub.transport.reactor import install_if_possible
from tests.support.needs.router import native_backend
from tests.transport.programs import run

needs_epoll = pytest.mark.skipif(sys.platform != "linux", reason="only Linux has epoll")


@pytest.fixture(autouse=True)
def compiled() -> None:
    """Skip the test without the compiled router, which this reactor requires."""
    native_backend()


def test_installed_reactor_is_kept() -> None:
    from twisted.internet import reactor

    assert install_if_possible() is False
    from twisted.internet import reactor as still

    assert still is reactor


@needs_epoll
def test_install_makes_it_the_reactor() -> None:
    assert (
        run(
            "from pubsub.transport.reactor import install_if_possible\n"
            "print(install_if_possible(), install_if_possible())\n"
            "from twisted.internet import reactor, epollreactor\n"
            "print(type(reactor).__name__, isinstance(reactor, epollreactor.EPollReactor))"
        )
        == "True False\nBatchingEPollReactor True"
    )


def test_without_the_extension_install_fails_with_the_reason() -> None:
    hidden = "import sys; sys.modules['pubsub.router.native.poller'] = None\n"
    assert "needs epoll and the compiled extension" in run(
        hidden
        + "from pubsub.transport.reactor import install\n"
        + "try: install()\n"
        + "except Exception as error: print(type(error).__name__, error)"
    )


@pytest.mark.parametrize(
    ("arguments", "disabled"), [("", "1"), ("compiled=False", "")], ids=["extensions", "router"]
)
@needs_epoll
def test_without_the_compiled_router_the_reactor_is_in_python(
    arguments: str, disabled: str
) -> None:
    assert (
        run(
            "from pubsub.transport.reactor import install_if_possible\n"
            f"print(install_if_possible({arguments}))\n"
            "from twisted.internet import reactor\n"
            "print(type(reactor).__name__)",
            PUBSUB_NO_EXTENSIONS=disabled,
        )
        == "True\nPubSubEPollReactor"
    )


def test_twistd_lists_the_reactor() -> None:
    assert "pubsub-epoll" in run(
        "import sys; sys.argv = ['twistd', '--help-reactors']\n"
        "from twisted.scripts.twistd import run; run()"
    )


#: calls from timers and threads, a process, ordinary sockets, and the router's: all at once
BUSY = """
import sys
from pubsub.transport.reactor import install_if_possible
router = sys.argv[1]
install_if_possible(compiled=router == "native")
from twisted.internet import defer, error, protocol, reactor, task, threads, utils
from twisted.internet.endpoints import clientFromString, connectProtocol
from pubsub.config.options import Options
from pubsub.server import PubSubServer

class Client(protocol.Protocol):
    def __init__(self):
        self.text, self.done, self.gone = b"", defer.Deferred(), defer.Deferred()
    def connectionMade(self):
        self.transport.write(b'CONNECT {"verbose":false}\\r\\nSUB a 1\\r\\n')
        for number in range(1000):
            self.transport.write(b"PUB a 3\\r\\n%03d\\r\\n" % number)
    def dataReceived(self, data):
        self.text += data
        if self.text.endswith(b"999\\r\\n") and not self.done.called:
            self.done.callback(self.text.count(b"MSG a 1 3\\r\\n"))
    def connectionLost(self, reason):
        self.gone.callback(reason.check(error.ConnectionDone) is not None)

async def main(reactor):
    server = PubSubServer(Options(host="127.0.0.1", port=-1, router=router), reactor)
    await server.open()
    endpoint = clientFromString(reactor, f"tcp:127.0.0.1:{server.port}")
    client, other = Client(), Client()
    await connectProtocol(endpoint, client)
    print(await client.done)
    print(await threads.deferToThread(lambda: "thread"))
    print((await utils.getProcessOutput(sys.executable, ["-c", "print('child')"])).decode().strip())
    print(await task.deferLater(reactor, 0.01, lambda: "later"))
    await connectProtocol(endpoint, other)
    await other.done
    client.transport.loseConnection()
    print(await client.gone)
    await server.close()
    print(await other.gone, server.registry.alive)

task.react(lambda reactor: defer.ensureDeferred(main(reactor)))
"""


@pytest.mark.parametrize("router", ["native", "python"])
def test_reactor_supports_threads_processes_and_timers(router: str) -> None:
    assert run(BUSY, arguments=(router,)).split() == [
        "1000",
        "thread",
        "child",
        "later",
        "True",
        "True",
        "0",
    ]


@needs_epoll
def test_timers_use_the_monotonic_clock() -> None:
    """Setting the wall clock back does not delay them."""
    script = """
from pubsub.transport.reactor import install
install()
import time
from twisted.internet import reactor
before = time.monotonic()
call = reactor.callLater(5, print)
print(before + 5 <= call.getTime() <= time.monotonic() + 5)
"""
    assert run(script).split() == ["True"]


#: exceptions in the router's handlers end one connection, not the reactor
BROKEN = """
from pubsub.transport.reactor import install
install()
import sys
from twisted.internet import defer, protocol, reactor, task
from twisted.internet.endpoints import clientFromString, connectProtocol
from twisted.logger import globalLogPublisher
from pubsub.client.protocol import ClientProtocol
from pubsub.config.options import Options
from pubsub.server import PubSubServer

failures = []
globalLogPublisher.addObserver(lambda e: failures.append(e) if "failure" in e else None)

class Client(protocol.Protocol):
    def __init__(self): self.gone = defer.Deferred()
    def connectionLost(self, reason): self.gone.callback(None)

def broken(self): raise ZeroDivisionError("broken")
ClientProtocol.pong_received = broken

async def main(reactor):
    server = PubSubServer(Options(host="127.0.0.1", port=-1, router="native"), reactor)
    await server.open()
    endpoint = clientFromString(reactor, f"tcp:127.0.0.1:{server.port}")
    client = Client()
    await connectProtocol(endpoint, client)
    client.transport.write(b"PONG\\r\\n")
    await client.gone
    print(len(failures), [e["failure"].type.__name__ for e in failures])
    await connectProtocol(endpoint, Client())
    await server.close()
    print(server.registry.totals.connections)

task.react(lambda reactor: defer.ensureDeferred(main(reactor)))
"""


@needs_epoll
def test_exception_closes_one_connection_and_is_logged() -> None:
    assert run(BROKEN) == "1 ['ZeroDivisionError']\n2"
