"""What the owner of an :class:`~pubsub.jetstream.interfaces.IStreamService` needs of JetStream.

The rules belong to the program, not to a configuration: any server of a cluster can admit a change
of a stream, or get one of its replicas. So an owner registers them wherever JetStream runs.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING, NamedTuple

if TYPE_CHECKING:
    from twisted.internet.defer import Deferred

    from pubsub.jetstream.interfaces import IStreamAccount
    from pubsub.jetstream.streams.config import StreamConfig

__all__ = [
    "ServiceRules",
    "announce_change",
    "is_service_subject",
    "register",
    "rules_of",
    "stored_conflict",
]


class ServiceRules(NamedTuple):
    """The rules for the streams with one name, in all accounts."""

    #: the rule that a configuration breaks, as a sentence; ``""`` if there is none
    conflict: Callable[[StreamConfig], str] = lambda config: ""
    #: whether the server must not publish to a subject on behalf of a client
    is_reserved: Callable[[bytes], object] = lambda subject: False
    #: Limits remove no messages: the service refuses new ones instead.
    refuses_when_full: bool = False
    #: Called with the name of any stream that a request has created, changed or deleted, in an
    #: account that has the service's stream. The answer waits for the result, which must not fail.
    stream_changed: Callable[[IStreamAccount, str], Deferred[object] | None] | None = None


_NO_RULES = ServiceRules()
_REGISTERED: dict[str, ServiceRules] = {}


def register(stream: str, rules: ServiceRules) -> None:
    """Set the rules for a name, before the first stream is checked or recovered."""
    _REGISTERED[stream] = rules


def rules_of(config: StreamConfig) -> ServiceRules:
    """The rules for a stream. A mirror has no service, whatever its name is."""
    return _REGISTERED.get(config.name, _NO_RULES) if config.mirror is None else _NO_RULES


def stored_conflict(config: StreamConfig) -> str:
    """How a stored configuration, which may be older than the rules, harms a service; or ``""``."""
    text = rules_of(config).conflict(config)
    return text and f"its configuration needs an update: {text}"


def is_service_subject(subject: bytes) -> bool:
    """Whether a service has reserved a subject."""
    return any(rules.is_reserved(subject) for rules in _REGISTERED.values())


def announce_change(account: IStreamAccount, stream: str) -> list[Deferred[object]]:
    """Report a changed stream to the services of its account; return what the answer waits for."""
    results = [
        rules.stream_changed(account, stream)
        for name, rules in _REGISTERED.items()
        if rules.stream_changed is not None and account.has_stream(name)
    ]
    return [each for each in results if each is not None]
