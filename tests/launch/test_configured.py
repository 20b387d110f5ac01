"""Servers from a configuration, and errors that prevent their start."""

from __future__ import annotations

import socket
import sys
from pathlib import Path

import pytest
from twisted.internet.task import Clock
from twisted.logger import LogEvent, globalLogPublisher

from pubsub.auth import discovery
from pubsub.config.build import configure
from pubsub.config.flags import parse_command_line
from pubsub.config.options import ClusterOptions, Options, TlsOptions
from pubsub.errors import NotConfigured, PubSubError
from pubsub.launch.configured import make_server, read_again, try_out
from tests.support.certs import Authority
from tests.support.credentials.minted import ACCOUNT, jwt

PAIR = 'cert_file: "/absent/c.pem", key_file: "/absent/k.pem"'
LISTENING, OTHER = "name: a, port: -1", 'name: b, url: "nats://b:1"'
ABSENT = "cannot read cert_file '/absent/c.pem': No such file or directory"
WEBSOCKET = "websocket { no_tls: true"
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
            (f"websocket {{ port: -1\n tls {{ {PAIR} }} }}", f"f:2:2: websocket.tls: {ABSENT}"),
            ("port: 5\nhttp_port: 5", "f:2:1: http_port: 0.0.0.0:5 is already used by port"),
            ("port: 5\nprof_port: 5", "f:2:1: prof_port: 0.0.0.0:5 is already used by port"),
            ('listen: "a:5"\nhttp: "a:5"', "f:2:1: http_port: a:5 is already used by port"),
            ('debug: true\nlisten: [ "a:5", "a:5" ]', "f:2:1: listen: a:5 is already used by "),
            ("cluster {\n port: 4222 }", "f:2:2: cluster: 0.0.0.0:4222 is already used by port"),
            (
                'cluster { listen: "a:5" }\nleafnodes { listen: "a:5" }',
                "f:2:13: leafnodes: a:5 is already used by cluster",
            ),
            (
                f"{WEBSOCKET}, port: 5 }}\ngateway {{ name: a, port: 5 }}",
                "f:2:20: gateway: 0.0.0.0:5 is already used by websocket",
            ),
            pytest.param(
                f'port: 5\n{WEBSOCKET}\n listen: "127.0.0.1:5" }}',
                "f:3:2: websocket: 127.0.0.1:5 is already used by port",
                marks=pytest.mark.skipif(sys.platform != "linux", reason="others allow this"),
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

    @pytest.mark.parametrize(
        "text",
        [
            'listen: "127.0.0.1:5"\nhttp: "127.0.0.2:5"',
            "port: -1\nhttp_port: -1\ncluster { port: -1 }",
        ],
    )
    def test_listeners_with_different_addresses_are_valid(self, text: str) -> None:
        try_out(configure(text=text, path="f").options)

    @pytest.mark.parametrize(
        ("block", "text"),
        [
            ("tls", "\n TLS"),
            ("websocket.tls", "websocket { port: -1\n TLS }"),
            ("cluster.tls", "cluster { port: -1\n TLS }"),
            ("gateway.tls", "gateway { name: a, port: -1\n TLS }"),
        ],
    )
    @pytest.mark.parametrize("mode", ["always", "auto"])
    def test_certificate_for_stapling_needs_its_issuer(
        self, tmp_path: Path, block: str, text: str, mode: str
    ) -> None:
        authority = Authority(tmp_path)
        issued = authority.issue("a", both=True, must_staple=mode == "auto")
        pair = f'cert_file: "{issued.cert_file}", key_file: "{issued.key_file}"'

        def options(tls: str, mode: str = mode) -> Options:
            whole = f"ocsp {{ mode: {mode} }}\n" + text.replace("TLS", f"tls {{ {tls} }}")
            return configure(text=whole, path="f").options

        with pytest.raises(PubSubError) as caught:
            try_out(options(pair))
        assert str(caught.value).startswith(f"f:3:2: {block}: no issuers found: append")
        try_out(options(f'{pair}, ca_file: "{authority.cert_file}"'))
        try_out(options(pair, "never"))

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
        anywhere = ("127.0.0.1", 0)
        with socket.create_server(anywhere) as taken, socket.create_server(anywhere) as also_taken:
            port, other = taken.getsockname()[1], also_taken.getsockname()[1]
            try_out(
                Options(
                    host="127.0.0.1",
                    port=port,
                    http_port=other,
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
