"""Servers without JetStream beside a simulated cluster: a hub of all its members, and a member."""

import re

from tests.simulation.machine import Machine

__all__ = ["Origins"]

_ACCOUNTS = """
accounts { A { jetstream: enabled, users: [{user: A, password: secret}] }, SYS {} }
system_account: SYS
"""


class Origins:
    """They are no machines of the cluster, so that its faults and checks leave them alone.

    :ivar prefixes: that of the API, by machine.
    """

    def __init__(self, cluster, members):
        """Give the members, which are off, a domain and a remote."""
        self._cluster, self._members = cluster, members
        self.hub = Machine("top", "203.0.113.1", "", cluster.network)
        self.plain = Machine("plain", "203.0.113.2", "", cluster.network)
        remote = f'remotes: [{{url: "nats://A:secret@{self.hub.address}:7422", account: A}}]'
        for each in members:
            if "domain:" not in each.config:
                each.config = each.config.replace("jetstream {", "jetstream { domain: edge", 1)
            each.config += "\nleafnodes { }\n" * ("leafnodes {" not in each.config)
            each.config = each.config.replace("leafnodes {", f"leafnodes {{ {remote}\n", 1)
        config = members[0].config
        domain = re.search(r"domain: (\w+)", config)[1]
        routes = re.search(r"routes: \[.*?\]", config)[0]
        # Those lack the first member. As in nats-server, a discovered one is tried only once.
        routes += ", connect_retries: 1000, allow_anonymous: true"
        self.hub.config = f"leafnodes {{ host: {self.hub.address}, port: 7422 }}"
        self.plain.config = (
            f"cluster {{ name: C, host: {self.plain.address}, port: 6222, pool_size: 1, {routes} }}"
            + "".join(re.findall(r"\n *max_payload: .*", config))
        )
        for each in self.hub, self.plain:
            each.config += f"\nserver_name: {each}, host: {each.address}{_ACCOUNTS}"
        self.prefixes = {self.hub: f"$JS.{domain}.API", self.plain: "$JS.API"}

    def start(self):
        for each in self.prefixes:
            each.start()

    def are_linked(self):
        count = len(self._members)
        has_routes = len(self.plain.server.cluster.members.remotes) == count
        return has_routes and len([*self.hub.server.leafs.linked()]) == count

    def end(self):
        for each in self.prefixes:
            each.crash()
