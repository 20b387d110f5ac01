"""The client of the tests, with a socket in the server's place."""

import socket

import pytest

from tests.support.client import Client, Message, Wire, pub
from tests.support.patience import PATIENCE


@pytest.fixture
def ends():
    ours, theirs = socket.socketpair()
    ours.settimeout(PATIENCE)
    with Wire(theirs) as server:
        server.send('INFO {"client_id":7}')
        with Client(ours) as client:
            yield client, server


def test_messages_collect_and_only_the_real_ping_is_answered(ends):
    client, server = ends
    server.send("MSG a 1 6", "PING\r\n", "PING", "HMSG b 2 r 12 14", "NATS/1.0\r\n\r\nhi", "PONG")
    client.sync(pub("a", "é"), pub("b", b"", "r", ["K: v"]))
    assert client.take("2") == Message("b", "r", b"NATS/1.0\r\n\r\n", b"hi", "2")
    assert (client.cid, client.messages) == (7, [Message("a", "", b"", b"PING\r\n", "1")])
    client.close()
    assert server.read() == (
        b"PUB a 2\r\n\xc3\xa9\r\nHPUB b r 18 18\r\nNATS/1.0\r\nK: v\r\n\r\n\r\nPING\r\nPONG\r\n"
    )


def test_last_lines_of_a_server_are_read_although_its_ping_cannot_be_answered(ends):
    client, server = ends
    server.send("PING", "+OK", "-ERR 'Stale Connection'")
    server.close()
    assert client.until("-ERR 'Stale Connection'") == ["+OK", "-ERR 'Stale Connection'"]


@pytest.mark.parametrize("wait", [Client.sync, Client.receive, lambda it: it.subscribe("a")])
def test_an_error_is_not_overlooked(ends, wait):
    client, server = ends
    server.send("-ERR 'no'", "PONG")
    with pytest.raises(AssertionError, match="-ERR 'no'"):
        wait(client)


@pytest.mark.parametrize("last", [b"", b"MSG a 1 2", b"MSG a 1 2\r\nh"])
def test_part_of_a_message_is_the_end_of_the_connection(ends, last):
    client, server = ends
    server.send(last)
    server.close()
    with pytest.raises(ConnectionError, match="closed"):
        client.receive()
