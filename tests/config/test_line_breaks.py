"""No subject or queue group in a configuration has CR or LF."""

from __future__ import annotations

import pytest

from pubsub.embed import serve
from pubsub.errors import ConfigError

IMPORT = (
    'accounts { A { exports: [{%s: ">"}] }, B { imports: [{%s: {account: A, subject: a}, %s}] } }'
)


@pytest.mark.parametrize(
    "config",
    [
        "server_name: @",
        "accounts: [@]",
        "mappings { a: @ }",
        "stamp_sender: @",
        "accounts { A { msg_trace: @ } }",
        "accounts { A { exports: [{stream: @}] } }",
        "accounts { A { exports: [{service: a, latency: @}] }, S {} }, system_account: S",
        IMPORT % ("stream", "stream", "prefix: @"),
        IMPORT % ("service", "service", "to: @"),
        "authorization { users: [{user: a, password: a, permissions {subscribe {deny: @}}}] }",
    ],
)
def test_server_does_not_start(tmp_path, config):
    path = tmp_path / "server.conf"
    for text in r'"x\ry"', r'"x\ny"':
        path.write_text(config.replace("@", text))
        with pytest.raises(ConfigError), serve(path):
            pass
    path.write_text(config.replace("@", "xy"))
    with serve(path) as server:
        assert server.port
