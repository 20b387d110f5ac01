"""The options and limits of users and accounts, and what a peer observes under each.

A row is written as in JWTs, which can express nearly all; ``logins.py`` translates it.
"""

from __future__ import annotations

import json
import time
from collections.abc import Callable, Mapping
from contextlib import suppress
from typing import Any, NamedTuple

from tests.auth.restrictions.ways import WAYS, Way

REFUSED = "refused"
#: around the limits of C's integers; 2**32 + 1 would become 1
HUGE = (2**31 - 1, 2**32 + 1, 2**63 - 1)
SIZES = (1, 500, 1000, 1001)


class Visit(NamedTuple):
    """The means of a probe."""

    way: Way
    #: connects the restricted user; an unrestricted client of its account; one of another account
    peer: Callable[[], Any]
    witness: Callable[[], Any]
    neighbour: Callable[[], Any]


def logs_in(visit: Visit) -> bool:
    visit.peer().received()
    return True


def connections(visit: Visit) -> int:
    """How many of three are accepted."""
    accepted = 0
    with suppress(ConnectionError):
        while accepted < 3:
            accepted += logs_in(visit)
    return accepted


def publishes(visit: Visit, reader: Any = None) -> str:
    """Which of the subjects ``t.a`` and ``t.b`` arrive."""
    peer, reader = visit.peer(), reader or visit.witness()
    reader.subscribe("t.*")
    # a hub closes a leaf node that violates its permissions
    with suppress(ConnectionError):
        peer.publish("t.a")
        peer.publish("t.b")
    return "".join(subject[2:] for subject in reader.received())


def exports(visit: Visit) -> str:
    return publishes(visit, visit.neighbour())


def _receives(visit: Visit, filters: str, writer: Any = None) -> str:
    peer, writer = visit.peer(), writer or visit.witness()
    with suppress(ConnectionError):
        for name in filters:
            peer.subscribe(f"t.{name}")
        for name in "abc":
            writer.publish(f"t.{name}")
        return "".join(subject[2:] for subject in peer.received())
    return ""


def subscribes(visit: Visit) -> str:
    """What arrives on one connection for ``t.a``, and one for ``t.b``."""
    return _receives(visit, "a") + _receives(visit, "b")


def subscribes_to_all(visit: Visit) -> str:
    return _receives(visit, "*")


def imports(visit: Visit) -> str:
    return _receives(visit, "*", visit.neighbour())


def subscriptions(visit: Visit) -> int:
    """How many of three work."""
    return len(_receives(visit, "abc"))


def payloads(visit: Visit) -> int:
    """The largest of the sizes that arrives, 0 for none."""
    peer, witness = visit.peer(), visit.witness()
    witness.subscribe("t.*")
    with suppress(ConnectionError):
        for size in SIZES:
            peer.publish(f"t.{size}", "x" * size)
    return max((int(subject[2:]) for subject in witness.received()), default=0)


def responses(visit: Visit) -> int:
    """How many of three answers to one request arrive."""
    peer, witness = visit.peer(), visit.witness()
    peer.subscribe("t.a")
    witness.subscribe("answer")
    witness.publish("t.a", reply="answer")
    assert peer.received() == ["t.a"]
    with suppress(ConnectionError):
        for _ in range(3):
            peer.publish("answer")
    return len(witness.received())


def stores(visit: Visit) -> int:
    """The first error code for three streams and two consumers, 0 for none."""
    peer, witness = visit.peer(), visit.witness()
    streams = {"M": {"storage": "memory", "max_bytes": 1000}, "F": {"max_bytes": 1000}, "U": {}}
    streams["U"]["storage"] = "memory"
    calls = {f"STREAM.CREATE.{name}": {"name": name, **more} for name, more in streams.items()}
    for name in "ab":
        config = {"name": name, "ack_policy": "explicit", "max_ack_pending": 2}
        calls[f"CONSUMER.CREATE.M.{name}"] = {"stream_name": "M", "config": config}
    answers = (peer.request(f"$JS.API.{call}", json.dumps(body)) for call, body in calls.items())
    code = next((each["error"]["err_code"] for each in answers if "error" in each), 0)
    for name in streams:
        witness.request(f"$JS.API.STREAM.DELETE.{name}")
    return code


def can_probe(probe: Callable[[Visit], Any], way: Way) -> bool:
    """HTTP has no subscriptions, and MQTT 3 no requests."""
    if way.name == "http":
        return probe not in (subscribes, subscribes_to_all, subscriptions, imports, responses)
    return not (way.block == "mqtt" and probe in (responses, stores))


class Row(NamedTuple):
    probe: Callable[[Visit], Any]
    #: or a function of the way
    expected: Any
    user: Mapping[str, Any] = {}
    account: Mapping[str, Any] = {}

    @property
    def is_extreme(self) -> bool:
        """Whether the account has a limit that only tests how numbers are read."""
        return any(isinstance(n, int) and not 0 <= n <= SIZES[-1] for n in self.account.values())

    def __str__(self) -> str:
        return f"{self.probe.__name__}: user {self.user}, account {self.account}"


def _hours(start: int, end: int) -> list[dict[str, str]]:
    first, last = (time.gmtime(time.time() + 3600 * each) for each in (start, end))
    return [{"start": time.strftime("%H:%M:%S", first), "end": time.strftime("%H:%M:%S", last)}]


def _largest(limit: int) -> Callable[[Way], int]:
    """The header that an MQTT message gets counts, too."""
    return lambda way: max(
        (size for size in SIZES if size + 25 * (way.block == "mqtt") <= limit), default=0
    )


def _of_three(limit: int) -> int:
    return 3 if limit == -1 else min(max(limit, 0), 3)


def _only(kind: str) -> Row:
    user = {"allowed_connection_types": [kind]}
    return Row(logs_in, lambda way: way.connection_type == kind or REFUSED, user)


def _connections(name: str, limit: int) -> Row:
    most = _of_three(limit)
    account = {name: limit}
    return Row(connections, lambda way: most if way.is_leaf == (name == "leaf") else 3, {}, account)


_PERMISSIONS = [
    Row(publishes, "a", {"pub": {"allow": ["t.a"]}}),
    Row(publishes, "a", {"pub": {"deny": ["t.b"]}}),
    Row(subscribes, "a", {"sub": {"allow": ["t.a"]}}),
    Row(subscribes, "a", {"sub": {"deny": ["t.b"]}}),
    Row(subscribes_to_all, "ac", {"sub": {"deny": ["t.b"]}}),
    Row(responses, 2, {"resp": {"max": 2}}),
    Row(publishes, "", {"resp": {"max": 2}}),
]
_MAXIMA = [
    *(Row(logs_in, REFUSED, {"subs": limit}) for limit in (0, -2, -(2**63))),
    *(Row(subscriptions, _of_three(limit), {"subs": limit}) for limit in (-1, 1, 2, *HUGE)),
    Row(logs_in, True, {"subs": HUGE[-1]}),
    *(Row(payloads, _largest(limit), {"payload": limit}) for limit in (0, 1, 1000, *HUGE)),
    *(Row(payloads, 0, {"payload": limit}) for limit in (-2, -(2**63))),
    Row(payloads, 1001, {"payload": -1}),
    # neither server enforces it
    Row(payloads, 1001, {"data": 1}),
]
#: the error codes if these limits are 1
STORAGE = {
    "mem_storage": 10028,
    "disk_storage": 10047,
    "streams": 10027,
    "consumer": 10026,
    "max_ack_pending": 10121,
    "mem_max_stream_bytes": 10122,
    "disk_max_stream_bytes": 10122,
}
ROWS = [
    # the controls
    Row(publishes, "ab"),
    Row(subscribes, "ab"),
    Row(subscribes_to_all, "abc"),
    Row(responses, 3),
    Row(exports, ""),
    Row(imports, ""),
    Row(stores, 0),
    *_PERMISSIONS,
    *(row._replace(user={}, account={"default_permissions": row.user}) for row in _PERMISSIONS),
    Row(publishes, "a", {"pub": {"deny": ["t.b"]}}, {"default_permissions": {"resp": {"max": 1}}}),
    *(Row(responses, 3, {"resp": {"max": limit}}) for limit in (-1, *HUGE)),
    Row(responses, 1, {"resp": {"max": 0}}),
    *(Row(responses, int(ttl != 1), {"resp": {"max": 1, "ttl": ttl}}) for ttl in (1, -1, HUGE[-1])),
    *_MAXIMA,
    *(row._replace(user={}, account=row.user) for row in _MAXIMA),
    Row(subscriptions, 1, {"subs": 2}, {"subs": 1}),
    Row(subscriptions, 1, {"subs": 1}, {"subs": 2}),
    *(_connections(name, limit) for name in ("conn", "leaf") for limit in (0, 2, -1, -2, *HUGE)),
    *map(_only, sorted({way.connection_type for way in WAYS} | {"IN_PROCESS"})),
    Row(logs_in, REFUSED, {"proxy_required": True}),
    Row(logs_in, True, {"src": ["127.0.0.0/8"]}),
    Row(logs_in, REFUSED, {"src": ["192.0.2.0/24"]}),
    Row(logs_in, True, {"times": _hours(-1, 9), "times_location": "UTC"}),
    Row(logs_in, REFUSED, {"times": _hours(9, 10), "times_location": "UTC"}),
    Row(logs_in, REFUSED, {"bearer_token": False}),
    Row(logs_in, REFUSED, {}, {"disallow_bearer": True}),
    Row(logs_in, REFUSED, {}, {"revocations": {"*": HUGE[1]}}),
    Row(logs_in, True, {}, {"revocations": {"*": 1}}),
    *(
        Row(logs_in, (name == "exp") == (when > 1) or REFUSED, **{whose: {name: when}})
        for whose in ("user", "account")
        for name in ("exp", "nbf")
        for when in (1, *HUGE[1:])
    ),
    Row(publishes, "ac", {}, {"mappings": {"t.b": [{"subject": "t.c"}]}}),
    Row(exports, "a", {}, {"exports": "t.a"}),
    Row(imports, "b", {}, {"imports": "t.b"}),
    *(Row(stores, code, {}, {name: 1}) for name, code in STORAGE.items()),
    Row(stores, 10113, {}, {"max_bytes_required": True}),
    *(Row(stores, 0, {}, dict.fromkeys(STORAGE, limit)) for limit in HUGE[1:]),
]
