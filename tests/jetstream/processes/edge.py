"""A cluster of three processes in the domain ``edge``, and the servers of its remote clients."""

import json
from collections import Counter

from pubsub.testing.child import OWN_COMMAND
from tests.jetstream.processes.clients import Site
from tests.support.patience import wait_for
from tests.support.servers import as_text

_ACCOUNTS = """
accounts {
  A { users: [{user: a, password: p}], jetstream: true, exports: [{service: "API"}] }
  B { users: [{user: b, password: p}]
      imports: [{service: {account: A, subject: "API"}, to: "a.>"}] }
  SYS { users: [{user: sys, password: p}] }
}
system_account: SYS
"""
_DOMAIN = "$JS.edge.API"
#: The server, the user and the prefix of each way.
WAYS = {
    "hub": ("hub1", "a", _DOMAIN),
    "second hub": ("hub2", "a", _DOMAIN),
    "import at a hub": ("hub1", "b", "a"),
    "plain member": ("plain", "a", "$JS.API"),
    "import at a plain member": ("plain", "b", "a"),
    "gateway": ("far", "a", "$JS.API"),
    "leaf node": ("leaf", "a", _DOMAIN),
}


class Edge(Site):
    """:ivar members: those with JetStream."""

    def begin(self, others, command=OWN_COMMAND):
        """:param others: the command of the servers without JetStream."""
        names = "n1", "n2", "n3", "plain", "hub1", "hub2"

        def leafnodes(name, hub=""):
            block = {"remotes": []}
            if name in ("hub1", "hub2", "n1"):
                block |= {"listen": self.address(name, "leafnodes"), "no_advertise": True}
            if hub:
                url = f"nats://a:p@{self.address(hub, 'leafnodes')}"
                block["remotes"] = [{"url": url, "account": "A"}]
            return {"leafnodes": block}

        def add(name, program, *config, api="$JS.API.>"):
            common = f"server_name: {name}\nhttp: '127.0.0.1:-1'{_ACCOUNTS.replace('API', api)}"
            self.add(name, as_text(*config, common), command=program)

        for name in "hub1", "hub2":
            hubs = self.cluster(name, names[4:], "H")
            add(name, others, hubs, leafnodes(name), api=f"{_DOMAIN}.>")
        add("far", others, self.gateway("far", "F", {"E": "n1"}))
        add("leaf", others, leafnodes("leaf", "n1"))
        for name, hub in zip(names, ("hub1", "hub2", "hub1", ""), strict=False):
            config = [self.cluster(name, names[:4], "E"), self.gateway(name, "E", {"F": "far"})]
            config += [self.jetstream(name, "domain: edge"), leafnodes(name, hub)] if hub else []
            add(name, command if hub else others, *config)
        self.start_together()
        self.members = [self.servers[name] for name in names[:3]]
        self.settle()
        self._watcher = self.client("a", "plain")
        self._watcher.sync("SUB $JS.EVENT.ADVISORY.API 1")

    def settle(self):
        """Wait until the members are healthy, and have all their links."""

        def is_linked(name):
            leafs = self.page(name, "leafz")["leafs"] or ()
            has_gateway = self.page(name, "gatewayz").get("outbound_gateways")
            return has_gateway and len(leafs) == 1 + (name == "n1") and len(self.peers(name)) == 3

        for name in "n1", "n2", "n3":
            wait_for(lambda name=name: not self.health(name) and is_linked(name), name)

    def runs(self):
        """By API subject, how often a server has answered since the last call."""
        self._watcher.sync()
        messages, self._watcher.messages = self._watcher.messages, []
        subjects = (json.loads(each.payload)["subject"] for each in messages)
        return Counter(subject.removeprefix("$JS.API.") for subject in subjects)
