"""Invariant 19: routine operations on a healthy cluster are invisible to clients.

Clients that never retry use the stream ``R`` all the time. Each message is stored once and in its
publisher's order, each request has one answer, and consumers deliver each message once.
"""

from __future__ import annotations

import json
from collections import Counter
from functools import partial

from pubsub.jetstream.replicas.handover_buffer import HandoverBuffer
from tests.simulation.client import Client
from tests.simulation.hooks import Hooks
from tests.simulation.model import require

__all__ = ["OPERATIONS", "Routine"]

OPERATIONS = ("step_down", "scaling", "lame_duck", "sigterm")

_CONFIG = {"name": "R", "subjects": ["R.a.*", "R.b.*"], "allow_direct": True, "allow_batched": True}
_HOUR = 3600 * 10**9
#: The quick actions of one handover. On a slow disk, their backlog would prolong it without end.
_MAX_QUICK = 1000


class User:
    """One connection, with a consumer of each kind."""

    def __init__(self, name, client, prefix):
        self.name, self.client, self._prefix = name, client, prefix
        #: whether it also sends messages that nothing tells apart
        self.repeats = True
        #: a hub sends a direct get to each server, and both leaders may answer it
        self.is_at_hub = False
        self.sent, self.requests, self.pulled = [], [], []
        # the one request of a large batch always waits
        self._batch = (10**6, 7)[int(name) % 2]
        self._batched, self._fast = 0, client.listen(f"fast.{name}.>")
        self.watched = client.listen(f"to.{name}")
        for kind, more in (
            ("pull", {"ack_policy": "explicit", "ack_wait": _HOUR}),
            ("watch", {"ack_policy": "none", "deliver_subject": f"to.{name}", "mem_storage": True}),
        ):
            config = {"name": kind + name, "filter_subject": f"R.*.{name}", **more}
            body = json.dumps({"stream_name": "R", "config": config}).encode()
            assert "error" not in client.publish(f"{prefix}.CONSUMER.CREATE.R.{kind}{name}", body)
        self._pull()

    def _pull(self):
        subject = f"{self._prefix}.CONSUMER.MSG.NEXT.R.pull{self.name}"
        body = b'{"batch":%d,"expires":%d}' % (self._batch, _HOUR)
        self.client.connection.request(subject, body, (), self._work)

    def _work(self, message):
        self.pulled.append(message)
        if message.reply and len(self.pulled) % 3:
            self.client.connection.publish(message.reply)
        elif message.reply:
            self._request(message.reply)
        if len(self.pulled) % self._batch == 0:
            self._pull()

    def _request(self, subject, payload=b""):
        self.requests.append((subject, self.client.begin(subject, payload)))

    def act(self, chance):
        publish, subject = self.client.connection.publish, f"R.{chance.choice('ab')}.{self.name}"
        kind = chance.choice(("same", "same", "plain", "request", "fast"))
        payload = b"same" if kind == "same" and self.repeats else b"%d" % len(self.sent)
        self.sent.append(payload)
        if kind == "request":
            self._request(subject, payload)
        elif kind == "fast":
            number = self._batched = self._batched + 1
            publish(subject, payload, (), f"fast.{self.name}.5.fail.{number}.{int(number > 1)}.$FI")
        else:
            publish(subject, payload)
        if chance.random() < 0.3:
            self._request(f"{self._prefix}.DIRECT.GET.R.R.a.first")
        if chance.random() < 0.1:
            api = chance.choice(("STREAM.INFO.R", "STREAM.LIST", "CONSUMER.CREATE.R"))
            body = b'{"stream_name":"R","config":{"filter_subject":"R.a.none"}}'
            self._request(f"{self._prefix}.{api}", body if "CREATE" in api else b"")

    def is_served(self):
        has_all = min(len(self.pulled), len(self.watched)) >= len(self.sent)
        return has_all and all(answers for _, answers in self.requests)

    def check(self):
        who = f"the client of {self.client.machine}"
        for subject, answers in [*self.requests, *(("a batch", [each]) for each in self._fast)]:
            most = 2 if self.is_at_hub and ".DIRECT." in subject else 1
            require(1 <= len(answers) <= most, 19, f"{who} gets {answers} for {subject}")
            _, _, headers, payload = answers[0]
            is_error = any(each in payload for each in (b'"error"', b'"missing":["R"', b'"gap"'))
            has_status = headers[:1] not in ([], ["NATS/1.0"])
            require(not (is_error or has_status), 19, f"{who} gets {answers} for {subject}")
        for what, messages in ("watches", self.watched), ("pulls", self.pulled):
            got = [each.payload or each.headers[0] for each in messages]
            lost, extra = Counter(self.sent) - Counter(got), Counter(got) - Counter(self.sent)
            require(got == self.sent, 19, f"{who} {what} another order, -{lost} +{extra}")
            numbers = [int(each.reply.split(".")[-3]) for each in messages]
            require(numbers == [*range(1, len(got) + 1)], 19, f"{who} {what} with a gap")


class Routine:
    """Has the stream ``R`` until :meth:`end`.

    :param run: lets time pass, like ``Scheduler.run``.
    """

    def __init__(self, cluster, chance, run=None, account="A", **config):
        self._cluster, self._chance, self._account = cluster, chance, account
        self._run = run or cluster.scheduler.run
        self._config = {**_CONFIG, "num_replicas": 3, **config}
        self.users, self._phase = [], None
        hooks = Hooks(cluster.patch, Counter())
        hooks.after(HandoverBuffer, "__init__", lambda *_: self._phase and self._begin_phase())
        self.start = lambda machine: machine.start()
        self.operator = cluster.client("n1", account)
        self._ask("STREAM.CREATE.R", self._config)
        self.operator.publish("R.a.first")
        self._run(1)

    @property
    def leader(self):
        return self._cluster.leader_of("R", self._account)

    def _ask(self, api, body=None):
        answers = self.operator.send(f"$JS.API.{api}", json.dumps(body or {}).encode())
        is_done = len(answers) == 1 and answers[0].payload and "error" not in answers[0].json
        require(is_done, 19, f"{api} gets {answers}")
        return answers[0].json

    def add_user(self, machine, account="", prefix="$JS.API"):
        client = Client(self._cluster[machine], account or self._account)
        self.users.append(User(str(len(self.users)), client, prefix))
        return self.users[-1]

    def _act(self, phase, quick=0):
        if phase is self._phase:
            self._chance.choice(self.users).act(self._chance)
            services = (each.server.jetstream for each in self._cluster if each.is_ready)
            accounts = (each.accounts.get(self._account) for each in services if each)
            # several in each round trip while it matters, and few otherwise
            is_moving = any(each and "R" in each.in_handover for each in accounts)
            pause = self._cluster.network.latency / 3 if is_moving and quick < _MAX_QUICK else 0.03
            pause = self._chance.expovariate(1 / pause)
            self._cluster.scheduler.after(pause, self._act, phase, quick + is_moving)

    def _begin_phase(self):
        self._phase = object()
        self._cluster.scheduler.after(0, self._act, self._phase)

    def during(self, operation):
        """Let the users work during an operation, and check what they have seen."""
        self._begin_phase()
        self._run(0.2)
        operation()
        self._run(0.3)
        self._phase = None
        self._run(5, lambda: all(each.is_served() for each in self.users))
        self._run(0.5)
        for user in self.users:
            user.check()
            pending = self._ask(f"CONSUMER.INFO.R.pull{user.name}")["num_ack_pending"]
            require(not pending, 19, f"{pending} acknowledgements are lost")

    def perform(self, name):
        """One of ``OPERATIONS``, with a user on each server that stays up."""
        leader, stops = self.leader, name in ("lame_duck", "sigterm")
        victim = self._chance.choice([leader] * 8 + self._cluster.machines)
        staying = self._cluster.others(*[victim] * stops)
        self.operator = self._cluster.client(self._chance.choice(staying), self._account)
        for machine in staying:
            self.add_user(machine)
        self.during(partial(getattr(self, name), *[victim] * stops))

    def end(self):
        self._ask("STREAM.DELETE.R")

    # operations

    def step_down(self, to=None):
        for _ in range(1 if to else 2):
            self._ask("STREAM.LEADER.STEPDOWN.R", to and {"placement": {"preferred": to}})
            self._run(0.1)

    def update(self, **changes):
        self._ask("STREAM.UPDATE.R", self._config | changes)
        meta = self.operator.machine.meta
        self._run(0.2)
        is_done = self._run(30, lambda: meta.catalog.find(self._account, "R").origin is None)
        require(is_done, 8, f"{changes} does not end")

    def scaling(self):
        for replicas in self._chance.choice((1, 2)), 3:
            self.update(num_replicas=replicas)
        if len(self._cluster.machines) > 3:
            leader = self.leader
            self._ask("STREAM.PEER.REMOVE.R", {"peer": leader.name})
            self._run(30, lambda: leader not in self._cluster.serving("R", self._account))

    def lame_duck(self, machine):
        self.sigterm(machine, gently=True)

    def sigterm(self, machine, gently=False):
        machine.stop(gently=gently)
        if not self._run(2, lambda: not machine.is_up):
            machine.stop()
        require(self._run(30, lambda: not machine.is_up), 8, f"{machine} does not stop")
        self.start(machine)
        self._run(30, self._cluster.is_settled)
