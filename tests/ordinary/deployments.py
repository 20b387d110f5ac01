"""The servers of the rows. They have the default options, besides addresses and credentials,
and the memory limit that a container would give them."""

import json
import os
import socket
import subprocess
import sys
from functools import cached_property, partial
from typing import NamedTuple

import bcrypt

from tests.ordinary import logins
from tests.support.certs import Authority
from tests.support.machines import Machines
from tests.support.patience import wait_for
from tests.support.ports import free_port
from tests.support.relay import Relay
from tests.support.servers import Processes

#: Bytes per second of a slow link.
SLOW_LINK = 20_000_000
#: Seconds of a round trip to another region, and to another continent.
DISTANT, OVERSEAS = 0.08, 0.15
#: Each application has a user, since this server checks a shared password only once.
_USERS = 300
_DOMAIN = "hub"
#: The memory of a small container. nats-server has no option for it, and takes what it needs.
SMALL = 256 * 1024 * 1024
_MEMBERS = ("n1", "n2", "n3")
NATS_SERVER = os.environ.get("NATS_SERVER", f"{sys.prefix}/peer/nats-server")


class Place(NamedTuple):
    """Where clients connect."""

    #: ``#`` stands for the number of the client
    url: str
    mqtt: int = 0
    #: the JetStream domain that its clients have to name
    domain: str = ""
    #: the URL of the HTTP gateway, which nats-server lacks
    http: str = ""


def _address(port):
    return f"127.0.0.1:{port}"


class Deployment(Processes):
    """Running servers of one program.

    :ivar places: by name; the streams and the publishers of feeds are at ``n1``.
    :ivar authority: the file of the certificate authority, if clients use TLS.
    """

    def __init__(self, directory, command, conditions, *, is_ours):
        super().__init__(directory)
        self.conditions = conditions
        self._command, self.is_ours = command, is_ours
        self.places, self.authority = {}, ""
        self._configs = {}

    @cached_property
    def machines(self):
        """The network of :meth:`start_on`. From its first use on, the clients are on it, too."""
        return self.enter_context(Machines(self.directory))

    def start_on(self, name, config, login="", *, host="", is_peer=False):
        """Start a server on a machine of its own, with the usual ports on all addresses.

        :param login: what precedes the host in the URL of its clients.
        :param host: the name of the machine, if it is not that of the server.
        :param is_peer: it is nats-server in any case, without JetStream.
        """
        config = {"server_name": name, "http_port": 8222, **config}
        is_leaf = "remotes" in config.get("leafnodes", {})
        if not (is_leaf or is_peer):
            config["jetstream"] = {"store_dir": f"{self.directory}/{name}/store", "domain": _DOMAIN}
        self._configs[name] = config
        program = [NATS_SERVER] if is_peer else self._command
        command = *self.machines.add(host or name), *self.conditions.prefix(self), *program
        flags, address = ("-a", "0.0.0.0", "-p", "4222"), self.machines.address(host or name)
        text = json.dumps(config, indent=1)
        self.add(name, text, args=flags, command=command, host=address).start()
        url = f"nats://{login}{address}:4222"
        self.places[name] = Place(url, 0, _DOMAIN if is_leaf else "")

    def change(self, name, changes):
        """Change the file of a server of :meth:`start_on`."""
        self.servers[name].reload(json.dumps(self._configs[name] | changes, indent=1))

    def start_here(self, name, config, *, slow_disk=False, small=False):
        """Start a server. Unless it is a leaf node, it has JetStream."""
        config = {"server_name": name, "http": _address(-1), **config}
        is_leaf = "remotes" in config.get("leafnodes", {})
        mqtt = 0 if is_leaf or "gateway" in config else free_port()
        if not is_leaf:
            config["jetstream"] = {"store_dir": f"{self.directory}/{name}/store", "domain": _DOMAIN}
        if small and self.is_ours:
            config["memory_limit"] = SMALL
        if mqtt:
            config["mqtt"] = {"listen": _address(mqtt)}
        conditions = self.conditions._replace(slow_disk=True) if slow_disk else self.conditions
        command = *conditions.prefix(self), *self._command
        server = self.add(name, json.dumps(config, indent=1), command=command).start()
        http = server.http_gateway_url if "http_gateway" in config else ""
        self.places[name] = Place(server.url, mqtt, _DOMAIN if is_leaf else "", http)

    def link(self, port, round_trip=0.0, rate=0):
        """Return the address of a link to a port."""
        relay = self.enter_context(Relay(port))
        for direction in relay.forth, relay.back:
            direction.delay, direction.rate = round_trip / 2, rate
        return _address(relay.port)

    def balance(self, names):
        """Start HAProxy in front of these servers, as the place ``haproxy``."""
        front, mqtt = free_port(), free_port()
        lines = ["global", "maxconn 4000", "defaults", "mode tcp", "balance roundrobin"]
        lines += ["timeout connect 5s", "timeout client 1h", "timeout server 1h"]
        for port in front, mqtt:
            lines += [f"listen port{port}", f"bind {_address(port)}", "option httpchk GET /healthz"]
            for name in names:
                server = self.servers[name]
                target = _address(server.port if port == front else self.places[name].mqtt)
                check = server.http_url.rpartition(":")[2]
                lines.append(f"server {name} {target} check port {check}")
        path = self.directory / "haproxy.cfg"
        path.write_text("\n".join(lines) + "\n")
        log = self.enter_context((self.directory / "haproxy.log").open("w"))
        process = subprocess.Popen(["haproxy", "-db", "-f", path], stdout=log, stderr=log)
        self.enter_context(process)
        self.callback(process.kill)
        wait_for(lambda: _is_open(front), "the start of HAProxy")
        self.places["haproxy"] = Place(f"nats://{_address(front)}", mqtt)

    def await_balance(self):
        """Wait until HAProxy uses all its servers, which an earlier row may have left unhealthy."""

        def is_balanced():
            log = (self.directory / "haproxy.log").read_text()
            return log.count(" is DOWN") == log.count(" is UP")

        self.await_health()
        wait_for(is_balanced, "the return of all servers to HAProxy")


def _is_open(port):
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", port)) == 0


def _single(deployment, **options):
    gateway = {"http_gateway": {"listen": _address(free_port()), "no_tls": True}}
    deployment.start_here("n1", gateway if deployment.is_ours else {}, **options)


def _workers(deployment):
    deployment.start_here("n1", {"workers": 2} if deployment.is_ours else {})


def _tls(deployment):
    """With hashed passwords as well, a crowd would need all of two cores on either server."""
    authority = Authority(deployment.directory)
    issued = authority.issue("server")
    deployment.start_here(
        "n1", {"tls": {"cert_file": issued.cert_file, "key_file": issued.key_file}}
    )
    deployment.authority = authority.cert_file


def _passwords(deployment):
    """Hashed passwords for the clients behind HAProxy, which all have its address."""
    users = [{"user": "guest", "password": "guest"}]
    # At a higher cost, the hashes alone take almost all of the clients' 2 s, or more.
    cost = 4 if 0 < deployment.conditions.cpu < 1 else 5
    for number in range(_USERS):
        hashed = bcrypt.hashpw(b"secret%d" % number, bcrypt.gensalt(cost, b"2a")).decode()
        users.append({"user": f"app{number}", "password": hashed})
    deployment.start_here("n1", {"authorization": {"users": users}, "no_auth_user": "guest"})
    deployment.await_health()
    deployment.balance(["n1"])
    url = deployment.places["haproxy"].url.replace("//", "//app#:secret#@")
    deployment.places["haproxy"] = Place(url)


def _cluster(deployment, **options):
    """Three members, and HAProxy. Two leaf nodes of ``n2`` have a distant and a slow link."""
    for name in _MEMBERS:
        config = deployment.cluster(name, _MEMBERS, "main")
        hub = {"listen": deployment.address(name, "leafnodes"), "no_advertise": True}
        deployment.start_here(name, config | {"leafnodes": hub}, **options)
    port = deployment.port("n2", "leafnodes")
    for name, link in ("leaf", {"round_trip": DISTANT}), ("slow-leaf", {"rate": SLOW_LINK}):
        remote = {"url": f"nats://{deployment.link(port, **link)}"}
        deployment.start_here(name, {"leafnodes": {"remotes": [remote]}})
    deployment.await_health()
    deployment.balance(_MEMBERS)


def _regions(deployment, round_trip):
    """Two clusters of one server, with a gateway."""
    ports = {"n1": free_port(), "remote": free_port()}
    links = {name: deployment.link(port, round_trip) for name, port in ports.items()}
    gateways = [{"name": name, "url": f"nats://{link}"} for name, link in links.items()]
    for name, port in ports.items():
        gateway = {"name": name, "listen": _address(port), "advertise": links[name]}
        config = deployment.cluster(name, [name], name)
        deployment.start_here(name, {**config, "gateway": {**gateway, "gateways": gateways}})
    deployment.await_health()


#: Each function starts the servers of an empty deployment.
LAYOUTS = {
    "single": _single,
    "single-slow-disk": partial(_single, slow_disk=True),
    "small": partial(_single, small=True),
    "tls": _tls,
    "passwords": _passwords,
    "workers": _workers,
    "cluster": _cluster,
    "cluster-slow-disk": partial(_cluster, slow_disk=True),
    "cluster-small": partial(_cluster, small=True),
    "regions": partial(_regions, round_trip=DISTANT),
    "continents": partial(_regions, round_trip=OVERSEAS),
    "users-workers": logins.workers,
    "users-cluster": logins.cluster,
    "users-mixed": logins.mixed,
    "operator": logins.operator,
    "helm": logins.helm,
    "helm-scaled": logins.helm_scaled,
}
