"""The subscriptions of one MQTT client, for both routers.

A subscription has its options in its sid, where a delivery reads them without a look-up: a digit
for the QoS, a digit for the flags below, the Subscription Identifier, a colon, and the subject.
The second subscription of ``a/#``, on ``a``, has the same sid with `` fwc``, as in nats-server.

The router delivers a message to each subscription that matches. If filters overlap, only the first
of :meth:`MqttFilters.matching` writes a PUBLISH, with the options of all. To find them, the subject
is put into each *shape* that the client's filters have: ``a/+/b/#`` has the shape ``=*=>``.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from functools import lru_cache
from typing import TYPE_CHECKING

from pubsub.router.mqtt_interfaces import Grant
from pubsub.router.subjects import overlaps, token_count
from pubsub.wire.mqtt.reasons import Reason
from pubsub.wire.mqtt.topics import MAX_LEVELS, RESERVED, Filter

if TYPE_CHECKING:
    from pubsub.interfaces import ILink, RouterSettings

__all__ = ["MAX_DEEP_LEVELS", "MAX_SHAPES", "NOT_OWN", "PARENT", "MqttFilters", "grant_of"]

#: The flags in the second digit of a sid.
NOT_OWN, _AS_PUBLISHED, _STORED = 1, 2, 4
PARENT = b" fwc"

#: Each costs a look-up for each message. All filters of up to six levels have 189 shapes.
MAX_SHAPES = 256
#: A level takes one byte in a filter, and 200 in the router's tree. So those of each filter beyond
#: the usual ones have a limit for the client.
_USUAL_LEVELS, MAX_DEEP_LEVELS = 16, 32_768
#: A new filter is compared with up to so many others. More of them are taken to overlap.
_COMPARED = 16
_GRANTED = (Reason.SUCCESS, Reason.GRANTED_QOS_1, Reason.GRANTED_QOS_2)


def grant_of(sids: Sequence[bytes]) -> Grant:
    """The sum of the options in these sids."""
    qos = flags = 0
    identifiers = []
    for sid in sids:
        qos = max(qos, sid[0] & 3)
        flags |= sid[1]
        if identifier := int(sid[2 : sid.index(b":")]):
            identifiers.append(identifier)
    return Grant(qos, bool(flags & _AS_PUBLISHED), bool(flags & _STORED), tuple(identifiers))


def _shape_of(subject: bytes) -> bytes:
    if b"*" not in subject and b">" not in subject:
        return b"=" * (subject.count(b".") + 1)
    return b"".join([token if token in (b"*", b">") else b"=" for token in subject.split(b".")])


def _deep_levels(wanted: Filter) -> int:
    return max(wanted.subject.count(b".") + 1 - _USUAL_LEVELS, 0)


@lru_cache(maxsize=MAX_SHAPES)
def _only(shape: bytes) -> dict[bytes, int]:
    return {shape: 1}


def _key_of(wanted: Filter) -> bytes:
    return b"%b %b" % wanted if wanted.queue else wanted.subject


class MqttFilters:
    """Turns the filters of a client into subscriptions of its link.

    :ivar sids: by subject; those of shared subscriptions by subject and queue group.
    :ivar shapes: the number of filters with each shape, without the shared ones. It is replaced at
        each change, since clients with one filter share it.
    :ivar may_overlap: False if no message matches two of these.
    """

    __slots__ = ("_deep_levels", "_link", "may_overlap", "shapes", "sids")

    def __init__(self, link: ILink) -> None:
        self._link = link
        self._deep_levels = 0
        self.sids: dict[bytes, bytes] = {}
        self.shapes: dict[bytes, int] = {}
        self.may_overlap = False

    def refusal(
        self,
        wanted: Filter,
        settings: RouterSettings,
        allows: Callable[[bytes, bytes], bool] | None,
    ) -> Reason | None:
        """Why the client cannot have this subscription."""
        link, key, subjects = self._link, _key_of(wanted), wanted.subjects
        if token_count(wanted.subject) > (max(settings.max_sub_tokens, 0) or MAX_LEVELS):
            return Reason.TOPIC_FILTER_INVALID
        if key.startswith(RESERVED) or (
            allows is not None and not all(allows(each, wanted.queue) for each in subjects)
        ):
            return Reason.NOT_AUTHORIZED
        if key in self.sids:
            return None
        if self._deep_levels + _deep_levels(wanted) > MAX_DEEP_LEVELS:
            return Reason.QUOTA_EXCEEDED
        if 0 < link.options.max_subscriptions < link.counters().subscriptions + len(subjects) or (
            len(self.shapes) >= MAX_SHAPES and _shape_of(wanted.subject) not in self.shapes
        ):
            return Reason.QUOTA_EXCEEDED
        return None

    def add(self, wanted: Filter, options: int, identifier: int, stored: bool) -> Reason:
        """Add or replace a subscription; return the granted QoS."""
        key = _key_of(wanted)
        flags = options >> 2 & 3 | (_STORED if stored else 0)
        sid = b"%d%d%d:%b" % (options & 3, flags, identifier, key)
        old = self.sids.get(key)
        if old is None:
            self._deep_levels += _deep_levels(wanted)
        if old is None and not wanted.queue:
            shape = _shape_of(key)
            shapes = self.shapes
            self.shapes = {**shapes, shape: shapes.get(shape, 0) + 1} if shapes else _only(shape)
            if len(self.shapes) > 1 and not self.may_overlap:
                self.may_overlap = len(self.sids) > _COMPARED or self._overlaps(wanted)
        self.sids[key] = sid
        # The new one first, so that other servers see no gap in the interest.
        self._link.subscribe(wanted.subject, wanted.queue, sid)
        if wanted.subject.endswith(b".>"):
            self._link.subscribe(wanted.subject[:-2], wanted.queue, sid + PARENT)
        if old is not None and old != sid:
            self._end(old)
        return _GRANTED[options & 3]

    def _overlaps(self, wanted: Filter) -> bool:
        others = [each for key in self.sids if b" " not in key for each in Filter(key).subjects]
        return any(overlaps(one, other) for one in wanted.subjects for other in others)

    def remove(self, wanted: Filter) -> bool:
        """Remove a subscription; return whether it existed."""
        sid = self.sids.pop(_key_of(wanted), None)
        if sid is None:
            return False
        self._deep_levels -= _deep_levels(wanted)
        if not wanted.queue:
            shape = _shape_of(wanted.subject)
            self.shapes = {**self.shapes, shape: self.shapes[shape] - 1}
            if not self.shapes[shape]:
                del self.shapes[shape]
                self.may_overlap &= len(self.shapes) > 1
        self._end(sid)
        return True

    def _end(self, sid: bytes) -> None:
        self._link.unsubscribe(sid)
        self._link.unsubscribe(sid + PARENT)

    def matching(self, subject: bytes, is_own: bool) -> list[bytes]:
        """The sids of the filters that match; ``is_own`` if the client has published there."""
        tokens = subject.split(b".")
        found = []
        for shape in self.shapes:
            fits = len(shape) <= len(tokens) + 1 if b">" in shape else len(shape) == len(tokens)
            if fits and (shape.startswith(b"=") or not subject.startswith(b"$")):
                key = [tokens[n] if kind in b"=" else b"%c" % kind for n, kind in enumerate(shape)]
                sid = self.sids.get(b".".join(key))
                if sid is not None and not (is_own and sid[1] & NOT_OWN):
                    found.append(sid)
        return found

    def granted(self, subject: bytes) -> Grant | None:
        """See ``IMqttLink.granted``."""
        sids = self.matching(subject, False)
        return grant_of(sids) if sids else None
