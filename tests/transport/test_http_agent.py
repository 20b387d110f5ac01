"""The HTTP client of OIDC, OCSP and the URL resolver, against a server on loopback."""

from __future__ import annotations

import socket
import ssl
import threading
from contextlib import suppress

import pytest
import pytest_twisted
from twisted.internet import reactor
from twisted.internet.defer import CancelledError, Deferred
from twisted.internet.error import DNSLookupError

from pubsub.config.options import TlsOptions
from pubsub.runtime import lookups
from pubsub.transport.http_agent import HttpsPolicy, create_agent
from pubsub.transport.http_body import read_body
from tests.support.certs import Authority
from tests.support.patience import PATIENCE, until


@pytest.fixture(autouse=True)
def names(monkeypatch):
    known = {name: ["127.0.0.1"] for name in ("localhost", "shop_login_1")}
    monkeypatch.setattr(lookups, "_addresses", known.__getitem__)


@pytest.mark.parametrize("scheme", ["http", "https"])
@pytest.mark.parametrize("host", ["localhost", "shop_login_1"])
@pytest_twisted.ensureDeferred
async def test_cancelled_fetch_closes_a_connection_that_trickles(scheme, host, tmp_path):
    authority, ended, responses = Authority(tmp_path), threading.Event(), []
    issued = authority.issue("provider", names=[host])
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(issued.cert_file, issued.key_file)

    def trickle():
        peer, _ = listener.accept()
        peer = tls.wrap_socket(peer, server_side=True) if scheme == "https" else peer
        with peer, suppress(OSError):
            peer.recv(4096)
            peer.sendall(b"HTTP/1.1 200 OK\r\nContent-Length: 99999\r\n\r\n")
            while not ended.wait(0.02):
                peer.sendall(b" ")

    async def fetch():
        agent = create_agent(reactor, policy=HttpsPolicy(TlsOptions(ca_file=authority.cert_file)))
        url = f"{scheme}://{host}:{listener.getsockname()[1]}/"
        responses.append(await agent.request(b"GET", url.encode()))
        await read_body(responses[0], 99999)

    with socket.create_server(("127.0.0.1", 0)) as listener:
        listener.settimeout(PATIENCE)
        (server := threading.Thread(target=trickle, daemon=True)).start()
        try:
            fetching = Deferred.fromCoroutine(fetch())
            await until(lambda: responses or fetching.called)
            fetching.cancel()
            with pytest.raises(CancelledError):
                await fetching
            await until(lambda: not server.is_alive())
        finally:
            ended.set()


@pytest_twisted.ensureDeferred
async def test_unknown_host_is_named_as_it_was_written():
    with pytest.raises(DNSLookupError, match="shop_login_2"):
        await create_agent(reactor).request(b"GET", b"http://shop_login_2/")
