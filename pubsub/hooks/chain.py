"""Combines several hooks into one.

If a hook raises an exception or returns an invalid result, the message or the client is refused, so
that a client cannot bypass a check by making it fail. The log has at most one line per second,
since every message can cause this.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import TYPE_CHECKING, Any, NamedTuple

from twisted.logger import Logger
from zope.interface import implementer

from pubsub.errors import (
    AuthorizationViolation,
    MessageNotStored,
    MessageRefused,
    UnfitPlugin,
    temporary,
)
from pubsub.interfaces import IConnectionHook, IMessageHook, IStreamHook
from pubsub.plugin_objects import is_accepted, methods_of, parameters
from pubsub.plugin_values import checked, checked_refusal
from pubsub.wire.headers import END, PREAMBLE

if TYPE_CHECKING:
    from twisted.internet.interfaces import IReactorTime

    from pubsub.errors import ClientFault
    from pubsub.interfaces import Identity, ILink

__all__ = ["HookChain", "NamedHook", "hook_methods", "explain_drop"]

#: Seconds between two lines about the failures of one hook.
_QUIET = 1.0
_INTERFACES = (IMessageHook, IConnectionHook, IStreamHook)
_CHECKS = parameters(*_INTERFACES)


def hook_methods(name: str, hook: object) -> dict[str, Callable[..., Any]]:
    """Return the methods of a hook by their names. A function stands for ``publishing``.

    :raises UnfitPlugin: the hook would not work as it is meant.
    """
    methods = methods_of(hook, f"hook {name}", {**_CHECKS, "stop": ()}, [*_CHECKS])
    for interface in _INTERFACES:
        (method,) = interface.names()
        if interface.providedBy(hook) and method not in methods:
            raise UnfitPlugin(f"hook {name} declares {interface.__name__}, but lacks {method}")
    return methods


class NamedHook(NamedTuple):
    """A hook with its name for the log."""

    name: str
    hook: IMessageHook


def explain_drop(client: object, subject: bytes, reason: str) -> None:
    """Give the temporary reason for a silent drop to a client that must answer each message, as
    those of the HTTP gateway do."""
    if (explain := getattr(client, "explain", None)) is not None:
        explain(temporary(MessageRefused(subject, reason)))


class _Failures:
    """The failures of one hook, for the log."""

    __slots__ = ("count", "last_logged")

    def __init__(self) -> None:
        self.count = 0
        self.last_logged = -_QUIET


@implementer(IMessageHook, IConnectionHook, IStreamHook)
class HookChain:
    """Calls the hooks in order until one refuses.

    :param clock: the clock of the reactor.
    :param client_of: returns the client of a link.
    :ivar checks_connections: whether any hook checks new clients.
    :ivar checks_streams: whether any hook checks the messages for streams.
    """

    _log = Logger()

    def __init__(
        self,
        hooks: Iterable[NamedHook],
        clock: IReactorTime,
        client_of: Callable[[ILink], object] = lambda link: None,
    ) -> None:
        self._client_of = client_of
        self._hooks = [(name, hook_methods(name, hook)) for name, hook in hooks]
        self._clock = clock
        self._failures = {name: _Failures() for name, _ in self._hooks}
        #: the hooks that have dropped a message by returning nothing
        self._undecided: set[str] = set()
        self._message_hooks = self._with("publishing")
        self._connection_hooks = self._with("connecting")
        self._stream_hooks = self._with("storing")
        self.checks_connections = bool(self._connection_hooks)
        self.checks_streams = bool(self._stream_hooks)

    def _with(self, method: str) -> list[tuple[str, Callable[..., Any]]]:
        return [(name, methods[method]) for name, methods in self._hooks if method in methods]

    def publishing(
        self, link: ILink, subject: bytes, reply: bytes, headers: bytes, payload: bytes
    ) -> bool:
        """Whether all hooks accept the message."""
        for name, publishing in self._message_hooks:
            try:
                result = publishing(link, subject, reply, headers, payload)
                if result is not True and not is_accepted(result):
                    if result is None and name not in self._undecided:
                        self._undecided.add(name)
                        self._log.warn("Hook {name} returns None, which drops messages", name=name)
                    return False
            except Exception:  # noqa: BLE001 (third-party code)
                self._failed(name)
                explain_drop(self._client_of(link), subject, f"hook {name} failed")
                return False
        return True

    def connecting(self, link: ILink, identity: Identity) -> ClientFault | None:
        """Return the error of the first hook that refuses the client, or ``None``."""
        for name, connecting in self._connection_hooks:
            try:
                fault = checked_refusal(connecting(link, identity), "the result of connecting")
            except Exception:  # noqa: BLE001 (third-party code)
                self._failed(name)
                return temporary(AuthorizationViolation(f"hook {name} failed"))
            if fault is not None:
                return fault
        return None

    def storing(
        self, account: str, stream: str, subject: bytes, headers: bytes, payload: bytes
    ) -> tuple[bytes, bytes] | None:
        """Pass a message through all hooks; each gets the result of the one before it."""
        stored = None
        for name, storing in self._stream_hooks:
            try:
                changed = storing(account, stream, subject, headers, payload)
                if changed is not None:
                    headers, payload = stored = _checked_message(changed, headers)
            except MessageNotStored:
                raise
            except Exception:  # noqa: BLE001 (third-party code)
                self._failed(name)
                raise MessageNotStored(f"hook {name} failed") from None
        return stored

    def stop(self) -> None:
        """Stop the hooks that have a ``stop`` method."""
        for name, stop in self._with("stop"):
            try:
                stop()
            except Exception:  # noqa: BLE001 (the others are stopped all the same)
                self._log.failure("Stopping hook {name} failed", name=name)

    def _failed(self, name: str) -> None:
        failures, now = self._failures[name], self._clock.seconds()
        failures.count += 1
        if now - failures.last_logged < _QUIET:
            return
        self._log.failure("Hook {name} failed ({count} times)", name=name, count=failures.count)
        failures.last_logged = now
        failures.count = 0


def _checked_message(changed: object, before: bytes) -> tuple[bytes, bytes]:
    headers, payload = checked(changed, tuple[bytes, bytes], "the result of storing")
    if headers not in (b"", before) and not (
        headers.startswith(PREAMBLE) and headers.endswith(END)
    ):
        # no client could read the message
        raise UnfitPlugin("the result of storing must begin with a whole header block, or b''")
    return headers, payload
