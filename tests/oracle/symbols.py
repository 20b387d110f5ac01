"""Translates between the values of one server and the placeholders of :mod:`tests.oracle.steps`.

A time becomes the number of the step during which it was taken. So the comparison notices a message
that gets a new time in a mirror, or a stream that gets a new one at a restart.
"""

from __future__ import annotations

import base64
import json
import re
import time
from bisect import bisect_right
from functools import lru_cache
from typing import Any

from pubsub.jetstream.fields import parse_moment, render_moment
from tests.oracle.setups import Site
from tests.oracle.steps import HOUR
from tests.support.client import Message

_TIME = re.compile(r"\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d(?:\.\d{1,9})?Z")
_PLACEHOLDER = re.compile(r"<(time|ack|name|pin|identity|account)(?: ([^<>]*))?>")
#: members whose value depends on the moment of the request or on chance; only their presence counts
_VOLATILE = re.compile(
    r'"(ts|timestamp|start|end|last_active|pinned_ts|pause_remaining|ack_time|id|rtt|active)"'
    r':("[^"]*"|\d+)'
)
_ACK = re.compile(r"\$JS\.ACK\.(?:[^.]+\.[^.]+\.)?([^.]+\.[^.]+)\.\d+\.(\d+)\.\d+\.(\d+)\.\d+")
_ACK_TIME = re.compile(r"(?<=\.)\d{19}(?=\.\d)")
#: the consumer of a mirror or source, which may have a generated suffix
_COPYING = re.compile(r"(JS_(?:MIRROR|SRC)_\w{8})-\w{8}")
#: the generated ends of subjects
_RANDOM_END = re.compile(
    r"(\$JS\.(?:(?:FC|SNAPSHOT\.RESTORE)\.[\w.<> -]*|[SM])\.|to\.B\.[SM]\.)\w+"
)
_PIN = re.compile(r'(?:Nats-Pin-Id: |"pinned_(?:client_)?id":")(\w{16,})')
#: ``Nats-Stream-Source`` ends with the identity of the origin
_IDENTITY = re.compile(
    r"(Nats-Stream-Identity: |Nats-Stream-Source: .* |identity mismatch: )(\w{8})\b"
)
_SOURCE_KEY = ("name", "external", "filter_subject", "subject_transforms")


def _forget_places(members: dict[str, Any]) -> None:
    """Leave out which server has which role."""
    if isinstance(cluster := members.get("cluster"), dict):
        others = cluster.get("replicas", ())
        members["cluster"] = {"name": cluster.get("name"), "has_leader": "leader" in cluster}
        # a consumer has the replicas of its stream, see differences.rst
        if "stream_name" not in members:
            members["cluster"]["replicas"] = len(others)
    if members.get("type", "").endswith("_leader_elected"):
        members |= {"leader": "<any>", "replicas": len(members["replicas"])}
    members.get("alternates", []).sort(key=lambda each: each["name"])
    if "server" in members:
        members["server"] = "<any>"


class Unresolved(Exception):
    """A placeholder has no value, since the step that gave it one is not in the history."""


class Timeline:
    """When the steps of a run began. Both servers use this machine's clock."""

    def __init__(self) -> None:
        self._numbers: list[int] = []
        self._times: list[int] = []

    def begin(self, number: int) -> None:
        self._numbers.append(number)
        self._times.append(time.time_ns())

    def start_of(self, number: int) -> int:
        place = min(bisect_right(self._numbers, number - 1), len(self._times) - 1)
        return self._times[place]

    def name(self, nanos: int) -> str | None:
        """The placeholder of a time; ``None`` if it is not near this run."""
        if not self._times or abs(nanos - self._times[0]) > HOUR // 2:
            return None
        return f"<time {self._numbers[max(bisect_right(self._times, nanos) - 1, 0)]}>"


class Symbols:
    """The values of the placeholders for one server."""

    def __init__(self, site: Site, timeline: Timeline) -> None:
        self._site = site
        self._timeline = timeline
        #: by account and placeholder
        self._values: dict[tuple[str, str], str] = {}
        #: placeholders by generated name
        self._names: dict[str, str] = {}
        self._times: dict[str, str] = {}
        #: most observations repeat an earlier one
        self._parse = lru_cache(maxsize=64)(self._parse_text)

    def fill(self, account: str, text: str) -> str:
        """Replace the placeholders in a text for the server.

        :raises Unresolved: one has no value.
        """

        def value(found: re.Match[str]) -> str:
            if found[1] == "time":
                return render_moment(self._timeline.start_of(int(found[2])))
            if found[1] == "account":
                return self._site.name_of(found[2])
            if (account, found[0]) not in self._values:
                raise Unresolved(found[0])
            return self._values[account, found[0]]

        # the placeholder of an acknowledgement may contain that of a name
        return _PLACEHOLDER.sub(value, _PLACEHOLDER.sub(value, text))

    def learn(self, account: str, message: Message) -> str | None:
        """Note the values in a message; return the placeholder for its acknowledgement, if any."""
        headers = message.headers.decode(errors="replace")
        if found := _PIN.search(headers):
            self._values[account, "<pin>"] = found[1]
        if found := re.search(r"Nats-Stream-Identity: (\w+)", headers):
            self._values[account, "<identity>"] = found[1]
        if found := _ACK.fullmatch(message.reply):
            placeholder = f"<ack {found[1]}.{found[2]}>"
            self._values[account, placeholder] = message.reply
            return self._text(placeholder)
        return None

    def learn_name(self, account: str, number: int, name: str) -> None:
        self._values[account, f"<name {number}>"] = name
        self._names[name] = f"<name {number}>"

    def describe(self, message: Message) -> dict[str, Any]:
        """A message in the form in which it is compared."""
        described = {"subject": self._text(message.subject), "body": self.read(message.payload)}
        if message.reply:
            described["reply"] = self._text(message.reply)
        if message.headers:
            described["headers"] = self._headers(message.headers)
        return described

    def read(self, payload: bytes) -> Any:
        """A payload as a JSON value, or else as text. Equal payloads may share the value."""
        return self._parse(self._text(payload.decode(errors="replace")))

    def _parse_text(self, text: str) -> Any:
        try:
            return json.loads(text, object_hook=self._object) if text[:1] == "{" else text
        except ValueError:
            return text

    def _object(self, members: dict[str, Any]) -> dict[str, Any]:
        if "hdrs" in members:
            members["hdrs"] = self._headers(base64.b64decode(members["hdrs"]))
        if self._site.setup.servers > 1:
            _forget_places(members)
        if "response" in members:
            # an audit advisory; the answer itself is compared where the client receives it
            members["response"] = json.loads(members["response"]).get("type")
            members["request"] = self.read(members.get("request", "").encode())
        if len(members.get("sources") or ()) > 1 and "config" in members:
            # nats-server lists them in random order
            members["sources"].sort(key=lambda source: [str(source.get(k)) for k in _SOURCE_KEY])
        if self._names and isinstance(members.get("consumers"), list):
            # the order of generated names is random
            members["consumers"].sort(key=lambda c: c["name"] if isinstance(c, dict) else c)
        return members

    def _headers(self, block: bytes) -> str:
        return self._text(block.decode(errors="replace")).strip().replace("\r\n", " | ")

    def _text(self, text: str) -> str:
        if '"' in text:
            text = _TIME.sub(self._time, _VOLATILE.sub(r'"\1":"<any>"', text))
        elif "Z" in text:
            text = _TIME.sub(self._time, text)
        for pin in _PIN.findall(text):
            self._names.setdefault(pin, f"<pin {sum('<pin' in n for n in self._names.values())}>")
        for name, placeholder in self._names.items():
            text = text.replace(name, placeholder)
        if "$JS." in text or "to.B." in text:
            text = _ACK_TIME.sub(self._ack_time, _RANDOM_END.sub(r"\1<any>", text))
        if "JS_" in text:
            text = _COPYING.sub(r"\1", text)
        if "Nats-Stream-" in text or "identity" in text:
            text = _IDENTITY.sub(r"\1<identity>", text)
        return text

    def _ack_time(self, found: re.Match[str]) -> str:
        return self._timeline.name(int(found[0])) or found[0]

    def _time(self, found: re.Match[str]) -> str:
        text = found[0]
        if text not in self._times:
            self._times[text] = self._timeline.name(parse_moment(text)) or text
        return self._times[text]
