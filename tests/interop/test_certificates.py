"""This server and nats-server judge a table of certificates, on each kind of connection.

The test is the peer, with Python's ``ssl``. A server that dials gets its own ``/etc/hosts``.
"""

import json
import shutil
import socket
import ssl
import subprocess
from contextlib import ExitStack, suppress
from types import SimpleNamespace

import pytest
from OpenSSL import SSL

from pubsub.admin.move.login import Endpoint, connect_arguments
from pubsub.config.options import TlsOptions
from pubsub.testing.child import OWN_COMMAND, ChildServer
from pubsub.transport.http_agent import HttpsPolicy
from tests.interop.certificate_table import ROWS, issue
from tests.support.certs import Authority
from tests.support.patience import PATIENCE, wait_for
from tests.support.ports import free_port

pytestmark = pytest.mark.interop

REQUEST = b"GET / HTTP/1.1\r\nHost: localhost\r\n\r\n"
#: For each kind: the configuration, whether INFO precedes TLS, and input that gets an answer.
LISTENERS = {
    "client": ("TLS", True, b"PING\r\n"),
    "route": ("cluster { name: c, LISTEN, TLS }", False, b""),
    "gateway": ("gateway { name: c, LISTEN, TLS }", False, b""),
    "leaf": ("leafnodes { LISTEN, TLS }", True, b"NONSENSE\r\n"),
    "websocket": ("websocket { LISTEN, TLS }", False, REQUEST),
    "mqtt": (
        "server_name: a, jetstream { store_dir: STORE }, mqtt { LISTEN, TLS }",
        False,
        b"\x10\x0d\0\4MQTT\4\2\0\0\0\1a",
    ),
}
_REMOTE = 'HOST", first_info_timeout: "100s", TLS }'
#: For each kind: the configuration, and its entry for one peer.
DIALLERS = {
    "route": ("cluster { name: c, LISTEN, TLS, routes: [PEERS] }", '"nats://HOST"'),
    "gateway": (
        "gateway { name: c, LISTEN, TLS, gateways: [PEERS] }",
        '{ name: gPORT, url: "nats://HOST", TLS }',
    ),
    "leaf": ("leafnodes { remotes: [PEERS] }", '{ url: "tls://' + _REMOTE),
    "websocket": ("leafnodes { remotes: [PEERS] }", '{ url: "wss://' + _REMOTE),
}


@pytest.fixture(scope="module")
def files(tmp_path_factory):
    directory = tmp_path_factory.mktemp("table")
    pems, trusted, ca_file = {}, b"", directory / "trusted.pem"
    for number, (name, row) in enumerate(ROWS.items()):
        own, authorities = issue(row, number)
        pems[name], trusted = directory / f"{number}.pem", trusted + authorities
        pems[name].write_bytes(own)
    ca_file.write_bytes(trusted)
    own = Authority(directory).issue("server", both=True)
    tls = f'cert_file: "{own.cert_file}", key_file: "{own.key_file}", ca_file: "{ca_file}"'
    return SimpleNamespace(pems=pems, ca_file=str(ca_file), tls=f"{tls}, timeout: 100")


@pytest.fixture(params=["pubsub", "nats-server"])
def command(request):
    is_own = request.param == "pubsub"
    return OWN_COMMAND if is_own else (request.getfixturevalue("followed_server"),)


def presenting(pem, protocol=ssl.PROTOCOL_TLS_SERVER):
    context = ssl.SSLContext(protocol)
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    context.load_cert_chain(pem)
    return context


def filled(template, **values):
    for name, value in values.items():
        template = template.replace(name, str(value))
    return template


def expected(role, command=OWN_COMMAND):
    """Return whether each certificate is accepted in a role."""
    is_peer = command != OWN_COMMAND
    return {
        name: not getattr(row, role) or (is_peer and row.is_known_difference)
        for name, row in ROWS.items()
    }


def has_logged(server, ports, reason):
    lines = (line for line in server.log.splitlines() if reason in line)
    return any(f":{port} " in line for line in lines for port in ports)


@pytest.mark.parametrize("kind", LISTENERS)
def test_verdicts_on_peers_that_connect(files, command, kind, tmp_path):
    template, has_info, probe = LISTENERS[kind]
    port, sources = free_port(), {name: [] for name in ROWS}
    tls = f"tls {{ {files.tls}, verify: true }}"
    config = filled(template, LISTEN=f'listen: "127.0.0.1:{port}"', STORE=f'"{tmp_path}"', TLS=tls)

    def visit(name):
        address = "127.0.0.1", server.port if kind == "client" else port
        context = presenting(files.pems[name], ssl.PROTOCOL_TLS_CLIENT)
        with socket.create_connection(address, PATIENCE) as plain:
            sources[name].append(plain.getsockname()[1])
            while has_info and plain.recv(1) not in b"\n":
                pass
            with suppress(ssl.SSLError, ConnectionError), context.wrap_socket(plain) as secure:
                secure.sendall(probe)
                return bool(secure.recv(1))
        return False

    def logs_reason(name):
        # The log has a rate limit, so the peer may have to come again.
        return has_logged(server, sources[name], ROWS[name].as_client) or visit(name)

    with ChildServer(tmp_path, config, command=command) as server:
        assert {name: visit(name) for name in ROWS} == expected("as_client", command)
        for name, row in ROWS.items():
            if row.as_client and command == OWN_COMMAND:
                wait_for(lambda name=name: logs_reason(name), f"the reason for {name}")


@pytest.fixture
def with_hosts(tmp_path):
    """The beginning of a command for which all hosts of the table are 127.0.0.1."""
    hosts = tmp_path / "hosts"
    hosts.write_text("".join({f"127.0.0.1 {row.host}\n" for row in ROWS.values()}))
    start = ["unshare", "-rm", "sh", "-c", 'mount --bind "$0" /etc/hosts && exec "$@"', str(hosts)]
    if not shutil.which("unshare") or subprocess.run([*start, "true"]).returncode:
        pytest.skip("needs unshare and user namespaces")
    return start


@pytest.mark.parametrize("kind", DIALLERS)
def test_verdicts_on_servers_that_are_dialled(files, command, kind, with_hosts, tmp_path):
    def answer(name):
        listeners[name].settimeout(PATIENCE)
        with listeners[name].accept()[0] as plain, suppress(ssl.SSLError, ConnectionError):
            plain.settimeout(PATIENCE)
            if kind == "leaf":
                info = {"client_id": 1, "leafnode_urls": [], "tls_required": True}
                plain.sendall(f"INFO {json.dumps(info)}\r\n".encode())
            presenting(files.pems[name]).wrap_socket(plain, server_side=True).close()
            return True
        return False

    with ExitStack() as stack:
        listeners = {n: stack.enter_context(socket.create_server(("127.0.0.1", 0))) for n in ROWS}
        ports = {name: each.getsockname()[1] for name, each in listeners.items()}
        template, entry = DIALLERS[kind]
        peers = [filled(entry, HOST=f"{ROWS[n].host}:PORT", PORT=ports[n]) for n in ROWS]
        config = filled(
            template,
            PEERS="\n".join(peers),
            LISTEN='listen: "127.0.0.1:-1"',
            TLS=f"tls {{ {files.tls} }}",
        )
        server = stack.enter_context(ChildServer(tmp_path, config, command=[*with_hosts, *command]))
        # nats-server does not stop while it waits for a handshake.
        for each in listeners.values():
            stack.callback(each.close)
        # For an address, nats-server's first two connections expect the name of another route.
        verdicts = {n: any(map(answer, [n] * (3 if n == "mkcert, address" else 1))) for n in ROWS}
        assert verdicts == expected("as_server", command)

        def logs_reason(name):
            return has_logged(server, [ports[name]], ROWS[name].as_server) or answer(name)

        for name, row in ROWS.items():
            if row.as_server and command == OWN_COMMAND:
                wait_for(lambda name=name: logs_reason(name), f"the reason for {name}")


def handshake(pem, make_client):
    """Return the error of a client's handshake with a server that has this certificate."""
    near, far = socket.socketpair()
    near.setblocking(False)
    far.setblocking(False)
    server = presenting(pem).wrap_socket(far, server_side=True, do_handshake_on_connect=False)
    with near, server:
        step = make_client(near)
        while True:
            try:
                step()
            except SSL.WantReadError, ssl.SSLWantReadError:
                with suppress(ssl.SSLWantReadError):
                    server.do_handshake()
            except (SSL.Error, ssl.SSLError) as error:
                return str(error)
            else:
                return ""


@pytest.mark.parametrize("name", ROWS)
def test_verdicts_on_oidc_providers_and_resolvers(files, name):
    def make_client(near):
        policy = HttpsPolicy(TlsOptions(ca_file=files.ca_file))
        made = policy.creatorForNetloc(ROWS[name].host.encode(), 443).clientConnectionForTLS(None)
        client = SSL.Connection(made.get_context(), near)
        client.set_connect_state()
        return client.do_handshake

    error = handshake(files.pems[name], make_client)
    assert ROWS[name].as_server in error
    assert bool(error) == bool(ROWS[name].as_server)


@pytest.mark.parametrize(
    "name", [name for name in ROWS if name.startswith(("Vault", "step-ca", "openssl, no"))]
)
def test_verdicts_of_the_move_command(files, name):
    [(_, options)] = connect_arguments("", Endpoint(url="localhost", ca=files.ca_file))
    with ExitStack() as stack:

        def make_client(near):
            client = options["tls"].wrap_socket(
                near, server_hostname=ROWS[name].host, do_handshake_on_connect=False
            )
            return stack.enter_context(client).do_handshake

        assert bool(handshake(files.pems[name], make_client)) == bool(ROWS[name].as_server)
