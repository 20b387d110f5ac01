"""A server announces no address that is hidden, or whose port lame duck mode has closed."""

import pytest
from pytest_twisted import ensureDeferred

from pubsub.config.build import configure
from tests.support.patience import until

LISTEN = 'listen: "127.0.0.1:-1"'


async def start(serve, text):
    options = configure(text=text).options
    return await serve(
        cluster=options.cluster,
        leafnodes=options.leafnodes,
        websocket=options.websocket,
        lame_duck_grace_period=1000.0,
        lame_duck_duration=2000.0,
    )


def member(serve, seed=None, leafnodes=""):
    routes = f'"nats://127.0.0.1:{seed.server.cluster.port}"' if seed else ""
    return start(
        serve,
        f"cluster {{ name: c, {LISTEN}, routes: [{routes}] }}\n"
        f"websocket {{ {LISTEN}, no_tls: true }}\nleafnodes {{ {LISTEN}\n{leafnodes} }}",
    )


def ports(urls):
    return {int(url.rpartition(":")[2]) for url in urls}


@pytest.mark.parametrize("scheme", ["nats", "ws"])
@pytest.mark.parametrize("is_hidden", [False, True])
@ensureDeferred
async def test_hub_with_no_advertise_announces_nothing(serve, scheme, is_hidden):
    hub = await member(serve, leafnodes=f"no_advertise: {is_hidden}")
    await member(serve, hub)
    await until(lambda: len(hub.server.info.connect_urls) == 2)
    port = (hub.server.websockets if scheme == "ws" else hub.server.leafs).port
    leaf = await start(serve, f'leafnodes {{ remotes: [{{url: "{scheme}://localhost:{port}"}}] }}')
    await until(leaf.server.leafs.linked)
    assert len(leaf.server.leafs.linked()[0].remote.urls) == (1 if is_hidden else 3)


@ensureDeferred
async def test_nobody_announces_a_draining_server(serve):
    def announces(one, *others):
        info = one.server.info
        found = ports([*info.connect_urls, *info.ws_connect_urls, *one.server.leafs.context.urls()])
        servers = [each.server for each in others]
        return found == {it.port for each in servers for it in (each, each.websockets, each.leafs)}

    staying = await member(serve)
    draining, leaving = await member(serve, staying), await member(serve, staying)
    await until(lambda: announces(draining, draining, staying, leaving))
    await draining.modern_client()
    draining.server.enter_lame_duck()
    await leaving.server.close()
    await until(lambda: announces(draining, staying) and announces(staying, staying))
    joining = await member(serve, staying)
    await until(lambda: len(joining.server.cluster.members.remotes) == 2)
    await until(lambda: all(announces(each, staying, joining) for each in (draining, joining)))
