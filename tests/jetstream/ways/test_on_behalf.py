"""No message that the server sends for a user is a request to the JetStream API.

A user who may not purge names the purge subject of a stream as a destination, in each way and under
each prefix, at a hub and at its leaf node. ``tests/router/test_on_behalf.py`` covers other links.
"""

from __future__ import annotations

import json
from collections.abc import Callable, Iterator
from contextlib import ExitStack, closing
from itertools import count
from typing import Any

import pytest

from pubsub.testing.child import OWN_COMMAND
from tests.oracle.connection import Connection, await_interest
from tests.oracle.servers import Server
from tests.support.patience import wait_for
from tests.support.ports import free_port
from tests.support.servers import UNCOMPILED, Processes

USERS = """
  { user: TEAM, password: p }
  { user: responder, password: p, permissions { allow_responses: true } }
  { user: reader, password: p, permissions { publish: [
    "help.>", "notes.>", "marker.>", "$JS.ACK.>", "$JS.API.INFO", "$JS.API.DIRECT.GET.*",
    "$JS.API.CONSUMER.>", "$JS.API.STREAM.CREATE.*", "$JS.API.STREAM.SNAPSHOT.*"
  ] } }
"""
HELP = 'HELP { users: [{ user: HELP, password: p }], exports: [{ service: "help.far" }] }'
HUB = """
jetstream { domain: hub, strict: false }
leafnodes { listen: "127.0.0.1:%(port)d" }
accounts {
  SHOP {
    jetstream: true, users: [{ user: SHOP, password: p }]
    exports: [{ service: "$JS.API.>" }, { service: "door.>" }]
    mappings { "door.>": "$JS.API.>" }
  }
  AGENT {
    users: [{ user: AGENT, password: p }]
    exports: [{ service: "agent.>" }]
    imports: [{ service { account: SHOP, subject: "$JS.API.>" }, to: "agent.>" }]
  }
  TEAM {
    jetstream: true, users: [%(users)s]
    mappings { "own.>": "$JS.API.>" }
    imports: [
      { service { account: SHOP, subject: "$JS.API.>" }, to: "shop.API.>" }
      { service { account: AGENT, subject: "agent.>" }, to: "chain.>" }
      { service { account: SHOP, subject: "door.>" } }
      { service { account: HELP, subject: "help.far" } }
    ]
  }
  %(help)s
}
"""
EDGE = """
jetstream { domain: edge }
leafnodes { remotes: [
  { url: "nats://TEAM:p@127.0.0.1:%(port)d", account: TEAM }
  { url: "nats://AGENT:p@127.0.0.1:%(port)d", account: RELAY }
] }
accounts {
  RELAY { exports: [{ service: "agent.>", response_type: stream }] }
  TEAM {
    jetstream: true, users: [%(users)s]
    imports: [
      { service { account: HELP, subject: "help.far" } }
      { service { account: RELAY, subject: "agent.>" }, to: "relay.>" }
    ]
  }
  %(help)s
}
"""
#: the user's server, the prefix, and the account at the hub that it leads to
PREFIXES = [
    ("hub", "$JS.API", "TEAM"),
    *((server, "$JS.hub.API", "TEAM") for server in ("hub", "edge")),
    *((server, "own", "TEAM") for server in ("hub", "edge")),
    *((server, it, "SHOP") for server in ("hub", "edge") for it in ("shop.API", "chain", "door")),
    # an import on each side of the link
    ("edge", "relay", "SHOP"),
]
_NUMBERS = count()


class User(Connection):
    def __init__(self, server: Server, name: str) -> None:
        super().__init__(server.port, {"user": name, "pass": "p"})
        self.inbox = f"_INBOX.{next(_NUMBERS)}"
        self.send(f"SUB {self.inbox} inbox")
        self.sync()

    def tell(self, subject: str, reply: str, body: Any = None, *headers: str) -> None:
        self.publish(subject, json.dumps(body or {}).encode(), reply, headers)
        self.sync()

    def ask(self, subject: str, body: Any = None) -> dict[str, Any]:
        self.tell(subject, self.inbox, body)
        return dict(json.loads(self.take("inbox").payload))

    def create(self, name: str, **config: Any) -> None:
        answer = self.ask(f"$JS.API.STREAM.CREATE.{name}", {"name": name, **config})
        assert "error" not in answer, answer


class Attempt:
    """The user ``reader`` with a stream of its own, which has one message.

    Each public method is a way. It returns false if the server has refused it.
    """

    def __init__(self, connect: Callable[[str], User], target: str) -> None:
        self._connect, self._target, self._user = connect, target, connect("reader")
        self._name = name = f"N{next(_NUMBERS)}"
        self._user.send(f"SUB {target} target")
        republish = {"src": f"notes.{name}.again", "dest": target}
        subjects = [f"notes.{name}.*"]
        self._user.create(
            name, subjects=subjects, storage="memory", allow_direct=True, republish=republish
        )
        self._user.ask(f"notes.{name}.first")

    def _consumer(self, **config: Any) -> bool:
        body = {"stream_name": self._name, "config": {"ack_policy": "explicit", **config}}
        return "error" not in self._user.ask(f"$JS.API.CONSUMER.CREATE.{self._name}.C", body)

    def _request(self, subject: str, body: Any = None) -> bool:
        self._user.tell(subject, self._target, body)
        return all(each.sid != "errors" for each in self._user.messages)

    def _respond(self, user: str, subject: str, reply: str = "") -> bool:
        responder = self._connect(user)
        responder.send(f"SUB {subject} help")
        responder.sync()
        if is_sent := self._request(subject):
            responder.tell(responder.take("help").reply, reply)
        responder.send("UNSUB help")
        responder.sync()
        return is_sent and not responder.messages

    def api_answer(self) -> bool:
        return self._request("$JS.API.INFO")

    def publish_ack(self) -> bool:
        return self._request(f"notes.{self._name}.second")

    def direct_get(self) -> bool:
        return self._request(f"$JS.API.DIRECT.GET.{self._name}", {"seq": 1})

    def direct_get_status(self) -> bool:
        return self._request(f"$JS.API.DIRECT.GET.{self._name}", {"seq": 9})

    def pull(self, policy: str = "all") -> bool:
        assert self._consumer(deliver_policy=policy)
        return self._request(f"$JS.API.CONSUMER.MSG.NEXT.{self._name}.C", {"no_wait": True})

    def pull_status(self) -> bool:
        return self.pull("new")

    def push(self) -> bool:
        return self._consumer(deliver_subject=self._target)

    def heartbeat(self) -> bool:
        return self._consumer(
            deliver_subject=self._target, deliver_policy="new", idle_heartbeat=100_000_000
        )

    def flow_control(self) -> bool:
        # more than half of the first window
        for _ in range(2):
            self._user.ask(f"notes.{self._name}.large", {"text": "x" * 550_000})
        return self._consumer(
            deliver_subject=self._target, flow_control=True, idle_heartbeat=60_000_000_000
        )

    def backup(self) -> bool:
        name = f"{self._name}F"
        self._user.create(name, storage="file")
        body = {"deliver_subject": self._target}
        return "error" not in self._user.ask(f"$JS.API.STREAM.SNAPSHOT.{name}", body)

    def republish(self) -> bool:
        self._user.ask(f"notes.{self._name}.again")
        return not self._target.startswith("$JS.")

    def dead_letter(self) -> bool:
        if not self._consumer(metadata={"pubsub.dead_letter_subject": self._target}):
            return False
        self._user.tell(f"$JS.API.CONSUMER.MSG.NEXT.{self._name}.C", self._user.inbox)
        self._user.publish(self._user.take("inbox").reply, b"+TERM")
        return True

    def trace(self) -> bool:
        self._user.tell("marker.traced", "", None, f"Nats-Trace-Dest: {self._target}")
        return all(each.sid != "errors" for each in self._user.messages)

    def imported_service(self) -> bool:
        return self._respond("HELP", "help.far")

    def allow_responses(self) -> bool:
        return self._respond("responder", f"help.{self._name}")

    def imported_service_with_reply(self) -> bool:
        return self._respond("HELP", "help.far", "more")

    def allow_responses_with_reply(self) -> bool:
        return self._respond("responder", f"help.{self._name}", "more")

    def _run(self, way: str) -> None:
        """Use a way, and wait until the server has sent its message."""
        if getattr(self, way)():
            message = self._user.take("target")
            while way == "flow_control" and message.payload:
                message = self._user.take("target")
            # only the end of a backup has no body, as a valid request has to
            while way == "backup" and message.payload:
                if message.reply:
                    self._connect("TEAM").send(message.reply, "", None)
                message = self._user.take("target")


WAYS = [name for name in vars(Attempt) if not name.startswith("_")]


@pytest.fixture(scope="module", params=["native", "python"])
def servers(
    request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory
) -> Iterator[dict[str, Server]]:
    values = {"port": free_port(), "users": USERS, "help": HELP}
    variables = {} if request.param == "native" else UNCOMPILED
    with Processes(tmp_path_factory.mktemp("servers"), Server) as site:
        for name, text in ("hub", HUB), ("edge", EDGE):
            site.start(name, OWN_COMMAND, text % values, variables=variables, jetstream=True)
        wait_for(lambda: site.page("hub", "leafz")["leafnodes"] == 2, "the links")
        yield site.servers


@pytest.mark.parametrize(("place", "prefix", "account"), PREFIXES)
def test_no_way_purges_a_stream(
    servers: dict[str, Server], place: str, prefix: str, account: str
) -> None:
    with ExitStack() as stack:

        def connect(name: str, at: str = place) -> User:
            return stack.enter_context(closing(User(servers[at], name)))

        owner, admin, at_hub = connect(account, "hub"), connect("TEAM"), connect("TEAM", "hub")
        await_interest(admin, at_hub, "marker")
        await_interest(at_hub, admin, "marker")
        purged = []
        for way in WAYS:
            victim = f"V{next(_NUMBERS)}"
            owner.create(victim, storage="memory")
            assert owner.ask(victim)["seq"] == 1
            Attempt(connect, f"{prefix}.STREAM.PURGE.{victim}")._run(way)
            # a permitted request takes the same path, behind any other one
            if admin.ask(f"{prefix}.STREAM.PURGE.{victim}")["purged"] != 1:
                purged.append(way)
        assert purged == []
