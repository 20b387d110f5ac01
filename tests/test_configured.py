"""Servers from a configuration, and errors that prevent their start."""

from __future__ import annotations

import socket
from pathlib import Path

import pytest
from twisted.internet.task import Clock
from twisted.logger import LogEvent, globalLogPublisher

from pubsub.auth import discovery
from pubsub.config.build import configure
from pubsub.config.flags import parse_command_line
from pubsub.config.options import ClusterOptions, Options, TlsOptions
from pubsub.configured import make_server, read_again, try_out
from pubsub.errors import NotConfigured, PubSubError
from tests.config.minted import ACCOUNT, jwt

PAIR = 'cert_file: "/absent/c.pem", key_file: "/absent/k.pem"'
LISTENING, OTHER = "name: a, port: -1", 'name: b, url: "nats://b:1"'
ABSENT = "cannot read cert_file '/absent/c.pem': No such file or directory"
WITH_SYSTEM = f"operator: {jwt('operator', system_account=ACCOUNT)}"


class TestTryingOut:
    """``-t`` reports all errors that prevent a start, with their positions."""

    @pytest.mark.parametrize(
        ("text", "expected"),
        [
            (f"tls {{ {PAIR} }}", f"f:1:1: tls: {ABSENT}"),
            (f"cluster {{ port: -1\n tls {{ {PAIR} }} }}", f"f:2:2: cluster.tls: {ABSENT}"),
            (f"cluster {{ tls {{ {PAIR} }} }}", f"f:1:11: cluster.tls: {ABSENT}"),
            (f"leafnodes {{ port: -1\n tls {{ {PAIR} }} }}", f"f:2:2: leafnodes.tls: {ABSENT}"),
            (f"leafnodes {{ tls {{ {PAIR} }} }}", f"f:1:13: leafnodes.tls: {ABSENT}"),
            (
                f"gateway {{ name: a, port: -1\n tls {{ {PAIR} }} }}",
                f"f:2:2: gateway.tls: {ABSENT}",
            ),
            (
                f"gateway {{ {LISTENING}, gateways: [ {{ {OTHER}\n tls {{ {PAIR} }} }} ] }}",
                f"f:2:2: gateway.gateways[0].tls: {ABSENT}",
            ),
            (
                'leafnodes { remotes: [ { url: a }, { url: b\n tls { ca_file: "/absent/ca" } } ] }',
                "f:2:2: leafnodes.remotes[1].tls: cannot read ca_file '/absent/ca': No such file",
            ),
            ("debug: true\nrouter: nowhere", "f:2:1: there is no router 'nowhere'"),
            ("hooks: [\n nowhere ]", "f:2:2: no hook plugin is called 'nowhere'"),
            (
                "hooks: [\n { plugin: rate_limit, options: { often: 1 } } ]",
                "f:2:2: rate_limit: unknown option 'often'",
            ),
            (
                "authorization {\n plugin: nowhere }",
                "f:2:2: no authenticator plugin is called 'nowhere'",
            ),
            (
                "authorization {\n plugins: [ nowhere ] }",
                "f:2:13: no authenticator plugin is called 'nowhere'",
            ),
            (
                "authorization {\n token: $2a$30$" + "x" * 53 + " }",
                "f:2:2: authorization.token: bcrypt cost 30 is not between",
            ),
            (
                "accounts { A {\n users: [ {user: u, password: $2a$30$" + "x" * 53 + "} ] } }",
                "f:2:2: password of user 'u': bcrypt cost 30 is not between",
            ),
            ('debug: true\nmappings { "a.*": "b.$2" }', "f:2:1: Error adding mapping of account"),
            (
                'debug: true\nlisten: [ "127.0.0.1:0", "ssl:443" ]',
                "f:2:1: listen: 'ssl:443': Twisted's TLS endpoints do not work",
            ),
            (
                'debug: true\nlog_file: "/absent/s.log"',
                "f:2:1: error opening the log /absent/s.log: No such file or directory",
            ),
            (
                'debug: true\nremote_syslog: "http://a"',
                'f:2:1: error invalid network type: "http"',
            ),
            (
                'debug: true\npid_file: "/"',
                "f:2:1: Could not write pidfile: /: Is a directory",
            ),
            (
                "jetstream {\n backend: nowhere }",
                "f:2:2: jetstream: there is no store 'nowhere'; installed: ",
            ),
            (
                'jetstream {\n store_dir: "/dev/null/streams" }',
                "f:2:2: jetstream: /dev/null/streams/pubsub cannot be used: ",
            ),
            (
                f"{WITH_SYSTEM}\nresolver {{\n type: full, dir: /dev/null/accounts }}",
                "f:3:14: resolver.dir: Not a directory: /dev/null/accounts",
            ),
            (
                f"{WITH_SYSTEM}\nresolver: URL(https://a/)\nresolver_tls {{ ca_file: /absent/ca }}",
                "f:3:1: tls: cannot read ca_file '/absent/ca': No such file",
            ),
        ],
    )
    def test_error_has_the_place_of_the_option(self, text: str, expected: str) -> None:
        with pytest.raises(PubSubError) as caught:
            try_out(configure(text=text, path="f").options)
        assert str(caught.value).startswith(expected)

    def test_options_are_checked_by_the_authenticator_itself(
        self, monkeypatch: pytest.MonkeyPatch
    ) -> None:
        class Staff:
            """An authenticator of another package."""

            name, order = "staff", 1

            def create(self, options: Options) -> None:
                raise NotConfigured(f"{dict(options.authorization.options)} name no staff")

        monkeypatch.setattr(discovery, "installed", lambda interface: [Staff()])
        text = "authorization {\n plugin: staff, options { stuff: 1 } }"
        with pytest.raises(PubSubError) as caught:
            try_out(configure(text=text, path="f").options)
        assert str(caught.value) == ("f:2:2: authenticator 'staff': {'stuff': 1} name no staff")

    def test_without_a_file_the_error_names_the_block(self) -> None:
        options = Options(cluster=ClusterOptions(port=-1, tls=TlsOptions("/absent/c.pem", "/k")))
        with pytest.raises(PubSubError) as caught:
            make_server(options, Clock())
        assert str(caught.value) == f"cluster.tls: {ABSENT}"

    def test_try_out_opens_and_writes_nothing(self, tmp_path: Path) -> None:
        with socket.socket() as taken:
            taken.bind(("127.0.0.1", 0))
            taken.listen()
            port = taken.getsockname()[1]
            try_out(
                Options(
                    host="127.0.0.1",
                    port=port,
                    http_port=port,
                    log_file=str(tmp_path / "log"),
                    pid_file=str(tmp_path / "pid"),
                )
            )
        assert list(tmp_path.iterdir()) == []


def test_a_reload_logs_the_warnings_of_the_start(tmp_path: Path) -> None:
    path = tmp_path / "f"
    path.write_text("port: 5")
    command_line = parse_command_line(["-c", str(path)], {}, lambda name: Path(name).read_bytes())
    path.write_text("port: 6\nping_interval: 20")
    events: list[LogEvent] = []
    globalLogPublisher.addObserver(events.append)
    try:
        assert read_again(command_line).port == 6
    finally:
        globalLogPublisher.removeObserver(events.append)
    (warning,) = [event["warning"] for event in events if "warning" in event]
    assert warning.startswith(f'{path}:2:1: invalid use of field "ping_interval"')
