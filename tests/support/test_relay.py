"""Each fault of the relay, as both ends of a connection see it."""

import socket
from contextlib import ExitStack
from select import select

import pytest

from tests.support.client import Wire, dial
from tests.support.patience import PATIENCE
from tests.support.relay import Relay


class Site(ExitStack):
    def __init__(self):
        super().__init__()
        self._listener = self.enter_context(socket.create_server(("127.0.0.1", 0)))
        self._listener.settimeout(PATIENCE)
        self.relay = self.enter_context(Relay(self._listener.getsockname()[1], window=4096))

    def connect(self):
        """Return the client's and the server's end of a connection that works."""
        near = self.enter_context(Wire(self.relay.port))
        far = self.enter_context(Wire(self._listener.accept()[0]))
        far.socket.settimeout(PATIENCE)
        far.send("hello")
        assert near.readline() == b"hello\r\n"
        return near, far


@pytest.fixture
def site():
    with Site() as made:
        yield made


def is_quiet(*ends):
    return not select([end.socket for end in ends], [], [], 0.05)[0]


def test_held_data_and_the_end_arrive_in_order_after_the_release(site):
    (near, far), relay, data = site.connect(), site.relay, bytes(range(256)) * 40
    relay.hold(relay.forth)
    near.send(data)
    far.send("back")
    assert near.readline() == b"back\r\n"
    near.close()
    assert is_quiet(far)
    relay.release(relay.forth)
    assert far.read() == data


@pytest.mark.parametrize("slow", [{"delay": 3600}, {"rate": 0.001}])
def test_a_slow_direction_keeps_data_back(site, slow):
    near, far = site.connect()
    vars(site.relay.forth).update(slow)
    near.send("first")
    if "rate" in slow:
        assert far.readline() == b"first\r\n"
    near.send("second")
    assert is_quiet(far)


def test_a_cut_ends_connections_and_refuses_new_ones_until_it_is_mended(site):
    for fault in site.relay.snap, site.relay.cut:
        ends = site.connect()
        fault()
        assert [end.read() for end in ends] == [b"", b""]
    with pytest.raises(ConnectionRefusedError):
        dial(site.relay.port)
    site.relay.mend()
    site.connect()
    assert site.relay.accepted == 3


def test_the_server_does_not_learn_of_a_silent_or_forgotten_connection(site):
    near, far = site.connect()
    site.relay.silence()
    far.send("lost")
    assert is_quiet(near)
    site.relay.forget()
    assert near.read() == b""
    assert is_quiet(far)
    site.connect()
