"""Clusters of processes, of this server and of nats-server, with gateways between them."""

from __future__ import annotations

from collections.abc import Iterable
from pathlib import Path

import nats
from nats.aio.client import Client
from nats.aio.msg import Msg

from tests.support.aio import until
from tests.support.patience import PATIENCE
from tests.support.servers import Processes, Server

__all__ = ["Supercluster", "answered", "responders", "no_one_answers", "serves"]

#: two accounts that share a service and a stream, and nothing else
ACCOUNTS = """
accounts {
  A {
    users: [ { user: a, password: p } ]
    exports: [ { service: shared.service }, { stream: "shared.stream.>" } ]
  }
  B {
    users: [ { user: b, password: p } ]
    imports: [
      { service: { account: A, subject: shared.service } }
      { stream: { account: A, subject: "shared.stream.>" } }
    ]
  }
  $SYS { users: [ { user: sys, password: p } ] }
}
no_auth_user: a
"""


class Supercluster(Processes):
    """Servers, each in one of the clusters.

    :ivar clusters: the cluster of each server, by name.
    """

    def __init__(self, directory: Path) -> None:
        super().__init__(directory)
        self.clusters: dict[str, str] = {}

    def join(
        self,
        name: str,
        kind: str,
        cluster: str,
        *,
        gateways: dict[str, str] | None = None,
        routes: Iterable[str] = (),
        extra: str = "",
        top: str = ACCOUNTS,
    ) -> Server:
        """Start another server.

        :param gateways: other clusters, each with the name of a server in it.
        :param routes: names of other servers of its cluster.
        :param extra: further options of its ``gateway`` block; ``top``: of its configuration.
        """
        self.clusters[name] = cluster
        members = self.cluster(name, routes)
        # the name of the gateway is that of the cluster, too
        del members["cluster"]["name"]
        others = "".join(
            f' {{ name: {other}, url: "nats://u:p@localhost:{self.port(server, "gateway")}" }}\n'
            for other, server in (gateways or {}).items()
        )
        gateway = (
            f'gateway {{\n name: {cluster}\n listen: "{self.address(name, "gateway")}"\n'
            f" gateways: [\n{others} ]\n {extra}\n}}"
        )
        return self.start(name, kind, top, members, gateway)

    def reached(self, name: str) -> set[str]:
        """Return the clusters that a server has outbound gateways to."""
        return set(self.page(name, "gatewayz")["outbound_gateways"])

    def reaching(self, name: str) -> set[str]:
        """Return the clusters that a server has inbound gateways from."""
        return set(self.page(name, "gatewayz")["inbound_gateways"])

    async def formed(self, *names: str) -> None:
        """Wait until these servers, or all, have gateways to all other clusters."""
        for name in names or self.servers:
            others = set(self.clusters.values()) - {self.clusters[name]}
            await until(
                lambda name=name, others=others: self.reached(name) == others,
                f"{name} reaches all other clusters",
            )

    async def client(self, name: str, user: str = "a") -> Client:
        """Connect a client to a server."""
        return await nats.connect(self.servers[name].url, user=user, password="p")


async def serves(client: Client, subject: str, name: str) -> list[str]:
    """Answer requests as a member of a queue group; return a list that receives the reply
    subjects."""
    replies: list[str] = []

    async def answer(message: Msg) -> None:
        replies.append(message.reply)
        await message.respond(name.encode())

    await client.subscribe(subject, "group", cb=answer)
    await client.flush()
    return replies


async def responders(
    client: Client, subject: str, times: int = 1, timeout: float = PATIENCE
) -> set[str]:
    """Send requests, each with a new reply subject; return the set of responders, with ``""`` for
    no answer."""
    found = set()
    for _ in range(times):
        inbox = client.new_inbox()
        answers = await client.subscribe(inbox)
        await client.publish(subject, b"?", reply=inbox)
        try:
            found.add((await answers.next_msg(timeout)).data.decode())
        except nats.errors.TimeoutError:
            found.add("")
        await answers.unsubscribe()
    return found


async def answered(client: Client, subject: str, name: str) -> bool:
    """Whether only this service answers now. The timeout is short, since requests can be lost while
    links are forming."""
    return await responders(client, subject, timeout=0.5) == {name}


async def no_one_answers(client: Client, subject: str) -> bool:
    """Whether the requester receives the "no responders" error at once."""
    try:
        await client.request(subject, b"?", timeout=0.5)
    except nats.errors.NoRespondersError:
        return True
    except TimeoutError:
        return False
    return False
