"""Several hooks combined into one, and hooks that raise exceptions."""

from __future__ import annotations

from typing import Any, cast

import pytest
from twisted.internet.task import Clock
from zope.interface import implementer
from zope.interface.verify import verifyObject

from pubsub.errors import ClientFault, ConnectionThrottled, LoginNotChecked, MessageNotStored
from pubsub.hooks.chain import HookChain, NamedHook
from pubsub.interfaces import IConnectionHook, Identity, ILink, IMessageHook, IStreamHook
from tests.hooks.conftest import HookedServer

NO_LINK = cast(ILink, None)


@implementer(IMessageHook)
class Messages:
    """A hook with a fixed result; an exception is raised."""

    def __init__(self, name: str, log: list[Any], answer: Any = True) -> None:
        self.name = name
        self.log = log
        self.answer = answer

    def publishing(
        self, link: ILink, subject: bytes, reply: bytes, headers: bytes, payload: bytes
    ) -> bool:
        self.log.append((self.name, subject, reply, headers, payload))
        return cast(bool, self._result(self.answer))

    @staticmethod
    def _result(answer: Any) -> Any:
        if isinstance(answer, Exception) and not isinstance(answer, ClientFault):
            raise answer
        return answer


@implementer(IConnectionHook)
class Both(Messages):
    """A hook that also checks connections."""

    def __init__(self, name: str, log: list[Any], fault: Any = None) -> None:
        super().__init__(name, log)
        self.fault = fault

    def connecting(self, link: ILink, identity: Identity) -> ClientFault | None:
        self.log.append((self.name, identity.user))
        return cast("ClientFault | None", self._result(self.fault))

    def stop(self) -> None:
        self.log.append((self.name, "stop"))


def chain(*hooks: Messages, clock: Clock | None = None) -> HookChain:
    return HookChain([NamedHook(hook.name, hook) for hook in hooks], clock or Clock())


def publish(hooks: HookChain) -> bool:
    return hooks.publishing(NO_LINK, b"a", b"r", b"", b"x")


def test_chain_provides_the_hook_interfaces() -> None:
    assert verifyObject(IMessageHook, chain())
    assert verifyObject(IConnectionHook, chain())


def test_empty_chain_accepts_everything() -> None:
    assert publish(chain())
    assert chain().connecting(NO_LINK, Identity()) is None
    assert not chain().checks_connections


def test_hooks_are_called_in_order_until_one_refuses() -> None:
    log: list[Any] = []
    hooks = chain(Messages("1", log), Messages("2", log, False), Messages("3", log))
    assert not publish(hooks)
    assert log == [("1", b"a", b"r", b"", b"x"), ("2", b"a", b"r", b"", b"x")]


def test_only_connection_hooks_are_called_for_connections() -> None:
    log: list[Any] = []
    hooks = chain(Messages("1", log), Both("2", log), Both("3", log))
    assert hooks.checks_connections
    assert not chain(Messages("1", log)).checks_connections
    assert hooks.connecting(NO_LINK, Identity(user="ann")) is None
    assert log == [("2", "ann"), ("3", "ann")]


def test_first_hook_that_refuses_a_client_is_the_last_one_called() -> None:
    log: list[Any] = []
    fault = ConnectionThrottled()
    hooks = chain(Both("1", log), Both("2", log, fault), Both("3", log))
    assert hooks.connecting(NO_LINK, Identity(user="ann")) is fault
    assert log == [("1", "ann"), ("2", "ann")]


def test_hook_that_raises_refuses(logged_failures: Any) -> None:
    """Otherwise a client could bypass a check by making it fail."""
    log: list[Any] = []
    assert not publish(chain(Messages("1", log, RuntimeError("no")), Messages("2", log)))
    fault = chain(Both("1", log, RuntimeError("no"))).connecting(NO_LINK, Identity())
    assert isinstance(fault, LoginNotChecked)
    assert "no" not in fault.wire
    assert len(log) == 2
    assert len(logged_failures.flush(RuntimeError)) == 2


@implementer(IStreamHook)
class Stored(Messages):
    """A hook that also checks the messages for streams: it adds its name to them."""

    def storing(
        self, account: str, stream: str, subject: bytes, headers: bytes, payload: bytes
    ) -> tuple[bytes, bytes] | None:
        self.log.append((self.name, account, stream, subject))
        self._result(self.answer)
        return (headers, payload + self.name.encode()) if self.answer else None


def test_messages_for_streams_pass_through_all_hooks_that_check_them() -> None:
    log: list[Any] = []
    hooks = chain(Messages("a", log), Stored("b", log), Stored("c", log, None), Stored("d", log))
    assert hooks.checks_streams
    assert hooks.storing("A", "S", b"x", b"", b"-") == (b"", b"-bd")
    assert [name for name, *_ in log] == ["b", "c", "d"]
    assert chain(Stored("c", log, None)).storing("A", "S", b"x", b"", b"-") is None
    assert not chain(Messages("a", log)).checks_streams


def test_stream_hook_that_raises_refuses_the_message(logged_failures: Any) -> None:
    log: list[Any] = []
    with pytest.raises(MessageNotStored, match="too long"):
        chain(Stored("a", log, MessageNotStored("too long"))).storing("A", "S", b"x", b"", b"")
    with pytest.raises(MessageNotStored, match="hook a failed"):
        chain(Stored("a", log, ValueError("oops"))).storing("A", "S", b"x", b"", b"")
    assert len(logged_failures.flush(ValueError)) == 1


def test_failures_are_logged_once_a_second(logged_failures: Any) -> None:
    clock = Clock()
    hooks = chain(Messages("1", [], RuntimeError("no")), clock=clock)
    for _ in range(5):
        publish(hooks)
    (first,) = logged_failures.flush(RuntimeError)
    clock.advance(1.0)
    publish(hooks)
    (second,) = logged_failures.flush(RuntimeError)
    assert (first["count"], second["count"]) == (1, 5)


def test_all_hooks_are_stopped_even_if_one_raises(logged_failures: Any) -> None:
    log: list[Any] = []
    first, second = Both("1", log), Both("2", log)

    def broken() -> None:
        raise RuntimeError("no")

    first.stop = broken  # type: ignore[method-assign]
    chain(first, Messages("3", log), second).stop()
    assert log == [("2", "stop")]
    assert len(logged_failures.flush(RuntimeError)) == 1


# --- on a server ------------------------------------------------------------------------


@pytest.fixture
def log() -> list[Any]:
    return []


def test_hook_receives_messages_of_clients(server: HookedServer, log: list[Any]) -> None:
    server.use(chain(Messages("1", log)))
    peer = server.connect(b'{"verbose":false,"headers":true}')
    peer.received()
    peer.send(b"SUB > 1\r\nPUB a r 2\r\nhi\r\nHPUB b 12 14\r\nNATS/1.0\r\n\r\nyo\r\n")
    assert log == [
        ("1", b"a", b"r", b"", b"hi"),
        ("1", b"b", b"", b"NATS/1.0\r\n\r\n", b"yo"),
    ]
    server.context.router.publish("$G", b"c", b"", b"", b"")
    assert len(log) == 2, "the server's own messages are its own business"


def test_refused_message_is_not_delivered(server: HookedServer, log: list[Any]) -> None:
    server.use(chain(Messages("1", log, False)))
    peer = server.connect(b'{"verbose":false}')
    peer.received()
    assert peer.send(b"SUB a 1\r\nPUB a 2\r\nhi\r\nPING\r\n") == b"PONG\r\n"
    server.context.router.set_hook(None)
    assert peer.send(b"PUB a 2\r\nhi\r\n") == b"MSG a 1 2\r\nhi\r\n"


def test_hook_that_raises_does_not_close_the_connection(
    server: HookedServer, log: list[Any], logged_failures: Any
) -> None:
    server.use(chain(Messages("1", log, RuntimeError("no"))))
    peer = server.connect(b'{"verbose":false}')
    peer.received()
    assert peer.send(b"SUB a 1\r\nPUB a 2\r\nhi\r\nPING\r\n") == b"PONG\r\n"
    assert not peer.closing
    assert len(logged_failures.flush(RuntimeError)) == 1


@pytest.mark.parametrize("closes", [True, False])
def test_hook_may_close_the_client(server: HookedServer, closes: bool, log: list[Any]) -> None:
    class Closing(Messages):
        def publishing(self, link: ILink, *message: Any) -> bool:
            server.client_of(link).fault(ConnectionThrottled())
            return not closes

    server.use(chain(Closing("1", log)))
    peer = server.connect(b'{"verbose":false}')
    peer.received()
    output = peer.send(b"SUB a 1\r\nPUB a 2\r\nhi\r\nPING\r\n")
    assert output == ConnectionThrottled().to_bytes()
    assert peer.closing


def test_refused_client_gets_no_identity(server: HookedServer, log: list[Any]) -> None:
    hooks = chain(Both("1", log, ConnectionThrottled()))
    server.use(hooks, connections=True)
    peer = server.connect(b'{"verbose":false}')
    assert peer.received() == b""
    assert peer.closing
    assert server.context.accounts.connections("$G") == 0
