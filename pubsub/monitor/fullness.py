"""Finds out whether a stream, or another thing that users share, has no room left."""

from __future__ import annotations

from typing import TYPE_CHECKING, cast

from pubsub.health.conditions import LIMIT_REACHED
from pubsub.monitor.mqtt import session_service
from pubsub.steps import for_each
from pubsub.values.mqtt_streams import RETAINED_STREAM, STATE_STREAM

if TYPE_CHECKING:
    from collections.abc import Iterator

    from pubsub.accounts.registry import Accounts
    from pubsub.health.conditions import HealthProblem
    from pubsub.jetstream.lifecycle.host import HostedStream
    from pubsub.state.interfaces import IServerState
    from pubsub.steps import Steps

__all__ = ["full_limits", "reached_limit"]


def _next_size(hosted: HostedStream) -> int:
    store = hosted.stream.store
    return int(store.size + max(store.size // max(store.messages, 1), 1))


def _own_limit(hosted: HostedStream) -> str:
    config = hosted.stream.config
    if 0 < config.max_msgs <= hosted.stream.store.messages:
        return "max_msgs"
    return "max_bytes" if 0 < config.max_bytes < _next_size(hosted) else ""


def reached_limit(hosted: HostedStream) -> str:
    """The limit that leaves no room for another message of average size; ``""`` if none does."""
    # servers without JetStream import this module, too
    from pubsub.jetstream.streams.config import NEW
    from pubsub.jetstream.streams.space import Space

    if limit := _own_limit(hosted):
        return limit if hosted.stream.config.discard == NEW else ""
    return "storage limit" if _next_size(hosted) > Space(hosted.stream.context).ceiling() else ""


def full_limits(state: IServerState, account: str = "") -> Steps[list[HealthProblem]]:
    """The warnings of ``/healthz`` for the connections, MQTT sessions and retained messages of one
    account, or of all. They last until there is room, since these stay full by themselves."""
    found: list[HealthProblem] = []
    names = [account] if account else state.accounts.names()
    yield from for_each(names, lambda name: found.extend(_of_account(state, name)))
    return found


def _of_account(state: IServerState, name: str) -> Iterator[HealthProblem]:
    accounts = cast("Accounts", state.accounts)
    options = accounts.find(name)
    # An account that allows no connections is switched off, and not full.
    if options and (most := options.limits.max_connections) > 0 and accounts.is_full(name):
        yield LIMIT_REACHED.problem(f"max_connections ({most}) of account {name} is reached", name)
    account = state.jetstream.accounts.get(name) if state.jetstream is not None else None
    if account is None or not account.serviced:
        return
    service = session_service(state, name)
    if service and (store := service.state) and 0 < store.max_sessions <= store.persistent:
        text = f"max_sessions ({store.max_sessions}) is reached: new MQTT sessions are rejected"
        yield LIMIT_REACHED.problem(text, name, STATE_STREAM)
    retained = account.streams.get(RETAINED_STREAM)
    if retained is not None and (limit := _own_limit(retained)):
        effect = "are rejected" if reached_limit(retained) else "replace those of other topics"
        text = f"{limit} is reached: new retained MQTT messages {effect}"
        yield LIMIT_REACHED.problem(text, name, RETAINED_STREAM)
