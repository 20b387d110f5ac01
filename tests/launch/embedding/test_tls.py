"""Two embedded servers use OpenSSL at once, each in its own thread."""

import asyncio
from random import Random
from threading import get_ident

import nats
import pytest

from pubsub.embed import serve
from pubsub.transport import compiled_tls, tls_protocol
from pubsub.transport.tls_records import TlsRecords
from tests.support.certs import Authority
from tests.support.patience import PATIENCE
from tests.support.tls_peer import client_context

_SIZES = 0, 1, 100, 16383, 16384, 16385, 100_000


async def echo(server, context, seed):
    """Return what a client has published, and what it has received."""
    random = Random(seed)
    sent = [random.randbytes(random.choice(_SIZES)) for _ in range(100)]
    async with await nats.connect(server.url, tls=context, tls_hostname="localhost") as client:
        subscription = await client.subscribe(f"echo.{seed}")
        for payload in sent:
            await client.publish(f"echo.{seed}", payload)
        return sent, [(await subscription.next_msg(PATIENCE)).data for _ in sent]


@pytest.mark.parametrize("is_python", [False, True])
def test_two_servers_keep_their_records_apart(tmp_path, monkeypatch, is_python):
    if is_python:
        layer = compiled_tls.RecordLayer(TlsRecords, "Python")
        monkeypatch.setattr(tls_protocol, "record_layer", lambda: layer)
    authority = Authority(tmp_path)
    own = authority.issue("own")
    tls = {"cert_file": own.cert_file, "key_file": own.key_file}
    contexts = [client_context(authority.cert_file, version=each) for each in ("1.2", "1.3")]

    async def converse(*servers):
        pairs = [(server, context) for server in servers for context in contexts]
        return await asyncio.gather(*(echo(*pair, seed) for seed, pair in enumerate(pairs)))

    with serve(tls=tls) as first, serve(tls=tls) as second:
        threads = {each.submit(lambda _: get_ident()).result() for each in (first, second)}
        assert len(threads) == 2
        assert [sent == got for sent, got in asyncio.run(converse(first, second))] == [True] * 4
