"""Combines several hooks into one.

If a hook raises an exception or returns an invalid result, the message or the client is refused, so
that a client cannot bypass a check by making it fail. That refusal is temporary. The log has at
most one line per second, since every message can cause this.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from math import inf
from typing import TYPE_CHECKING, Any, NamedTuple, cast

from twisted.logger import Logger
from zope.interface import implementer

from pubsub.accounts.plugin_values import checked, checked_refusal, worded_for_login
from pubsub.errors import (
    LoginNotChecked,
    MessageNotStored,
    MessageRefused,
    UnfitPlugin,
    temporary,
)
from pubsub.hooks.refusals import FOR_MQTT, SilentLink, answer_publish, explain
from pubsub.interfaces import IConnectionHook, IHeaderEditor, IMessageHook, IStreamHook, PeerKind
from pubsub.plugin_support.objects import is_accepted, methods_of, parameters
from pubsub.plugins import show_failure
from pubsub.router.guards import schedule_targets
from pubsub.router.header_editors import HeaderEditors
from pubsub.wire.headers import END, PREAMBLE

if TYPE_CHECKING:
    from twisted.internet.interfaces import IReactorTime

    from pubsub.errors import ClientFault
    from pubsub.interfaces import Identity, ILink, IServerAccess

__all__ = ["HookChain", "NamedHook", "hook_methods"]

#: Seconds between two lines about the failures of one hook.
_QUIET = 1.0
#: Likewise about refusals, which are routine.
_QUIET_REFUSALS = 10.0
_INTERFACES = (IMessageHook, IConnectionHook, IStreamHook)
_CHECKS = parameters(*_INTERFACES)


def hook_methods(name: str, hook: object) -> dict[str, Callable[..., Any]]:
    """Return the methods of a hook by their names. A function stands for ``publishing``.

    :raises UnfitPlugin: the hook would not work as it is meant.
    """
    wanted = dict(_CHECKS)
    if IHeaderEditor.providedBy(hook):
        wanted |= parameters(IHeaderEditor)
    methods = methods_of(hook, f"hook {name}", {**wanted, "stop": ()}, [*wanted])
    if "edit" in methods:
        # checks its subjects, since a reload must not fail when it is applied
        HeaderEditors({name: IHeaderEditor(hook)})
    for interface in _INTERFACES:
        (method,) = interface.names()
        if interface.providedBy(hook) and method not in methods:
            raise UnfitPlugin(f"hook {name} declares {interface.__name__}, but lacks {method}")
    return methods


class NamedHook(NamedTuple):
    """A hook with its name for the log."""

    name: str
    hook: IMessageHook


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
    :param server: without it, publishers are not told of refusals.
    :ivar leaf_nodes: whether any hook asks for the messages of leaf nodes.
    :ivar checks_messages: whether any hook checks published messages.
    :ivar checks_connections: whether any hook checks new clients.
    :ivar checks_streams: whether any hook checks the messages for streams.
    """

    _log = Logger()

    def __init__(
        self,
        hooks: Iterable[NamedHook],
        clock: IReactorTime,
        server: IServerAccess | None = None,
    ) -> None:
        self._server = server
        self.objects = tuple(hooks)
        self._hooks = [(name, hook_methods(name, hook)) for name, hook in self.objects]
        self._clock = clock
        self._failures = {name: _Failures() for name, _ in self._hooks}
        #: the hooks that have dropped a message by returning nothing
        self._undecided: set[str] = set()
        self._refusals, self._next_refusal_line = 0, -inf
        self._message_hooks = self._with("publishing")
        self._leaf_hooks = [
            (name, methods["publishing"])
            for (name, methods), (_, hook) in zip(self._hooks, self.objects, strict=True)
            if "publishing" in methods and getattr(hook, "leaf_nodes", False)
        ]
        self.leaf_nodes = bool(self._leaf_hooks)
        self.checks_messages = bool(self._message_hooks)
        self._connection_hooks = self._with("connecting")
        self._stream_hooks = self._with("storing")
        self.checks_connections = bool(self._connection_hooks)
        self.checks_streams = bool(self._stream_hooks)

    def _with(self, method: str) -> list[tuple[str, Callable[..., Any]]]:
        return [(name, methods[method]) for name, methods in self._hooks if method in methods]

    def publishing(
        self, link: ILink, subject: bytes, reply: bytes, headers: bytes, payload: bytes
    ) -> bool:
        """Whether all hooks accept the message, on each subject that it will reach."""
        hooks = self._message_hooks
        if self.leaf_nodes and link.kind == PeerKind.LEAF:
            hooks, link = self._leaf_hooks, cast("ILink", SilentLink(link))
        final, name = subject.removeprefix(FOR_MQTT), ""
        try:
            for each in (final, *_targets(final, headers)) if headers else (final,):
                for name, publishing in hooks:
                    result = publishing(link, each, reply, headers, payload)
                    if result is not True and not is_accepted(result):
                        self._dropped(name, result)
                        return False
        except (MessageRefused, MessageNotStored) as error:
            refusal = MessageRefused(subject, getattr(error, "reason", str(error)))
            refusal.is_temporary = error.is_temporary
            self._refused(name, refusal)
        except Exception:  # noqa: BLE001 (third-party code)
            self._failed(name)
            refusal = temporary(MessageRefused(subject, f"hook {name} failed"))
        else:
            return True
        server = self._server
        if server is not None and not answer_publish(server, link, subject, reply, refusal):
            explain(server.client_of(link), refusal)
            link.write(refusal.to_bytes())
        return False

    def connecting(self, link: ILink, identity: Identity) -> ClientFault | None:
        """Return the error of the first hook that refuses the client, or ``None``."""
        for name, connecting in self._connection_hooks:
            try:
                fault = checked_refusal(connecting(link, identity), "the result of connecting")
            except Exception:  # noqa: BLE001 (third-party code)
                self._failed(name)
                return LoginNotChecked(f"hook {name} failed")
            if fault is not None:
                return worded_for_login(fault)
        return None

    def storing(
        self, account: str, stream: str, subject: bytes, headers: bytes, payload: bytes
    ) -> tuple[bytes, bytes] | None:
        """Pass a message through all hooks; each gets the result of the one before it.

        A schedule passes for its target, too. Its copies are stored there, so that result counts.
        """
        stored, name = None, ""
        try:
            for each in (subject, *_targets(subject, headers)) if headers else (subject,):
                message = headers, payload
                for name, storing in self._stream_hooks:  # noqa: B007 (for the log)
                    if (changed := storing(account, stream, each, *message)) is not None:
                        message = stored = _checked_message(changed, message[0])
        except MessageNotStored:
            raise
        except MessageRefused as error:
            raise temporary(MessageNotStored(error.reason), error) from None
        except Exception:  # noqa: BLE001 (third-party code)
            self._failed(name)
            raise temporary(MessageNotStored(f"hook {name} failed")) from None
        return stored

    def stop(self) -> None:
        """Stop the hooks that have a ``stop`` method."""
        for name, stop in self._with("stop"):
            try:
                stop()
            except Exception:  # noqa: BLE001 (the others are stopped all the same)
                self._log.failure("Stopping hook {name} failed", name=name)

    def _dropped(self, name: str, result: object) -> None:
        if result is None and name not in self._undecided:
            self._undecided.add(name)
            self._log.warn("Hook {name} returns None, which drops messages", name=name)

    def _refused(self, name: str, refusal: MessageRefused) -> None:
        """Log at intervals, since a publisher with MQTT 3 cannot learn of a refusal."""
        self._refusals += 1
        if (now := self._clock.seconds()) >= self._next_refusal_line:
            self._next_refusal_line = now + _QUIET_REFUSALS
            text = "Hooks have refused {count} messages so far; now {name}: {refusal}"
            self._log.info(text, count=self._refusals, name=name or "the server", refusal=refusal)

    def _failed(self, name: str) -> None:
        failures, now = self._failures[name], self._clock.seconds()
        failures.count += 1
        show_failure(self._server, f"hook {name} has failed")
        if now - failures.last_logged < _QUIET:
            return
        self._log.failure("Hook {name} failed ({count} times)", name=name, count=failures.count)
        failures.last_logged = now
        failures.count = 0


def _targets(subject: bytes, headers: bytes) -> list[bytes]:
    """Return the target of a schedule, or nothing for another message."""
    targets = schedule_targets(headers)
    if len(targets) > 1:
        # each would cost a call of every hook
        raise MessageRefused(subject, "a schedule has only one target")
    return targets


def _checked_message(changed: object, before: bytes) -> tuple[bytes, bytes]:
    headers, payload = checked(changed, tuple[bytes, bytes], "the result of storing")
    if headers not in (b"", before) and not (
        headers.startswith(PREAMBLE) and headers.endswith(END)
    ):
        # no client could read the message
        raise UnfitPlugin("the result of storing must begin with a whole header block, or b''")
    return headers, payload
