"""``serve`` takes the options of the configuration as keywords, and from a file."""

from __future__ import annotations

import asyncio
import re
import threading
import time
from datetime import timedelta
from pathlib import Path

import nats
import pytest

from pubsub.config.build import configure
from pubsub.embed import serve
from pubsub.errors import ConfigError, PubSubError
from pubsub.launch.embedding.options import load_options
from pubsub.server import PubSubServer
from tests.auth.jwt.world import World
from tests.launch.embedding.clients import PONG, REFUSED, log_in, options_of, store


@pytest.fixture
def load(tmp_path):
    def load(text="", **keywords):
        (tmp_path / "conf").write_text(text)
        return load_options(str(tmp_path / "conf"), keywords).options

    return load


def test_defaults_are_loopback_and_a_temporary_store():
    blocks = {"websocket": {"port": -1, "no_tls": True}, "cluster": {"port": -1}}
    with serve(jetstream=True, http_port=-1, **blocks) as server:
        urls = [url for each in server.listeners.values() for url in each]
        assert ["//127.0.0.1:" in url for url in urls] == [True] * 4
        assert server.port != 4222
        directory = Path(options_of(server).jetstream.store_dir)
        assert any(directory.iterdir())
    assert not directory.exists()


@pytest.mark.parametrize(
    ("text", "keywords", "address"),
    [
        ("", {"port": 0}, ("127.0.0.1", -1)),
        ("Port: 5000", {"port": None}, ("127.0.0.1", 5000)),
        ("net: 127.0.0.2", {}, ("127.0.0.2", -1)),
        ("listen: 127.0.0.2:5000", {"port": 6000}, ("127.0.0.2", 6000)),
        ("port: 5000", {"listen": "127.0.0.3:6000"}, ("127.0.0.3", 6000)),
    ],
)
def test_address_comes_from_keywords_file_and_defaults(load, text, keywords, address):
    options = load(text, **keywords)
    assert (options.host, options.port) == address


def test_blocks_are_merged_with_those_of_the_file(load):
    text = "jetstream { enabled: false, domain: d, store: old }, leaf { port: 7000 }"
    options = load(text, jetstream=True, leafnodes={"no_advertise": True})
    assert (options.jetstream.enabled, options.jetstream.domain) == (True, "d")
    assert (options.leafnodes.port, options.leafnodes.no_advertise) == (7000, True)
    assert load(text, jetstream={"store_dir": Path("new")}).jetstream.store_dir == "new"
    assert load("store_dir: old", jetstream={"store": "new"}).jetstream.store_dir == "new"
    assert not load("jetstream {}", jetstream=False).jetstream.enabled


def test_values_of_python_are_not_parsed(load):
    token = '$HOME "\n} é'
    options = load(authorization={"token": token}, ping_interval=timedelta(seconds=1.5))
    assert (options.authorization.token, options.ping_interval) == (token, 1.5)


def test_file_is_read_again_by_a_reload(tmp_path):
    path = tmp_path / "server.conf"
    path.write_bytes(b"\xef\xbb\xbfmax_payload: 1KB\r\nauthorization { token: old }\r\n")
    with serve(path, max_payload=4096, jetstream=True) as server:
        assert asyncio.run(store(server, token="old")) == 1
        path.write_text("\nprot: 1")
        with pytest.raises(ConfigError, match=r"server\.conf:2:1: unknown field"):
            server.submit(PubSubServer.reload).result()
        assert log_in(server, auth_token="old") == PONG
        path.write_text("authorization { token: new }")
        server.submit(PubSubServer.reload).result()
        assert log_in(server, auth_token="old") == REFUSED
        assert asyncio.run(store(server, token="new")) == 2
        assert options_of(server).max_payload == 4096


@pytest.mark.parametrize(
    ("keywords", "text"),
    [
        ({"max_paylod": 1}, "max_paylod: 1"),
        ({"port": "x"}, "port: x"),
        ({"jetstream": {"cipher": "rot13"}}, "jetstream { cipher: rot13 }"),
        ({"max_pending": 1}, "max_pending: 1"),
    ],
)
def test_error_has_the_message_that_a_file_gets(keywords, text):
    async def main():
        async with serve(**keywords):
            pass

    with pytest.raises(ConfigError) as usual:
        configure(text=text)
    with pytest.raises(usual.type) as raised:
        asyncio.run(main())
    assert str(raised.value) == usual.value.message


ENDLESS: list[object] = []
ENDLESS.append(ENDLESS)


@pytest.mark.parametrize(
    ("keywords", "message"),
    [
        ({"config": "/no/such.conf"}, "open /no/such.conf: no such file"),
        ({"cluster": {"routes": [b"x"]}}, "cluster.routes[0] must be a string"),
        ({"server_tags": ENDLESS}, "levels of nesting"),
        ({"ping_max": float("nan")}, "finite"),
        ({"workers": 2}, "twistd pubsub can start several processes"),
        ({"log_file": "/no/such/log"}, "error opening the log"),
        ({"tls": {"cert_file": "/no/cert", "key_file": "/no/key"}}, "/no/cert"),
        ({"listen": "ssl:0:interface=127.0.0.1"}, "use a tls block"),
        ({"hooks": ["none"], "jetstream": True}, "no hook plugin is called 'none'"),
    ],
)
def test_failed_start_names_its_reason_and_leaves_nothing(keywords, message, tmp_path, monkeypatch):
    monkeypatch.setattr("tempfile.tempdir", str(tmp_path))
    threads = set(threading.enumerate())
    with pytest.raises(PubSubError, match=re.escape(message)):
        serve(**keywords).start()
    assert set(threading.enumerate()) <= threads
    assert not any(tmp_path.iterdir())


def test_an_operator_s_account_keeps_its_stream_from_one_server_to_the_next(tmp_path):
    world = World(now=time.time())
    limits = dict.fromkeys(("conn", "subs", "payload", "data", "disk_storage", "streams"), -1)
    options = {
        "operator": world.operator_jwt(),
        "resolver": {"type": "full", "dir": str(tmp_path / "jwt")},
        "resolver_preload": {
            world.account.public_key: world.account_jwt(limits=limits),
            world.system.public_key: world.account_jwt(world.system, name="SYS"),
        },
        "jetstream": {"store_dir": str(tmp_path)},
    }
    login = {
        "user_jwt_cb": world.user_jwt(bearer_token=True).encode,
        "signature_cb": lambda nonce: b"",
    }

    async def store():
        async with serve(**options) as server, await nats.connect(server.url, **login) as client:
            await client.jetstream().add_stream(name="S")
            return (await client.jetstream().publish("S")).seq

    assert [asyncio.run(store()) for _ in range(2)] == [1, 2]
