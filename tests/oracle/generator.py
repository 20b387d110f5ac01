"""Generates the steps of a history, each from the state after the one before."""

from __future__ import annotations

import json
import re
from collections.abc import Callable, Iterator
from dataclasses import replace
from random import Random

from tests.oracle import consumer_steps, message_steps, stream_steps
from tests.oracle.choices import Choices
from tests.oracle.setups import LIMITS
from tests.oracle.steps import Step, api
from tests.oracle.view import View

Move = Callable[[Choices], Iterator[Step]]


def _restart(c: Choices) -> Iterator[Step]:
    yield Step(c.one("restart", "restart", "crash"))


def _grant(c: Choices) -> Iterator[Step]:
    """Change the limits of the account; without accounts, reload the same configuration."""
    limits = c.fields({name: values for name, (_, values) in LIMITS.items()}, 3)
    if c.view.setup.servers > 1:
        # the servers of a cluster learn late how much the others store
        limits = {name: value for name, value in limits.items() if not name.endswith("_storage")}
    if c.view.setup.has_operator and c.maybe(0.3):
        limits["tiered"] = True
    if c.view.setup.accounts != "none" and c.maybe(0.15) and c.view.setup.servers == 1:
        yield Step("grant", argument=None)
        yield api(c.one("INFO", f"STREAM.INFO.{c.name}"))
        yield Step("grant", argument={})
    yield Step("grant", argument=limits)
    yield api("INFO")


def _purge_account(c: Choices) -> Iterator[Step]:
    if c.view.setup.accounts != "none":
        yield replace(api(f"ACCOUNT.PURGE.<account {c.account}>"), account="SYS")


def _step_down(c: Choices) -> Iterator[Step]:
    if c.name in c.streams:
        yield Step("step_down", argument=c.name)


def _replicated(step: Step, replicas: int) -> Step:
    """Give each stream that a step creates or changes this number of replicas."""
    messages = [
        message._replace(body=json.dumps(message.fields | {"num_replicas": replicas}))
        if re.search(r"API\.STREAM\.(CREATE|UPDATE)\.", message.subject) and message.fields
        else message
        for message in step.messages
    ]
    return replace(step, messages=tuple(messages))


#: how often each move is chosen, on average
MOVES: dict[Move, float] = {
    stream_steps.create: 2,
    stream_steps.copy: 2,
    stream_steps.copy_through_consumer: 0.3,
    stream_steps.update: 4,
    stream_steps.age: 0.3,
    stream_steps.delete: 0.4,
    stream_steps.purge: 3,
    stream_steps.delete_message: 4,
    stream_steps.get: 6,
    stream_steps.inquire: 2,
    stream_steps.back_up: 1,
    stream_steps.restore: 0.5,
    message_steps.publish: 12,
    message_steps.publish_with_headers: 8,
    message_steps.burst: 3,
    message_steps.change_key: 3,
    message_steps.atomic_batch: 2,
    message_steps.fast_batch: 1.5,
    message_steps.schedule: 1,
    message_steps.due_schedule: 1,
    message_steps.short_life: 0.5,
    consumer_steps.create: 7,
    consumer_steps.watch: 1,
    consumer_steps.update: 4,
    consumer_steps.abandon: 0.2,
    consumer_steps.delete: 1,
    consumer_steps.manage: 3,
    consumer_steps.inquire: 1,
    consumer_steps.pull: 12,
    consumer_steps.short_pull: 0.5,
    consumer_steps.time_out: 0.3,
    consumer_steps.listen: 2,
    consumer_steps.acknowledge: 12,
    _restart: 1.5,
    _grant: 1.5,
    _purge_account: 0.1,
}


def generate(chance: Random, view: View, length: int) -> Iterator[Step]:
    """Return about ``length`` steps, and then those that read all messages.

    Each history leaves out some moves and prefers others, which finds more than an even mixture.
    """
    c = Choices(chance, view)
    servers = view.setup.servers
    # nats-server takes seconds to elect leaders after a start
    moves = MOVES if servers == 1 else MOVES | {_restart: 0.4, _step_down: 2}
    weights = [weight * chance.choice((0, 0.5, 1, 1, 3)) for weight in moves.values()]
    accounts = "AAAB" if view.setup.accounts != "none" and c.maybe(0.3) else "A"

    def numbered(move: Move) -> Iterator[Step]:
        for step in move(c):
            c.number += 1
            account = c.account if step.account == "A" else step.account
            placed = replace(step, account=account, number=c.number - 1)
            yield placed if servers == 1 else _replicated(placed, servers)

    while c.number <= length:
        c.account = c.one(*accounts)
        if not c.streams:
            yield from numbered(_grant if c.maybe(0.15) else stream_steps.create)
            yield from numbered(message_steps.publish)
            continue
        if c.name not in c.streams or c.maybe(0.25):
            c.name = c.one(*sorted(c.streams)) if c.maybe(0.97) else "T"
        yield from numbered(chance.choices(list(moves), weights)[0])
    for c.account in sorted(set(accounts)):
        yield from numbered(stream_steps.read_all)
