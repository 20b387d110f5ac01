"""Ways to make a step simpler, for shrinking."""

from __future__ import annotations

import json
from collections.abc import Callable, Iterator
from dataclasses import replace
from functools import partial

from tests.oracle.steps import Message, Step

#: Fields that stay: without them a request is refused, or a consumer gets a short timer.
_NEEDED = frozenset(
    {"name", "durable_name", "stream_name", "config", "subjects", "ack_wait", "inactive_threshold",
     "priority_timeout", "deliver_subject"}
)  # fmt: skip


def simpler_steps(step: Step | None) -> Iterator[Callable[[Step], Step]]:
    """Return functions that each leave one message, field or header out of the step."""
    if step is None or step.until:
        return
    if len(step.messages) > 1:
        yield from (partial(_without_message, message) for message in step.messages[:8])
    elif step.messages:
        (message,) = step.messages
        fields = message.fields
        names = [*fields, *fields.get("config", ())]
        yield from (partial(_without_field, name) for name in names if name not in _NEEDED)
        yield from (partial(_without_header, header) for header in message.headers)


def _without_message(message: Message, step: Step) -> Step:
    return replace(step, messages=tuple(m for m in step.messages if m is not message) or (message,))


def _without_field(name: str, step: Step) -> Step:
    fields = step.messages[0].fields
    fields.pop(name, None)
    fields.get("config", {}).pop(name, None)
    return replace(step, messages=(step.messages[0]._replace(body=json.dumps(fields)),))


def _without_header(header: str, step: Step) -> Step:
    headers = tuple(each for each in step.messages[0].headers if each != header)
    return replace(step, messages=(step.messages[0]._replace(headers=headers),))
