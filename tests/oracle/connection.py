"""The connections with which the steps of a history are played."""

from __future__ import annotations

import time
from collections.abc import Callable, Mapping
from itertools import count
from typing import Any

from tests.support.client import Client, Message, connect_line

#: Maximum seconds for an answer that a server has to give.
ANSWER_TIMEOUT = 30.0
_MARKERS = count()


class Connection(Client):
    """Sends only when it waits or is flushed, so that a server gets a whole step at once.
    ``-ERR`` is a message of the subscription ``errors``."""

    def __init__(self, port: int, options: Mapping[str, Any]) -> None:
        self._output: list[str | bytes] = []
        super().__init__(port)
        self.socket.settimeout(ANSWER_TIMEOUT)
        #: returns where to publish for a subject
        self.address: Callable[[str], str] = str
        self.send(connect_line(headers=True, pedantic=False, no_responders=True, **options))

    def send(self, *parts: str | bytes) -> None:
        self._output += parts

    def publish(self, subject: str, *rest: Any) -> None:
        super().publish(self.address(subject), *rest)

    def flush(self) -> None:
        parts, self._output = self._output, []
        if parts:
            super().send(*parts)

    def _fill(self) -> bool:
        self.flush()
        return super()._fill()

    def wait_until(self, condition: Callable[[], object]) -> None:
        self.flush()
        super().wait_until(condition)

    def error_received(self, line: bytes) -> None:
        self.messages.append(Message("", "", b"", line.strip(), "errors"))


def await_interest(sender: Connection, receiver: Connection, prefix: str) -> None:
    """Wait until the sender's server knows all subscriptions that the receiver's has now, and its
    earlier messages have arrived there. Both travel in order, so a marker shows that.

    :param prefix: of subjects that lead from the sender to the receiver.
    """
    subject = f"{prefix}.{next(_MARKERS)}"
    deadline, pause = time.monotonic() + ANSWER_TIMEOUT, 0.001
    receiver.send(f"SUB {subject} {subject}")
    receiver.send(f"UNSUB {subject} 1")
    receiver.sync()
    while not any(each.sid == subject for each in receiver.messages):
        if time.monotonic() > deadline:
            raise TimeoutError(f"no message on {subject} arrives")
        sender.publish(subject)
        sender.flush()
        time.sleep(pause := min(2 * pause, 0.1))
        receiver.sync()
    receiver.take(subject)
