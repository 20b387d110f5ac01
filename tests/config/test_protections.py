"""A login or a key that was asked for, but is empty or replaced, stops the server."""

import pytest

from pubsub.config.build import configure
from pubsub.config.flags import parse_command_line
from pubsub.errors import ConfigError
from pubsub.launch.embedding.options import load_options

TLS = "cert_file: c, key_file: k, ca_file: a"
MQTT = "server_name: a, jetstream: true, mqtt { port: 1883, authorization { %s } }"
LOGIN = "authorization { user: a, password: b }"


def load(text, secret="s3cr3t", **files):
    def read(path):
        return files[path].encode()

    return configure(path="f", text=text, environ={"SECRET": secret}, read_file=read).options


@pytest.mark.parametrize(
    ("text", "place"),
    [
        ("authorization { token: $SECRET }", "authorization.token"),
        ("authorization { username: $SECRET }", "authorization.user"),
        ("authorization { user: a, pass: $SECRET }", "authorization.password"),
        ("authorization { plugin: $SECRET }", "authorization.plugin"),
        ("T: $SECRET, U: $T, authorization { token: $U }", "authorization.token"),
        ("B { token: $SECRET }, authorization: $B", "authorization.token"),
        ("authorization { users: [{user: a, password: $SECRET}] }", r"users\[0\].password"),
        ("accounts { A { users: [{user: a, password: $SECRET}] } }", r"A.users\[0\].password"),
        ("jetstream { key: $SECRET }", "jetstream.encryption_key"),
        ("cluster { port: 1, authorization { user: a, password: $SECRET } }", "password"),
        ("gateway { name: g, port: 1, authorization { user: a, password: $SECRET } }", "password"),
        ("leafnodes { port: 1, authorization { user: a, password: $SECRET } }", "password"),
        ("leafnodes { authorization { users: [{user: a, password: $SECRET}] } }", "password"),
        ("websocket { port: 1, no_tls: true, authorization { token: $SECRET } }", "token"),
        (MQTT % "token: $SECRET", "mqtt.authorization.token"),
    ],
)
@pytest.mark.parametrize("empty", ["", " ", '""'])
def test_empty_variable_is_an_error_that_names_its_place(text, place, empty):
    with pytest.raises(ConfigError, match=rf"^f:1:\d+: \S*{place} is empty, because \$SECRET is"):
        load(text, empty)
    load(text)


@pytest.mark.parametrize(
    "text",
    [
        'authorization { token: "" }',
        'T: "", authorization { token: $T }',
        'authorization { users: [{user: a, password: ""}] }',
        "jetstream { encryption_key: k, prev_encryption_key: $SECRET }",
        "server_name: $SECRET",
        "accounts { A { users: [] }, B { users: [{user: b, password: b}] } }",
        "authorization { users: [] }, accounts { B { users: [{user: b, password: b}] } }",
    ],
)
def test_deliberate_or_harmless_emptiness_is_valid(text):
    assert load(text, "").config_file == "f"


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("authorization { password: b }", "authorization has a password but no user"),
        (MQTT % "password: b", "mqtt.authorization has a password but no user"),
        ("cluster { port: 1, authorization { password: b } }", "a password but no user"),
        ("leafnodes { port: 1, authorization { password: b } }", "a password but no user"),
        ("authorization { users: [] }", "authorization.users is empty"),
        ("authorization { plugins: [] }", "authorization.plugins is empty"),
        ("accounts { A { users: [] } }", "accounts.A.users is empty"),
        ("leafnodes { port: 1, authorization { users: [] } }", "users is empty"),
        ("operator: [], resolver: MEMORY", "operator is empty"),
        ("http_users: []", "http_users is an empty list"),
        (f"tls {{ {TLS}, verify: true, pinned_certs: [] }}", "pinned_certs is an empty list"),
        ("authorization { users: [{user: a, clients: []}] }", "connection_types is an empty list"),
    ],
)
def test_login_that_would_ask_for_nothing_is_an_error(text, message):
    with pytest.raises(ConfigError, match=rf"^f:1:\d+: .*{message}"):
        load(text)


@pytest.mark.parametrize(
    ("first", "second", "lost"),
    [
        (LOGIN, "authorization { timeout: 3 }", "the login"),
        (LOGIN, "authorization { user: a }", "the secret"),
        ("authorization { token: t, permissions { pub: a } }", LOGIN, "the permissions"),
        ("jetstream { encryption_key: k }", "jetstream { store_dir: d }", "the encryption"),
        ("jetstream { key_source { plugin: p } }", "JetStream: true", "the encryption"),
        (f"tls {{ {TLS}, verify: true }}", f"tls {{ {TLS} }}", "the client certificates"),
        (f"leafnodes {{ port: 1, {LOGIN} }}", "leaf { port: 2 }", "the login of authorization"),
        (f"cluster {{ port: 1, {LOGIN} }}", "cluster { port: 1 }", "the login of authorization"),
        (
            "accounts { A { users: [{user: a, password: b}] } }",
            'accounts { "$SYS" { users: [{user: s, password: s}] } }',
            "the users of A",
        ),
    ],
)
@pytest.mark.parametrize(
    "layout",
    [
        "{first}\n{second}",
        "{first}\n{second}\n{second}",
        "include one\n{second}",
        "{first}\ninclude two",
        "{first}\ninclude twice",
    ],
)
def test_block_that_loses_a_protection_is_an_error(first, second, lost, layout):
    text = layout.format(first=first, second=second)
    with pytest.raises(ConfigError, match=rf"replace the block at \w+:1, and lose {lost};"):
        load(text, one=first, two=second, twice=f"{second}\n{second}")
    load(first)


@pytest.mark.parametrize(
    "text",
    [
        f"{LOGIN}\nauthorization {{ token: t }}",
        "include one\ninclude one",
        "authorization { token: a }\nauthorization { token: '' }",
        "jetstream { store_dir: a }\njetstream { store_dir: b }",
        f"tls {{ {TLS}, verify: true }}\ntls {{ {TLS}, verify: false }}",
    ],
)
def test_block_may_replace_a_protection_by_naming_it(text):
    one = "authorization { token: t, permissions { pub: a } }"
    assert load(text, one=one).config_file == "f"


@pytest.mark.parametrize("block", ["%s", "leafnodes { port: 1, %s }", "cluster { port: 1, %s }"])
def test_empty_file_in_place_of_a_login_is_an_error(block):
    text = block % 'authorization { timeout: 2\ninclude "login"\n}'
    with pytest.raises(ConfigError, match="authorization has no login, because login is empty"):
        load(text, login="# not yet written\n")
    load(text, login="user: a, password: b")
    load(text.replace("timeout: 2", "user: a, password: b"), login="")
    load('include "login"\n' + block % "authorization { timeout: 2 }", login="")


def test_empty_list_of_origins_is_an_error_where_it_would_admit_every_page():
    with pytest.raises(ConfigError, match="allowed_origins is an empty list"):
        load("websocket { port: 1, no_tls: true, allowed_origins: [] }")
    load("http_gateway { port: 1, no_tls: true, allowed_origins: [] }")


@pytest.mark.parametrize("key", ["permissions", "default_permissions"])
def test_permissions_of_a_gateway_are_an_error(key):
    with pytest.raises(ConfigError, match="gateways have no permissions"):
        load(f"gateway {{ name: g, port: 1, authorization {{ {key} {{ publish: a }} }} }}")


def test_permissions_under_two_names_are_an_error():
    with pytest.raises(ConfigError, match=r"default_permissions would replace the block at f:1"):
        load("authorization { permissions { pub { deny: a } }\ndefault_permissions { sub: b } }")


@pytest.mark.parametrize(
    ("flags", "message"),
    [
        (["--auth", ""], "-auth is empty"),
        (["--user=", "--pass="], "-user is empty"),
        (["--user", "a", "--pass", ""], "-pass is empty"),
        (["--pass", "b"], "a password but no user"),
        (["--cluster", "nats://a:@127.0.0.1:1"], "password"),
        (["-c", "f", "--cluster", "nats://127.0.0.1:1"], "f:1:.*lose its login"),
        (["-c", "f", "--tlscert", "c", "--tlskey", "k"], "f:2:.*lose its client certificates"),
    ],
)
def test_flags_switch_no_protection_off_by_accident(flags, message):
    text = f"cluster {{ port: 1, {LOGIN} }}\ntls {{ {TLS}, verify: true }}"
    with pytest.raises(ConfigError, match=message):
        parse_command_line(flags, {}, lambda path: text.encode())


def test_embedded_server_has_the_same_checks(tmp_path):
    with pytest.raises(ConfigError, match=r"authorization\.token is empty"):
        load_options("", {"authorization": {"token": ""}})
    with pytest.raises(ConfigError, match=r"jetstream\.encryption_key is empty"):
        load_options("", {"jetstream": {"encryption_key": ""}})
    path = tmp_path / "f"
    path.write_text(f"leafnodes {{ port: 1, {LOGIN} }}\nleafnodes {{ port: 2 }}")
    with pytest.raises(ConfigError, match="lose the login"):
        load_options(str(path), {"leafnodes": {"port": 3}})
