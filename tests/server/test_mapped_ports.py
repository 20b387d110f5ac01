"""``verify_and_map`` on the port of a plugin."""

from __future__ import annotations

from dataclasses import replace

import pytest
from pytest_twisted import ensureDeferred
from twisted.internet.protocol import Factory

from pubsub.errors import InvalidOption
from pubsub.part_interfaces import PortSettings
from pubsub.values.accounts import UserOptions
from tests.server.auth_visitor import refused, welcomed
from tests.support.certs import Authority


@ensureDeferred
async def test_the_certificate_users_of_a_plugins_port_are_refused_elsewhere(serve, tmp_path):
    authority, served = Authority(tmp_path), await serve(users=(UserOptions("ann"),))
    await welcomed(served, {"user": "ann"})
    tls = authority.issue("server").options(ca_file=authority.cert_file, verify_and_map=True)
    settings = PortSettings("tls", "127.0.0.1", -1, tls)
    port = served.server.security.access.client_port("own", lambda _: settings, Factory())
    assert b"Authorization Violation" in await refused(await served.peer(), {"user": "ann"})
    with pytest.raises(InvalidOption, match="user 'ann' needs a password"):
        port.prepare(replace(served.options, workers=2))
    port.close()
