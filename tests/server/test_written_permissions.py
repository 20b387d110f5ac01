"""Permissions in a configuration apply to each kind of login."""

import json
from dataclasses import replace

import pytest
import pytest_twisted

from pubsub.config.blocks.authorization.options import PluginInstance
from pubsub.config.build import configure
from pubsub.config.options import Options
from pubsub.interfaces import Identity, Permissions
from tests.support.patience import until

NEWS = "permissions { publish: news, subscribe: news }"
APP = {"user": "app", "pass": "p"}
TRIAL = b"SUB secret 1\r\nPUB secret 0\r\n\r\nSUB news 2\r\nPUB news 0\r\n\r\n"
ONLY_NEWS = (
    b"-ERR 'Permissions Violation for Subscription to \"secret\"'\r\n"
    b"-ERR 'Permissions Violation for Publish to \"secret\"'\r\n"
    b"MSG news 2 0\r\n\r\n"
)
EVERYTHING = b"MSG secret 1 0\r\n\r\nMSG news 2 0\r\n\r\n"


def settings(text):
    options = configure(text=text).options
    names = Options.__dataclass_fields__.keys() - {"host", "port", "router"}
    return {name: getattr(options, name) for name in names}


def connect(login):
    return json.dumps({"verbose": False, **login}).encode()


LOGINS = [
    ("user: app, password: p", APP),
    ("token: t", {"auth_token": "t"}),
    ("users: [{user: app, password: p}]", APP),
    ("timeout: 2", {}),
]


@pytest.mark.parametrize(("block", "login"), LOGINS)
@pytest.mark.parametrize(("permissions", "expected"), [(NEWS, ONLY_NEWS), ("", EVERYTHING)])
@pytest_twisted.ensureDeferred
async def test_permissions_apply_beside_a_login(serve, router, block, login, permissions, expected):
    one = await serve(router=router, **settings(f"authorization {{ {block}\n{permissions} }}"))
    client = await one.client(connect(login))
    assert await client.round_trip(TRIAL) == expected


@pytest.mark.parametrize(("block", "login"), LOGINS)
@pytest_twisted.ensureDeferred
async def test_reload_applies_them_to_a_connected_client(serve, block, login):
    one = await serve(**settings(f"authorization {{ {block} }}"))
    client = await one.client(connect(login))
    await client.round_trip(b"SUB secret 1\r\n")
    one.reload(**settings(f"authorization {{ {block}, {NEWS} }}"))
    await until(lambda: b"Permissions Violation" in client.received, "the end of the subscription")
    await client.round_trip(b"")
    assert await client.round_trip(TRIAL) == ONLY_NEWS


@pytest_twisted.ensureDeferred
async def test_omitting_connect_does_not_avoid_them(serve):
    peer = await (await serve(**settings(f"authorization {{ {NEWS} }}"))).peer()
    await peer.info()
    peer.send(TRIAL)
    assert await peer.closed() == b"-ERR 'Authorization Violation'\r\n"


@pytest.mark.parametrize(("own", "expected"), [(None, ONLY_NEWS), (Permissions(), EVERYTHING)])
@pytest_twisted.ensureDeferred
async def test_they_apply_to_the_user_of_a_plugin_that_has_none(serve, own, expected):
    class Directory:
        required = True

        def authenticate(self, attempt):
            return Identity("app", permissions=own)

    block = settings(f"authorization {{ {NEWS} }}")["authorization"]
    plugins = (PluginInstance("directory", instance=Directory()),)
    one = await serve(authorization=replace(block, plugins=plugins))
    assert await (await one.client(connect(APP))).round_trip(TRIAL) == expected


@pytest.mark.parametrize("empty", ["[]", "{ allow: [] }"])
@pytest_twisted.ensureDeferred
async def test_empty_allow_list_allows_nothing(serve, router, empty):
    user = f"user: app, password: p, permissions {{ publish: {empty}, subscribe: {empty} }}"
    one = await serve(router=router, **settings(f"authorization {{ users: [{{ {user} }}] }}"))
    answer = await (await one.client(connect(APP))).round_trip(TRIAL)
    assert (answer.count(b"Permissions Violation"), answer.count(b"MSG")) == (4, 0)
