"""One of the two servers or clusters, with the clients that perform steps on it and observe it."""

from __future__ import annotations

import json
from collections import defaultdict
from collections.abc import Sequence
from pathlib import Path
from typing import Any

from tests.oracle.connection import Connection, await_interest
from tests.oracle.servers import Servers
from tests.oracle.setups import Site
from tests.oracle.steps import API, Message, Step
from tests.oracle.symbols import Symbols, Timeline
from tests.support.client import Message as Received

#: By account and name, the answer to ``STREAM.INFO``, with those to ``CONSUMER.INFO`` by name in
#: the member ``consumers``.
State = dict[str, dict[str, Any]]

_DETAILS = b'{"deleted_details":true,"subjects_filter":">"}'
_MARKER = "_MARKER"
_EVENTS = ("ADVISORY.STREAM.>", "ADVISORY.CONSUMER.>", "METRIC.>")


class Side:
    """:ivar messages: what the clients have received and was not compared yet, by subscription.
    :ivar deliveries: by account, the placeholders for the acknowledgements of all deliveries.
    :ivar subscriptions: the account and the argument of each ``subscribe`` that is in effect.
    :ivar backups: by account and stream, the answer to the latest snapshot request and its chunks.
    """

    def __init__(
        self, command: Sequence[str], directory: Path, site: Site, timeline: Timeline, *, ours: bool
    ) -> None:
        self.symbols = Symbols(site, timeline)
        self.messages: dict[str, list[Received]] = defaultdict(list)
        self.deliveries: dict[str, list[str]] = defaultdict(list)
        self.subscriptions: set[tuple[str, str]] = set()
        self.backups: dict[tuple[str, str], tuple[dict[str, Any], list[bytes]]] = {}
        self._site = site
        self._ours = ours
        self._clients: dict[str, Connection] = {}
        self._observers: dict[str, Connection] = {}
        #: by account and server: the other ends of the way
        self._ends: dict[tuple[str, int], Connection] = {}
        #: the names of the streams of each account that was used, as last seen
        self._streams: dict[str, list[str]] = {}
        #: the accounts with a stream that does not acknowledge messages
        self._silent: set[str] = set()
        self.servers = Servers(command, directory, site, ours=ours)

    def disconnect(self) -> None:
        for connections in (self._clients, self._observers, self._ends):
            while connections:
                connections.popitem()[1].close()
        self.subscriptions.clear()

    # the actions of steps

    def send(self, step: Step) -> None:
        """:raises Unresolved: a placeholder has no value; nothing was sent."""
        filled = [self._fill(step.account, message) for message in step.messages]
        client = self._client(step.account)
        awaited = set()
        silent = step.account in self._silent and not filled[0].subject.startswith(API)
        for place, message in enumerate(filled):
            sid, reply = f"answers-{step.number}-{place}", ""
            if message.reply is not None:
                reply = f"_INBOX.{step.number}.{place}{message.reply}"
                client.send(f"SUB {reply} {sid}")
                awaited |= {sid} if message.answered and not silent else set()
            client.publish(message.subject, message.body.encode(), reply, message.headers)
        client.wait_until(lambda: awaited <= {each.sid for each in client.messages})
        for message, answer in ((m, a) for m in filled[:1] for a in client.messages):
            if answer.sid in awaited and b"consumer_create_response" in answer.payload:
                name = json.loads(answer.payload).get("name", "")
                if name not in message.subject + message.body:
                    self.symbols.learn_name(step.account, step.number, name)

    def subscribe(self, step: Step) -> None:
        """Subscribe to the argument: a subject, and optionally a queue group."""
        if (step.account, step.argument) not in self.subscriptions:
            self.subscriptions.add((step.account, step.argument))
            self._client(step.account).send(f"SUB {step.argument} {_sid(step.argument)}")

    def unsubscribe(self, step: Step) -> None:
        self.subscriptions.discard((step.account, step.argument))
        self._client(step.account).send(f"UNSUB {_sid(step.argument)}")

    def leave(self, step: Step) -> None:
        """Stop listening for the answers to the step whose number is the argument."""
        self._client(step.account).send(f"UNSUB answers-{step.argument}-0")

    def back_up(self, step: Step) -> None:
        """Send a snapshot request for the subject ``backup``, and keep the chunks."""
        client = self._client(step.account)
        client.send("SUB backup chunks")
        (message,) = step.messages
        answer = json.loads(self._ask(step, message.subject, message.body.encode()).payload)
        self._settle(step.account)
        chunks = []
        while "error" not in answer and (chunk := client.take("chunks")).payload:
            chunks.append(chunk.payload)
            if chunk.reply:
                client.publish(chunk.reply)
        client.send("UNSUB chunks")
        if chunks:
            self.backups[step.account, message.subject.rpartition(".")[2]] = answer, chunks

    def restore(self, step: Step) -> None:
        """Restore the stream that the argument names, if there is a backup."""
        if (step.account, step.argument) not in self.backups:
            return
        snapshot, chunks = self.backups[step.account, step.argument]
        body = json.dumps({"config": snapshot["config"], "state": snapshot["state"]}).encode()
        answer = json.loads(self._ask(step, f"{API}STREAM.RESTORE.{step.argument}", body).payload)
        self._settle(step.account)
        for chunk in () if "error" in answer else [*chunks, b""]:
            if self._ask(step, answer["deliver_subject"], chunk).payload:
                break

    def restart(self, step: Step) -> None:
        self.disconnect()
        self.servers.stop()
        self.servers.start_all()

    def crash(self, step: Step) -> None:
        """Kill our servers. nats-server stops in order, since it promises less after a crash."""
        if self._ours:
            self.servers.kill()
        self.restart(step)

    def step_down(self, step: Step) -> None:
        """Give the stream that the argument names another leader, and its consumers, too: ours
        move with it, those of nats-server have their own groups."""
        self._replace_leader(step.account, "STREAM", step.argument)
        if not self._ours:
            listed = self._request(step.account, f"CONSUMER.LIST.{step.argument}")
            for each in listed.get("consumers") or ():
                if each["cluster"].get("replicas"):
                    self._replace_leader(
                        step.account, "CONSUMER", f"{step.argument}.{each['name']}"
                    )
        self.servers.wait()

    def _replace_leader(self, account: str, kind: str, name: str) -> None:
        """Ask a leader to step down, and wait until the next one is announced."""
        observer = self._observer(account)
        observer.send(f"SUB $JS.EVENT.ADVISORY.{kind}.LEADER_ELECTED.{name} elected")
        if self._request(account, f"{kind}.LEADER.STEPDOWN.{name}").get("success"):
            observer.take("elected")
        observer.send("UNSUB elected")

    def grant(self, step: Step) -> None:
        """Give the servers the limits that the site has now: push the JWT, or reload."""
        self.servers.configure(reload=self._site.setup.accounts != "full")
        if self._site.setup.accounts != "full":
            return
        system = self._observer("SYS")
        token = self._site.tokens[step.account].encode()
        system.publish("$SYS.REQ.CLAIMS.UPDATE", token, "_OBSERVED.update")
        system.take("observed")

    # observation

    def observe(self) -> State:
        """Return the state of all accounts that were used, and collect the messages until then."""
        for account in self._clients:
            self._settle(account)
        state = {account: self._observe(account) for account in self._streams}
        self._silent = {
            account
            for account, streams in state.items()
            if any(stream["config"].get("no_ack") for stream in streams.values())
        }
        for account, client in self._clients.items():
            self._settle(account)
            for message in client.messages:
                self._collect(account, message)
            client.messages.clear()
        return state

    def _settle(self, account: str) -> None:
        """Wait for the messages and subscriptions that are under way, from and to a client."""
        client = self._clients[account]
        client.sync()
        if self._site.setup.way == "direct" or account == "SYS":
            return
        for number, home in enumerate(self.servers.homes):
            if (account, number) not in self._ends:
                self._ends[account, number] = home.connect(self._site.credentials(account))
            await_interest(client, self._ends[account, number], _MARKER)
            await_interest(self._ends[account, number], client, _MARKER)
        client.messages[:] = [each for each in client.messages if not each.sid.startswith(_MARKER)]

    def _observe(self, account: str) -> dict[str, Any]:
        observer, names = self._observer(account), self._streams[account]
        observer.publish(f"{API}STREAM.NAMES", b"", "_OBSERVED.names")
        for name in names:
            observer.publish(f"{API}STREAM.INFO.{name}", _DETAILS, f"_OBSERVED.info.{name}")
            observer.publish(f"{API}CONSUMER.LIST.{name}", b"", f"_OBSERVED.list.{name}")
        observer.wait_until(lambda: len(observer.messages) > 2 * len(names))
        answers = {
            each.subject: self.symbols.read(each.payload) or {} for each in observer.messages
        }
        observer.messages.clear()
        self._streams[account] = answers["_OBSERVED.names"].get("streams") or []
        if self._streams[account] != names:
            return self._observe(account)
        infos = {name: answers[f"_OBSERVED.info.{name}"] for name in names}
        # deleted between the requests, or listed and not there: the comparison shows the latter
        streams = {name: info for name, info in infos.items() if "error" not in info}
        for name, info in streams.items():
            consumers = answers[f"_OBSERVED.list.{name}"].get("consumers") or ()
            streams[name] = {**info, "consumers": {each["name"]: each for each in consumers}}
        return streams

    def next_match(self, account: str, stream: str, subject: str, seq: int) -> int | None:
        """The sequence of the first message from ``seq`` on that matches a subject."""
        body = json.dumps({"seq": seq, "next_by_subj": subject}).encode()
        return (
            self._request(account, f"STREAM.MSG.GET.{stream}", body).get("message", {}).get("seq")
        )

    def _request(self, account: str, subject: str, body: bytes = b"") -> dict[str, Any]:
        """The answer to a request that is not compared."""
        observer = self._observer(account)
        observer.publish(API + subject, body, "_OBSERVED.answer")
        return json.loads(observer.take("observed").payload)

    def _collect(self, account: str, message: Received) -> None:
        if message.sid.startswith("events"):
            # the requests of observers, mirrors and sources are repeated as often as necessary
            if not message.subject.endswith(".API") or b'"name":"client"' in message.payload:
                self.messages[f"{account} events"].append(message)
            return
        if placeholder := self.symbols.learn(account, message):
            self.deliveries[account].append(placeholder)
        self.messages[f"{account} {message.sid}"].append(message)

    # connections

    def _client(self, account: str) -> Connection:
        if account not in self._clients:
            client = self._clients[account] = self._connect(account, "client")
            if account != "SYS":
                self._streams.setdefault(account, [])
                audit = ["ADVISORY.API"] if self._site.setup.audited else []
                for place, subject in enumerate([*_EVENTS, *audit]):
                    client.send(f"SUB $JS.EVENT.{subject} events:{place}")
                client.send("SUB again.> republished")
                self._settle(account)
        return self._clients[account]

    def _observer(self, account: str) -> Connection:
        if account not in self._observers:
            self._observers[account] = self._connect(account, "observer")
            self._observers[account].send("SUB _OBSERVED.> observed")
        return self._observers[account]

    def _connect(self, account: str, name: str) -> Connection:
        site = self._site
        if name != "client" or account == "SYS":
            return self.servers.homes[0].connect({"name": name, **site.credentials(account)})
        options = {"name": name, **site.credentials(site.way.user(account))}
        client = self.servers.entry.connect(options, worker=1)
        client.address = site.way.address
        return client

    def _fill(self, account: str, message: Message) -> Message:
        subject, body, *headers = (
            self.symbols.fill(account, text)
            for text in (message.subject, message.body, *message.headers)
        )
        return message._replace(subject=subject, body=body, headers=tuple(headers))

    def _ask(self, step: Step, subject: str, body: bytes) -> Received:
        client, sid = self._client(step.account), f"answers-{step.number}-0"
        client.send(f"SUB _INBOX.{step.number} {sid}")
        client.publish(subject, body, f"_INBOX.{step.number}")
        answer = client.take(sid)
        client.send(f"UNSUB {sid}")
        # chunks are confirmed with empty messages; their number depends on the compression
        if answer.payload:
            self._collect(step.account, answer)
        return answer


def _sid(subscription: str) -> str:
    return "pushed-" + subscription.replace(" ", "-").replace(".", "-")
