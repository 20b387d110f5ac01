"""The LDAP package of ``examples/``, installed, under ``twistd`` with TLS, and with OpenLDAP."""

from __future__ import annotations

import ast
import json
import os
import shutil
import signal
import socket
import ssl
import subprocess
import sys
import urllib.error
import urllib.request
from contextlib import ExitStack
from pathlib import Path

import pytest

from tests.releases.surface import MODULES
from tests.support.certs import Authority
from tests.support.patience import PATIENCE, wait_for
from tests.support.ports import free_port

ldap3 = pytest.importorskip("ldap3")
websockets = pytest.importorskip("websockets.sync.client")

ROOT = Path(__file__).parent.parent
EXAMPLE = ROOT / "examples" / "ldap_authenticator"
BASE = "dc=example,dc=com"
SALES, SUPPORT = f"cn=sales,{BASE}", f"cn=support,{BASE}"
PROTOCOLS = ("nats", "websocket", "mqtt")
#: the answers to a login; for MQTT, the codes of CONNACK
ACCEPTED = {"nats": b"PONG", "websocket": b"PONG", "mqtt": b"\x20\x02\x00\x00"}
REFUSED = {**dict.fromkeys(PROTOCOLS, b"Authorization Violation"), "mqtt": b"\x20\x02\x00\x05"}
UNCHECKED = {**dict.fromkeys(PROTOCOLS, b"Login Not Checked"), "mqtt": b"\x20\x02\x00\x03"}

_SLAPD = """
include /etc/ldap/schema/core.schema
include /etc/ldap/schema/cosine.schema
modulepath /usr/lib/ldap
moduleload back_mdb
moduleload memberof
allow bind_anon_dn
TLSCertificateFile {issued.cert_file}
TLSCertificateKeyFile {issued.key_file}
database mdb
dbnosync
suffix "{base}"
rootdn "cn=nats,{base}"
rootpw hush
directory {folder}
overlay memberof
"""
_LISTENERS = """
TLS = {{ cert_file: "{issued.cert_file}", key_file: "{issued.key_file}", timeout: 30 }}
server_name: s
listen: "127.0.0.1:{nats}"
http: "127.0.0.1:{http}"
tls: $TLS
websocket {{ listen: "127.0.0.1:{websocket}", tls: $TLS }}
mqtt {{ listen: "127.0.0.1:{mqtt}", tls: $TLS }}
jetstream {{ store_dir: "{folder}/streams" }}
"""


class Directory:
    """A process of slapd."""

    def __init__(self, folder: Path, ca: Authority) -> None:
        folder.mkdir()
        self.port, self._plain, self._config = free_port(), free_port(), folder / "slapd.conf"
        self._config.write_text(_SLAPD.format(issued=ca.issue("ldap"), base=BASE, folder=folder))

    def start(self) -> None:
        urls = f"ldaps://127.0.0.1:{self.port} ldap://127.0.0.1:{self._plain}"
        self.process = subprocess.Popen(["/usr/sbin/slapd", "-d0", "-f", self._config, "-h", urls])
        wait_for(lambda: is_open(self._plain), "the start of slapd")

    def stop(self) -> None:
        self.process.kill()
        self.process.wait()

    def change(self, method: str, *arguments: object) -> None:
        server = ldap3.Server("127.0.0.1", self._plain, get_info=ldap3.NONE)
        with ldap3.Connection(server, f"cn=nats,{BASE}", "hush", raise_exceptions=True) as admin:
            getattr(admin, method)(*arguments)

    def add_user(self, name: str, group: str | None) -> str:
        dn, classes = f"uid={name},ou=people,{BASE}", ["account", "simpleSecurityObject"]
        self.change("add", dn, classes, {"userPassword": "sécret"})
        if group:
            self.change("modify", group, {"member": [(ldap3.MODIFY_ADD, [dn])]})
        return dn


def is_open(port: int) -> bool:
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", port)) == 0


class Site:
    """The directory, the server, and their clients."""

    def __init__(self, folder: Path, stack: ExitStack) -> None:
        self.folder, self.stack, self.ca = folder, stack, Authority(folder)
        self.ports = {name: free_port() for name in (*PROTOCOLS, "http")}
        self.directory = Directory(folder / "ldap", self.ca)
        self.environment = {**os.environ, "PASSWORD": "hush", "PYTHONPATH": str(folder / "site")}
        self._clients = 0

    def install(self) -> None:
        source = shutil.copytree(EXAMPLE, self.folder / "source")
        options = ["-q", "--no-deps", "--no-index", "--no-build-isolation", "--target", "site"]
        pip = [sys.executable, "-m", "pip", "--disable-pip-version-check", "install"]
        subprocess.run([*pip, *options, source], cwd=self.folder, check=True)

    def configure(self, ca_file: str, password: str = "$PASSWORD") -> None:
        """Write the example's configuration, with this site's addresses."""
        own = f'"ldaps://localhost:{self.directory.port}", ca_file: "{ca_file}", recheck: "200ms"'
        text = (EXAMPLE / "server.conf").read_text().replace("$PASSWORD", password)
        text = text.replace('"ldaps://ldap.example.com"', f'{own}, timeout: "3s"')
        text = text.replace("timeout: 5", "timeout: 30, users: [{ user: backup, password: b }]")
        text = text.replace("{}", "{ jetstream: enabled }")
        listeners = _LISTENERS.format(issued=self.ca.issue("s"), folder=self.folder, **self.ports)
        (self.folder / "server.conf").write_text(listeners + text)

    def start(self) -> None:
        twistd = [Path(sys.executable).with_name("twistd"), "-n", "--pidfile=", "pubsub"]
        command = [sys.executable, *twistd, "-c", "server.conf"]
        self.server = subprocess.Popen(command, cwd=self.folder, env=self.environment)
        self.stack.callback(self.server.wait)
        self.stack.callback(self.server.terminate)
        wait_for(lambda: self.server.poll() is not None or is_open(self.ports["mqtt"]))
        wait_for(lambda: self.condition() is None, "a healthy server")

    def get(self, path: str) -> str:
        url = f"http://127.0.0.1:{self.ports['http']}{path}"
        try:
            answer = urllib.request.urlopen(url, timeout=PATIENCE)
        except urllib.error.HTTPError as error:
            answer = error
        with answer:
            return answer.read().decode()

    def condition(self, query: str = "") -> str | None:
        return json.loads(self.get(f"/healthz{query}")).get("condition")

    def accounts_of(self, user: str) -> list[str]:
        listed = json.loads(self.get("/connz?auth=true"))["connections"]
        return [each["account"] for each in listed if each.get("authorized_user") == user]

    def log_in(self, protocol: str, user: str, password: str = "sécret", then: str = "") -> bytes:
        """Return the first answer; the connection stays open."""
        context, port = ssl.create_default_context(cafile=self.ca.cert_file), self.ports[protocol]
        fields = json.dumps({"verbose": False, "user": user, "pass": password})
        login = f"CONNECT {fields}\r\n{then}PING\r\n".encode()
        if protocol == "websocket":
            # The library uses one TLS socket in two threads. If a session ticket of TLS 1.3
            # arrives while it sends the request, it can hang or see a false end of the stream.
            context.maximum_version = ssl.TLSVersion.TLSv1_2
            url = f"wss://localhost:{port}"
            peer = websockets.connect(url, ssl=context, open_timeout=PATIENCE, proxy=None)
            self.stack.enter_context(peer).recv(PATIENCE)
            peer.send(login)
            return peer.recv(PATIENCE)
        plain = socket.create_connection(("127.0.0.1", port), PATIENCE)
        if protocol == "nats":
            with plain.makefile("rb") as lines:
                lines.readline()
        else:
            self._clients += 1
            texts = [each.encode() for each in (f"d{self._clients}", user, password)]
            body = b"\0\4MQTT\4\xc2\0\0" + b"".join(b"\0%c%b" % (len(t), t) for t in texts)
            login = b"\x10%c%b" % (len(body), body)
        secure = self.stack.enter_context(context.wrap_socket(plain, server_hostname="localhost"))
        secure.sendall(login)
        return secure.recv(4096)

    def expect(self, answers: dict[str, bytes], user: str, password: str = "sécret") -> None:
        for protocol in PROTOCOLS:
            assert answers[protocol] in self.log_in(protocol, user, password), protocol


@pytest.fixture(scope="module")
def site(tmp_path_factory):
    if not os.path.exists("/usr/sbin/slapd"):
        pytest.skip("slapd was not found: apt-get install slapd")
    with ExitStack() as stack:
        site = Site(tmp_path_factory.mktemp("ldap"), stack)
        site.install()
        site.directory.start()
        stack.callback(site.directory.stop)
        site.directory.change("add", BASE, ["dcObject", "organization"], {"o": "Example"})
        site.directory.change("add", f"ou=people,{BASE}", "organizationalUnit")
        for group in (SALES, SUPPORT):
            site.directory.change("add", group, "groupOfNames", {"member": BASE})
        for name, group in (("ann", SALES), ("bob", SUPPORT), ("guest", None)):
            site.directory.add_user(name, group)
        site.configure(site.ca.cert_file)
        site.start()
        yield site


@pytest.mark.slow
def test_group_decides_account_and_permissions(site) -> None:
    site.expect(ACCEPTED, "ANN")
    assert set(site.accounts_of("ann")) == {"SALES"}
    assert site.log_in("nats", "bob", then="PUB tickets.bob.1 0\r\n\r\n").startswith(b"PONG")
    assert b"Permissions Violation" in site.log_in("nats", "bob", then="PUB tickets.a.1 0\r\n\r\n")
    assert set(site.accounts_of("bob")) == {"SUPPORT"}
    assert 'ldap_logins_total{plugin="ldap",result="accepted",server_id="s"}' in site.get(
        "/metrics"
    )


@pytest.mark.slow
@pytest.mark.parametrize(
    "login", ["ann:wrong", "ann:", "ann:\x01", "eve:sécret", "guest:sécret", "an*:sécret"], ids=repr
)
def test_wrong_login_is_refused_for_good(site, login) -> None:
    site.expect(REFUSED, *login.split(":"))


@pytest.mark.slow
@pytest.mark.parametrize("change", ["deleted", "moved"])
def test_sessions_of_a_removed_user_end(site, change) -> None:
    dn = site.directory.add_user(change, SUPPORT)
    site.expect(ACCEPTED, change)
    site.expect(ACCEPTED, "ann")
    others = site.accounts_of("ann")
    assert site.accounts_of(change) == ["SUPPORT"] * 3
    if change == "deleted":
        site.directory.change("delete", dn)
    else:
        site.directory.change("modify", SALES, {"member": [(ldap3.MODIFY_ADD, [dn])]})
    wait_for(lambda: not site.accounts_of(change), "the end of the sessions")
    site.expect(REFUSED if change == "deleted" else ACCEPTED, change)
    assert site.accounts_of("ann") == others


@pytest.mark.slow
@pytest.mark.parametrize("outage", ["stopped", "frozen", "untrusted", "unbound"])
def test_outage_keeps_sessions_and_is_no_wrong_password(site, outage) -> None:
    site.directory.add_user(outage, SALES)
    site.expect(ACCEPTED, outage)

    def trust(ca_file: str, *password: str) -> None:
        site.configure(ca_file, *password)
        site.server.send_signal(signal.SIGHUP)

    with ExitStack() as repair:
        if outage == "stopped":
            site.directory.stop()
            repair.callback(site.directory.start)
        elif outage == "frozen":
            site.directory.process.send_signal(signal.SIGSTOP)
            repair.callback(site.directory.process.send_signal, signal.SIGCONT)
        elif outage == "unbound":
            trust(site.ca.cert_file, "outdated")
            repair.callback(trust, site.ca.cert_file)
        else:
            trust(Authority(site.folder, "other").cert_file)
            repair.callback(trust, site.ca.cert_file)
        wait_for(lambda: site.condition() == "ldap_unreachable", "the condition")
        assert site.condition("?js-server-only=true") is None
        assert b"PONG" in site.log_in("nats", "backup", "b")
        # each login waits for a frozen directory
        for protocol in PROTOCOLS[: 1 if outage == "frozen" else None]:
            assert UNCHECKED[protocol] in site.log_in(protocol, outage), protocol
    wait_for(lambda: site.condition() is None, "the end of the condition")
    assert len(site.accounts_of(outage)) == 3
    site.expect(ACCEPTED, outage)


@pytest.mark.slow
def test_configuration_of_the_example_is_checked(site) -> None:
    def check(path: Path) -> subprocess.CompletedProcess[str]:
        command = [sys.executable, "-m", "pubsub", "-t", "-c", path]
        return subprocess.run(command, env=site.environment, capture_output=True, text=True)

    assert check(EXAMPLE / "server.conf").returncode == 0
    wrong = site.folder / "wrong.conf"
    wrong.write_text((EXAMPLE / "server.conf").read_text().replace("account: SALES", "acount: A"))
    assert "wrong.conf:11:" in check(wrong).stderr


def test_example_uses_only_documented_names_of_two_modules() -> None:
    nodes = [*ast.walk(ast.parse((EXAMPLE / "pubsub_ldap" / "__init__.py").read_text()))]
    imported = {
        f"{node.module}.{each.name}"
        for node in nodes
        if isinstance(node, ast.ImportFrom) and node.module.startswith("pubsub")
        for each in node.names
    }
    modules = {each.split(".")[1] for each in imported}
    assert modules == {"errors", "interfaces"} <= {*MODULES}
    names = {each.split(".")[2] for each in imported if each.count(".") == 2}
    names |= {
        n.attr for n in nodes if isinstance(n, ast.Attribute) and ast.unparse(n.value) == "api"
    }
    manual = "".join(page.read_text("utf-8") for page in ROOT.glob("docs/[hr]*/**/*.rst"))
    assert [name for name in names if name not in manual] == []
