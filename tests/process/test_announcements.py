"""INFO, the first log lines and the ports file."""

from __future__ import annotations

import pytest
from twisted.logger import LogLevel

from pubsub._release import NATS_VERSION
from pubsub.config.build import configure
from pubsub.config.options import (
    AuthorizationOptions,
    ClusterOptions,
    GatewayOptions,
    LeafNodeOptions,
    LeafRemoteOptions,
    Options,
    RemoteGatewayOptions,
    TlsOptions,
)
from pubsub.errors import InvalidOption
from pubsub.process.announcements import (
    advertised,
    opened_lines,
    opening_lines,
    reload_lines,
    server_info,
    server_ports,
    warning_lines,
)
from pubsub.wire.info import ServerInfo


def _info(options: Options) -> ServerInfo:
    return server_info(options, server_id="NID", server_name="nina", port=4333, auth_required=False)


@pytest.mark.parametrize(
    ("given", "expected"),
    [
        ("", ("0.0.0.0", 4222)),
        ("nats.example", ("nats.example", 4222)),
        ("nats.example:5000", ("nats.example", 5000)),
        ("nats.example:0", ("nats.example", 4222)),
        ("nats.example:-1", ("nats.example", 4222)),
        ("192.0.2.7:5000", ("192.0.2.7", 5000)),
        ("[2001:db8::1]:5000", ("2001:db8::1", 5000)),
        ("[localhost]", ("localhost", 4222)),
    ],
)
def test_client_advertise_replaces_the_address(given: str, expected: tuple[str, int]) -> None:
    assert advertised(given, "0.0.0.0", 4222) == expected


@pytest.mark.parametrize("given", [":5000", "a:b:c", "host:port", "host:70000", "4222"])
def test_invalid_client_advertise_is_refused(given: str) -> None:
    with pytest.raises(InvalidOption, match="client_advertise"):
        advertised(given, "0.0.0.0", 4222)


def test_info_has_the_open_port_and_the_options() -> None:
    info = _info(Options(host="127.0.0.1", port=-1, max_payload=77, no_header_support=True))
    assert (info.server_id, info.server_name, info.version) == ("NID", "nina", NATS_VERSION)
    assert (info.host, info.port, info.max_payload, info.headers) == ("127.0.0.1", 4333, 77, False)
    assert [info.auth_required, info.tls_required, info.tls_verify] == [False] * 3


def test_info_says_whether_tls_is_required_or_available() -> None:
    required = _info(Options(tls=TlsOptions(verify=True)))
    assert (required.tls_required, required.tls_verify, required.tls_available) == (
        True,
        True,
        False,
    )
    offered = _info(Options(tls=TlsOptions(), allow_non_tls=True))
    assert (offered.tls_required, offered.tls_verify, offered.tls_available) == (
        False,
        False,
        True,
    )


def test_opening_lines_name_server_configuration_and_warnings() -> None:
    options = Options(
        config_file="a.conf",
        config_digest="sha256:12",
        authorization=AuthorizationOptions(user="u", password="secret"),
    )
    lines = opening_lines(
        options, server_id="NID", server_name="nina", router="python", missing=["native: no cc"]
    )
    texts = [line.text for line in lines]
    assert texts[0] == "Starting pubsub-server"
    assert "  Router:   python" in texts
    assert "  Name:     nina" in texts
    assert "Using configuration file: a.conf (sha256:12)" in texts
    warnings = [line.text for line in lines if line.level is LogLevel.warn]
    assert warnings == ["Plaintext passwords detected, use nkeys or bcrypt"]
    assert "Using the python router; native: no cc" in texts


CARELESS = TlsOptions(insecure=True)
REMOTE = GatewayOptions(gateways=(RemoteGatewayOptions("B", (), tls=CARELESS),))
HUB = LeafNodeOptions(remotes=(LeafRemoteOptions((), tls=CARELESS),))


@pytest.mark.parametrize(
    ("options", "links"),
    [
        (Options(cluster=ClusterOptions(port=6222, tls=CARELESS)), "routes"),
        (Options(gateway=GatewayOptions(tls=CARELESS)), "gateways"),
        (Options(gateway=REMOTE), "gateways"),
        (Options(leafnodes=HUB), "leafnodes"),
        (Options(cluster=ClusterOptions(port=6222, tls=TlsOptions())), ""),
        # no warning, since there are no routes
        (Options(cluster=ClusterOptions(tls=CARELESS)), ""),
    ],
)
def test_unverified_links_are_warned_of(options: Options, links: str) -> None:
    text = f"hostname of solicited {links} will not be verified. DO NOT USE IN PRODUCTION!"
    assert [text in line.text for line in warning_lines(options)] == [True] * bool(links)


def test_plaintext_passwords_are_warned_of() -> None:
    """Also those of users in accounts."""
    text = "accounts { A { users: [ { user: a, password: %s } ] } }"
    for password, count in (("secret", 1), ("$2a$11$" + "a" * 53, 0)):
        options = configure(text=text % f"'{password}'", path="f").options
        assert len(warning_lines(options)) == count


def test_reload_repeats_the_warnings_of_the_start() -> None:
    options = Options(
        config_digest="sha256:12",
        authorization=AuthorizationOptions(user="u", password="secret"),
        tls=TlsOptions(handshake_first=True),
    )
    texts = [line.text for line in reload_lines(options)]
    assert texts == [
        "Plaintext passwords detected, use nkeys or bcrypt",
        'Clients that are not using "TLS Handshake First" option will fail to connect',
        "Reloaded server configuration (sha256:12)",
    ]


def test_old_name_of_ed25519_is_said_to_include_the_new_one() -> None:
    text = 'Expanded allowed_algorithms "ed25519" to also include "ed25519-nkey"'
    for names, expected in {
        ("ED25519", "ML-DSA-44"): True,
        ("ed25519", "ed25519-nkey"): False,
        ("ML-DSA-44",): False,
        (): False,
    }.items():
        lines = [line.text for line in reload_lines(Options(allowed_algorithms=names))]
        assert (text in lines) is expected


def test_listening_lines_name_every_address() -> None:
    options = Options(proxy_protocol=True, tls=TlsOptions())
    assert [line.text for line in opened_lines(options, ["127.0.0.1:1", "/run/s"])] == [
        "Listening for client connections on 127.0.0.1:1",
        "Listening for client connections on /run/s",
        "PROXY protocol enabled for client connections",
        "TLS required for client connections",
    ]


def test_ports_file_has_urls_with_schemes() -> None:
    clients, monitoring = [("127.0.0.1", 1), ("::1", 2)], [("https", "127.0.0.1", 3)]
    plain = server_ports(Options(), clients, monitoring)
    assert plain.nats == ["nats://127.0.0.1:1", "nats://[::1]:2"]
    assert plain.monitoring == ["https://127.0.0.1:3"]
    assert plain.profile == []
    assert server_ports(Options(), (), (), profiles=[("http", "::1", 4)]).profile == [
        "http://[::1]:4"
    ]
    assert server_ports(Options(tls=TlsOptions()), clients, ()).nats[0] == "tls://127.0.0.1:1"
    linked = server_ports(
        Options(gateway=GatewayOptions(tls=TlsOptions())), (), (), clients[:1], clients[1:]
    )
    assert (linked.cluster, linked.gateway) == (["nats://127.0.0.1:1"], ["tls://[::1]:2"])


def test_start_names_the_code_that_encrypts() -> None:
    def texts(options: Options) -> list[str]:
        lines = opening_lines(options, server_id="", server_name="", router="python", missing=())
        return [line.text for line in lines if line.text.startswith("TLS records: ")]

    assert (len(texts(Options(tls=TlsOptions()))), texts(Options())) == (1, [])
