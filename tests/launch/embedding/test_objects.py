"""Authenticators and hooks as functions and objects of the application."""

from __future__ import annotations

import asyncio
import subprocess
import sys
import threading
from pathlib import Path

import aiohttp
import nats
import pytest
from aiohttp import web
from aiohttp.test_utils import RawTestServer
from zope.interface.verify import verifyObject

from pubsub.auth.coroutines import CoroutineRunner
from pubsub.config.options import Options
from pubsub.embed import serve
from pubsub.errors import AuthenticationFailed, AuthorizationViolation, InvalidOption
from pubsub.hooks.chain import HookChain
from pubsub.interfaces import (
    IConnectionHook,
    Identity,
    IMessageHook,
    IServerAuthenticator,
    IStreamHook,
)
from pubsub.launch.embedding.objects import ApplicationObjects
from pubsub.server import PubSubServer
from tests.launch.embedding.clients import LOOPS, PONG, REFUSED, TRY_AGAIN, connected, log_in, store
from tests.support.patience import PATIENCE

PATIENT = {"timeout": PATIENCE}


@pytest.mark.parametrize("run", LOOPS.values(), ids=LOOPS)
def test_authenticator_uses_a_session_of_the_application(run):
    async def directory(request):
        return web.Response(status=200 if request.path == "/ann" else 403)

    async def main():
        async def check(attempt):
            async with session.get(site.make_url(attempt.connect["user"])) as answer:
                if not answer.ok:
                    raise AuthenticationFailed("unknown")
            return Identity(attempt.connect["user"])

        async with (
            RawTestServer(directory) as site,
            aiohttp.ClientSession() as session,
            serve(authenticators=[check], authorization=PATIENT) as server,
        ):
            users = ["ann", "bob"] * 3
            return await asyncio.gather(*(asyncio.to_thread(log_in, server, user=u) for u in users))

    assert run(main()) == [PONG, REFUSED] * 3


def test_only_an_identity_admits_a_client(caplog):
    """``None`` leaves the client to the configuration. The application has no loop here."""

    async def check(attempt):
        await asyncio.sleep(0)
        if attempt.connect["user"] == "cancelled":
            raise asyncio.CancelledError
        return {"ann": Identity("ann"), "true": True, "bob": None}[attempt.connect["user"]]

    block = {"user": "bob", "password": "p", **PATIENT}
    with serve(authenticators=[check], authorization=block) as server:
        for user in ("eve", "true", "cancelled"):
            assert log_in(server, user=user) == TRY_AGAIN
        assert log_in(server, user="bob") == REFUSED
        assert log_in(server, user="ann") == log_in(server, user="bob", **{"pass": "p"}) == PONG
    assert "Authenticator check failed and refused a client: KeyError: 'eve'" in caplog.text


@pytest.mark.parametrize("accounts", [None, {"$SYS": {"users": [{"user": "s", "password": "p"}]}}])
def test_authenticator_ends_anonymous_access(accounts):
    for authenticators, answer in ([], PONG), ([lambda attempt: None], REFUSED):
        with serve(authenticators=authenticators, accounts=accounts) as server:
            assert log_in(server) == answer


@pytest.mark.parametrize("end", ["timeout", "stop"])
def test_authenticator_that_hangs_is_cancelled(end):
    began, cancelled = threading.Event(), threading.Event()

    async def hang(attempt):
        began.set()
        try:
            await asyncio.Event().wait()
        finally:
            cancelled.set()

    block = PATIENT if end == "stop" else {"timeout": 2}
    with serve(authenticators=[hang], authorization=block) as server, connected(server) as client:
        assert began.wait(PATIENCE)
        if end == "stop":
            server.stop()
        assert cancelled.wait(PATIENCE)
        assert PONG not in client.read()


class Everything:
    """An authenticator and a hook, without any declaration."""

    def __init__(self):
        self.life = []

    def use_server(self, server):
        self.server = server
        self.life.append("start")

    def stop(self):
        self.life.append("stop")

    def authenticate(self, attempt):
        return self.server.defer_to_thread(Identity, attempt.connect.get("user", ""))

    def connecting(self, link, identity):
        return AuthorizationViolation("banned") if identity.user == "eve" else None

    def storing(self, account, stream, subject, headers, payload):
        return headers, payload.upper()


def test_object_works_across_a_reload_and_is_stopped_once(tmp_path):
    async def stored():
        sequence = await store(server)
        async with await nats.connect(server.url) as client:
            return (await client.jetstream().get_msg("S", sequence)).data

    path, both = tmp_path / "conf", Everything()
    path.write_text("")
    with serve(path, authenticators=[both], hooks=[both], jetstream=True) as server:
        for _ in range(2):
            assert (log_in(server, user="eve"), asyncio.run(stored())) == (REFUSED, b"X")
            path.write_text("hooks: [{plugin: rate_limit, options {user {messages: 1000}}}]")
            server.submit(PubSubServer.reload).result()
        assert both.life == ["start"]
    assert both.life == ["start", "stop"]


def test_adapters_provide_the_interfaces():
    runner = CoroutineRunner(None, None)
    options = ApplicationObjects([Everything()], [Everything()], runner).added_to(Options())
    assert verifyObject(IServerAuthenticator, options.authorization.plugins[0].instance)
    for interface in (IMessageHook, IConnectionHook, IStreamHook):
        assert verifyObject(interface, HookChain([("x", options.hooks[0].instance)], None))


async def later(*arguments):
    return True


def test_function_drops_messages(logged_failures, caplog):
    def hook(link, subject, reply, headers, payload):
        return later() if subject == b"hidden" else subject == b"good"

    with serve(hooks=[hook]) as server, connected(server) as client:
        client.send(b"SUB * 1\r\nPUB bad 0\r\n\r\nPUB hidden 0\r\n\r\nPUB good 0\r\n\r\n")
        assert next(line for line in client if line.startswith(b"MSG")) == b"MSG good 1 0\r\n"
    assert len(logged_failures.flush(TypeError)) == 1
    assert "Hook hook failed" in caplog.text


@pytest.mark.parametrize(
    ("keywords", "message"),
    [
        ({"hooks": [later]}, "later cannot be async"),
        ({"hooks": [Everything]}, "is a class"),
        ({"hooks": later}, "must be a list"),
        ({"authenticators": ["token"]}, "with a method authenticate, not str"),
    ],
)
def test_unfit_object_is_refused(keywords, message):
    with pytest.raises((InvalidOption, TypeError), match=message):
        serve(**keywords).start()


def test_example_authenticator_for_twisted_works_as_an_object(monkeypatch):
    root = Path(__file__).parents[3]
    monkeypatch.syspath_prepend(root / "examples" / "oidc_authenticator")
    from pubsub_oidc.authenticator import OidcAuthenticator
    from pubsub_oidc.settings import Settings

    monkeypatch.undo()
    command = [sys.executable, "-m", "tests.support.oidc_endpoint"]
    with subprocess.Popen(command, cwd=root, stdout=subprocess.PIPE) as endpoint:
        try:
            url = f"http://127.0.0.1:{int(endpoint.stdout.readline())}/"
            settings = {"url": url, "client_id": "nats", "client_secret": "hush", "timeout": 30}
            oidc = OidcAuthenticator(Settings.read(settings))
            with serve(authenticators=[oidc], authorization=PATIENT) as server:
                assert [log_in(server, auth_token=t) for t in ("ann", "eve")] == [PONG, REFUSED]
        finally:
            endpoint.kill()
