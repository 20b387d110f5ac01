"""A cluster with JetStream, n1 to n3, and three servers without it behind each kind of link."""

from __future__ import annotations

from contextlib import contextmanager
from typing import NamedTuple

from tests.jetstream.clustered.topologies import _edit, _link_by_gateways, _start
from tests.simulation.cluster import Cluster
from tests.support.certs import Authority

__all__ = ["Link", "connections", "linked"]


class Link(NamedTuple):
    """:ivar far: what n4 to n6 are. ``route``: members. ``gateway``: another cluster. ``hub``: a
    cluster of hubs, one for each member. ``leaf``: single leaf nodes, two of n1 and one of n3."""

    far: str
    #: any of ``dialled by the hub``, ``WebSocket``, ``compression`` and ``TLS``
    traits: tuple[str, ...] = ()

    def __str__(self):
        return ", ".join([self.far, *self.traits])


@contextmanager
def linked(link, directory, *, more="", leafnodes=""):
    """Yield the running cluster. Compression and TLS apply to all links that can have them."""
    with Cluster(6, 1, "domain: edge", more, start=False) as cluster:
        near, far = cluster.machines[:3], cluster.machines[3:]
        tls = _tls(cluster, directory) if "TLS" in link.traits else ""
        mode = "compression: " + ("s2_fast" if "compression" in link.traits else "off")
        if link.far != "route":
            _link_by_gateways(cluster, "EEEWWW")
        for each in cluster:
            _edit(each, r"cluster \{", f"cluster {{ {mode}, {tls}")
            if link.far == "gateway":
                _edit(each, r"gateway \{", f"gateway {{ {tls}")
            elif link.far != "route":
                _edit(each, r"gateway \{.*", "")
        for each in far:
            _edit(each, "domain: edge", "enabled: false, domain: edge")
            if link.far in ("hub", "leaf"):
                _edit(each, r"jetstream \{[^}]*\}", "")
            if link.far == "leaf":
                _edit(each, r"cluster \{.*", "")
        if link.far == "hub":
            _add_leaf_links(link, [*zip(far, near, strict=True)], mode, tls, leafnodes)
        elif link.far == "leaf":
            hubs = near[0], near[0], near[2]
            _add_leaf_links(link, [*zip(hubs, far, strict=True)], mode, tls, leafnodes)
        _start(cluster)
        cluster.network.latency = 0.002
        _check(cluster, link)
        yield cluster
        assert cluster.failures == []


def _tls(cluster, directory):
    authority = Authority(directory)
    own = authority.issue("server", addresses=[each.address for each in cluster], both=True)
    files = f'cert_file: "{own.cert_file}", key_file: "{own.key_file}"'
    return f'tls {{ {files}, ca_file: "{authority.cert_file}" }},'.replace("\\", "/")


def _add_leaf_links(link, pairs, mode, tls, more):
    """:param pairs: each hub with its leaf node."""
    is_reversed, is_websocket = "dialled by the hub" in link.traits, "WebSocket" in link.traits
    scheme, port = ("wss" if tls else "ws", 8080) if is_websocket else ("nats", 7422)
    remotes = {each: [] for pair in pairs for each in pair}
    for hub, leaf in pairs:
        dialler, listener = (hub, leaf) if is_reversed else (leaf, hub)
        url = f"{scheme}://A:secret@{listener.address}:{port}"
        remotes[dialler].append(f'{{url: "{url}", account: A, {tls} {mode}, hub: {is_reversed}}}')
    for each, own in remotes.items():
        listen = f"host: {each.address}, port: 7422, no_advertise: true, {tls} {mode}"
        block = f"remotes: [{', '.join(own)}]" if own else listen
        each.config += f"\nleafnodes {{ {block}, {more} }}\n"
        if is_websocket and not own:
            security = f"{tls or 'no_tls: true,'} compression: {'compression' in link.traits}"
            each.config += f"websocket {{ host: {each.address}, port: 8080, {security} }}\n"


def connections(machine, link):
    """Those of the kind that a link stands for."""
    server = machine.server
    if link.far == "route":
        return [*server.cluster.members.routes()]
    if link.far == "gateway":
        return [*server.gateways.table.outbound.values()]
    return [*server.leafs.linked()]


def _check(cluster, link):
    """The links are what their name says."""
    for machine in cluster.machines[3:]:
        found = connections(machine, link)
        assert found
        for each in found:
            has = {
                "TLS": each.tls.version,
                "compression": _is_compressed(each),
                "WebSocket": getattr(each, "is_websocket", False),
            }
            if link.far in ("hub", "leaf"):
                assert each.spoke == (link.far == "leaf")
                has["dialled by the hub"] = (each.remote is None) == each.spoke
            assert {name for name, value in has.items() if value} == {*link.traits}, has


def _is_compressed(connection):
    if getattr(connection, "is_websocket", False):
        return bool(connection.transport._codec._protocol.extensions)
    return getattr(connection, "compression", "").startswith("s2")
