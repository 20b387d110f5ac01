"""The kernel gets ``outage_timeout`` for both ends of a leaf node connection."""

import socket

import pytest
from pytest_twisted import ensureDeferred

from pubsub.config.build import configure
from pubsub.transport.layer import TransportLayer
from tests.support.patience import until

LISTEN = 'listen: "127.0.0.1:-1"'


def watched(served):
    """Return the timeout, and the idle time before a probe or 0, in seconds."""
    transport = served.server.leafs.linked()[0].transport
    while isinstance(transport, TransportLayer):
        transport = transport.below
    get = transport.getHandle().getsockopt
    probes = get(socket.SOL_SOCKET, socket.SO_KEEPALIVE)
    idle = get(socket.IPPROTO_TCP, socket.TCP_KEEPIDLE)
    return get(socket.IPPROTO_TCP, socket.TCP_USER_TIMEOUT) // 1000, probes and idle


@pytest.mark.skipif(not hasattr(socket, "TCP_USER_TIMEOUT"), reason="needs Linux")
@pytest.mark.parametrize("scheme", ["nats", "ws"])
@pytest.mark.parametrize(
    ("option", "expected"),
    [
        ('outage_timeout: "6s"', (6, 2)),
        ('outage_timeout: "9000h"', (2**31 // 1000, 10)),
        ('write_deadline: "50s"', (50, 10)),
        ('ping_interval: "5m"', (30, 0)),
    ],
)
@ensureDeferred
async def test_default_is_30_seconds_and_a_reload_changes_it(serve, scheme, option, expected):
    def block(text):
        return configure(text=f"leafnodes {{ {text} }}").options.leafnodes

    websocket = configure(text=f"websocket {{ {LISTEN}, no_tls: true }}").options.websocket
    hub = await serve(leafnodes=block(LISTEN), websocket=websocket)
    port = (hub.server.websockets if scheme == "ws" else hub.server.leafs).port
    remotes = f'remotes: [{{ url: "{scheme}://127.0.0.1:{port}" }}]'
    leaf = await serve(leafnodes=block(remotes))
    await until(lambda: hub.server.leafs.linked() and leaf.server.leafs.linked())
    for each, text in (hub, LISTEN), (leaf, remotes):
        assert watched(each) == (30, 10)
        each.reload(leafnodes=block(f"{text}, {option}"))
        assert watched(each) == expected
