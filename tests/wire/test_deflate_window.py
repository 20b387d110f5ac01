"""Output is compressed with the window that was agreed on."""

from __future__ import annotations

import random

import pytest
from websockets.extensions.permessage_deflate import ClientPerMessageDeflateFactory
from websockets.sync.client import connect


@pytest.mark.parametrize("bits", [8, 9, 15])
def test_client_with_a_small_window_gets_its_messages(pubsub_server_factory, free_port, bits):
    port = free_port()
    pubsub_server_factory(
        config=f'websocket {{ listen: "127.0.0.1:{port}", no_tls: true, compression: true }}'
    )
    # repeats at a distance that only a large window reaches
    payload = random.Random(1).randbytes(20_000) * 5
    offer = ClientPerMessageDeflateFactory(server_max_window_bits=bits)
    with connect(f"ws://127.0.0.1:{port}", proxy=None, extensions=[offer]) as client:
        assert bool(client.protocol.extensions) == (bits != 8)
        client.send(b'CONNECT {"verbose":false}\r\nSUB a 1\r\nPUB a 100000\r\n%b\r\n' % payload)
        received = b""
        while payload not in received:
            received += client.recv(30)
