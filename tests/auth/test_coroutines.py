"""The ``async def`` of a plugin uses asyncio, as that of an embedded server does."""

from __future__ import annotations

import asyncio
from queue import Queue
from types import SimpleNamespace

from pubsub.auth.foreign import ForeignAuthenticator
from pubsub.errors import AuthenticationFailed
from pubsub.interfaces import Identity
from tests.support.patience import PATIENCE


def test_a_plugin_awaits_asyncio_in_one_loop_across_reloads():
    calls, loops, answers = Queue(), set(), []
    reactor = SimpleNamespace(callFromThread=lambda *call: calls.put(call))

    async def authenticate(name):
        loops.add(asyncio.get_running_loop())
        if await asyncio.to_thread(name.islower):
            return Identity(name)
        raise AuthenticationFailed("unknown")

    for name in ("ann", "EVE"):
        authenticator = ForeignAuthenticator("plugin", authenticate)
        authenticator.use_server(SimpleNamespace(clock=reactor))
        authenticator.authenticate(name).addBoth(answers.append)
        authenticator.stop()
        function, *arguments = calls.get(timeout=PATIENCE)
        function(*arguments)
    assert (answers[0], answers[1].type, len(loops)) == (Identity("ann"), AuthenticationFailed, 1)
