"""The steps of a history. They are plain data, so a history can be printed, shortened and repeated.

Texts may contain placeholders for values that differ between servers or runs:

``<time 12>``
    the time at which step 12, or the next one that is still in the history, began
``<ack S.c.5>``
    the reply subject of the latest delivery of message 5 by the consumer ``c`` of the stream ``S``
``<name 12>``
    the name that the server generated for the consumer of step 12
``<pin>``, ``<identity>``
    the latest ``Nats-Pin-Id`` and ``Nats-Stream-Identity``
``<account A>``
    the name of the account; with an operator, its public key
"""

from __future__ import annotations

import json
from dataclasses import dataclass
from typing import Any, NamedTuple

SECOND = 1_000_000_000
#: A duration that no history reaches, in nanoseconds.
HOUR = 3600 * SECOND
PAST, FUTURE = "2020-01-01T00:00:00Z", "2126-01-01T00:00:00Z"
API = "$JS.API."


class Message(NamedTuple):
    """A message to the server."""

    subject: str
    body: str = ""
    headers: tuple[str, ...] = ()
    #: the end of the reply subject; ``None`` for a message without one
    reply: str | None = ""
    #: whether each server certainly answers
    answered: bool = True

    @property
    def fields(self) -> dict[str, Any]:
        """The body if it is a JSON object, else no fields."""
        try:
            fields = json.loads(self.body)
        except ValueError:
            return {}
        return fields if isinstance(fields, dict) else {}

    def header(self, name: str) -> str | None:
        """The first value of a header."""
        values = (line.partition(":") for line in self.headers)
        return next((value.strip() for key, _, value in values if key == name), None)

    def __str__(self) -> str:
        body = self.body
        if len(body) > 20 and len(set(body)) == 1:
            body = f"{body[0]}*{len(body)}"
        reply = "(no reply)" if self.reply is None else self.reply and f"(reply …{self.reply})"
        return " ".join(
            filter(None, [self.subject, *(f"[{h}]" for h in self.headers), body, reply])
        )


class Until(NamedTuple):
    """The end of a step that starts a short timer: a member of the state has this value."""

    #: the keys that lead to the member
    path: tuple[str, ...]
    #: ``None`` if the member has to be missing
    value: Any


@dataclass(frozen=True)
class Step:
    """One thing that is done to both servers."""

    #: a method of :class:`tests.oracle.side.Side`: ``send``, ``subscribe``, ``unsubscribe``,
    #: ``leave``, ``back_up``, ``restore``, ``restart``, ``crash``, ``step_down``, ``grant``
    action: str = "send"
    #: sent together, without waiting for answers
    messages: tuple[Message, ...] = ()
    argument: Any = None
    until: Until | None = None
    account: str = "A"
    #: the place in the history as it was generated
    number: int = 0

    def __str__(self) -> str:
        words = [] if self.account == "A" else [f"as {self.account}:"]
        if self.action != "send":
            words += [self.action, "" if self.argument is None else json.dumps(self.argument)]
        words.append("\n     + ".join(map(str, self.messages)))
        if self.until:
            words.append(f"(until {'.'.join(self.until.path)} is {self.until.value})")
        return " ".join(filter(None, words))


def request(subject: str, body: Any = None, *headers: str) -> Message:
    """A request to the API: the subject after ``$JS.API.``, and an object or a text."""
    text = body if isinstance(body, str) else "" if body is None else json.dumps(body)
    return Message(API + subject, text, headers)


def send(*messages: Message, until: Until | None = None) -> Step:
    """A step that sends these messages."""
    return Step("send", messages, until=until)


def api(subject: str, body: Any = None, *headers: str, until: Until | None = None) -> Step:
    """A step with one request to the API."""
    return send(request(subject, body, *headers), until=until)
