"""Latency of services whose responder is connected to another server.

The requester's server measures the time until the answer. Only the responder's server knows the
responder, and the time that it took. The reply subject of a measured request ends with
``.<server>.T``, and the responder's server sends its report to that server on
``$SYS.LATENCY.M2.<server>`` in the system account. (nats-server: ``trackRemoteReply``,
``remoteLatencyUpdate``.)
"""

from __future__ import annotations

import json
import time
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any

from zope.interface import implementer

from pubsub.accounts.exports import find_export
from pubsub.interfaces import IClient, ILink, IServiceTracker
from pubsub.values.accounts import AccountOptions, ServiceExport
from pubsub.values.digests import short_hash
from pubsub.wire.gojson import decode_object, go_json
from pubsub.wire.gotime import nanoseconds, rfc3339

if TYPE_CHECKING:
    from twisted.internet.interfaces import IDelayedCall, IReactorTime

__all__ = ["WAIT", "Half", "RemoteLatency", "client_info", "round_trip"]

#: Seconds to wait for the other half of a measurement, which arrives at about the same time on
#: another path.
WAIT = 2.0

_SECOND = 1e9
_SUBJECT = "$SYS.LATENCY.M2."
#: length of the hash of a server's name, as in nats-server's ``getHash``
_HASH_LENGTH = 8
_REPLY = "_R_."
#: Go's zero time
_NO_TIME = "0001-01-01T00:00:00Z"


def client_info(client: IClient, detailed: bool) -> Mapping[str, Any]:
    """Return nats-server's ``ClientInfo`` for the client."""
    read: Mapping[str, Any] = json.loads(client.request_info(detailed) or b"{}")
    return read


def round_trip(info: Mapping[str, Any] | None) -> float:
    """Return the round-trip time in a ``ClientInfo``, in seconds."""
    return float(info.get("rtt", 0)) / _SECOND if info is not None else 0.0


@dataclass(frozen=True)
class Half:
    """The measurement of the responder's server."""

    responder: Mapping[str, Any] | None
    #: response time in seconds, without the round trip
    service: float


@dataclass(frozen=True)
class _Served:
    """A request that a client of this server received and has to answer."""

    account: str
    #: the start in epoch seconds, and on the monotonic clock
    at: float
    began: float
    #: the timer that drops the request
    end: IDelayedCall


@implementer(IServiceTracker)
class RemoteLatency:
    """Exchanges measurements with other servers, as requester and as responder.

    :param clock: for timeouts.
    :param find: returns an account by its name, ``None`` if it is unknown.
    :param client_of: returns the client of a link, ``None`` if there is none.
    :param wall: returns epoch seconds.
    :param monotonic: returns seconds for measuring durations.
    :ivar mark: the suffix of reply subjects for requests that this server measures; empty before
        :meth:`start`.
    """

    def __init__(
        self,
        clock: IReactorTime,
        find: Callable[[str], AccountOptions | None],
        client_of: Callable[[ILink], IClient | None],
        wall: Callable[[], float] = time.time,
        monotonic: Callable[[], float] = time.monotonic,
    ) -> None:
        self.mark = b""
        self._clock = clock
        self._find = find
        self._client_of = client_of
        self._wall = wall
        self._monotonic = monotonic
        self._publish: Callable[[bytes, bytes], object] | None = None
        #: by connection id of the client and reply subject
        self._served: dict[tuple[int, bytes], _Served] = {}
        #: halves that arrived before this server's own measurement, with the timers that drop them
        self._early: dict[bytes, tuple[Half, IDelayedCall]] = {}
        self._waiting: dict[bytes, tuple[Callable[[Half | None], None], IDelayedCall]] = {}

    def start(self, name: str, publish: Callable[[bytes, bytes], object]) -> bytes:
        """Exchange halves with other servers from now on.

        :param name: the name of this server.
        :param publish: sends subject and JSON in the system account.
        :return: the subject in the system account whose messages have to be passed to
            :meth:`received`.
        """
        word = short_hash(name, _HASH_LENGTH)
        self.mark = b".%b.T" % word
        self._publish = publish
        return _SUBJECT.encode() + word

    def stop(self) -> None:
        """Stop waiting for reports when the server stops."""
        self._publish = None
        planned = [served.end for served in self._served.values()]
        planned += [end for _, end in (*self._waiting.values(), *self._early.values())]
        for call in planned:
            call.cancel()
        self._served.clear()
        self._waiting.clear()
        self._early.clear()

    # on the responder's server (IServiceTracker)

    def requested(self, link: ILink, account: str, subject: bytes, reply: bytes) -> None:
        """Start measuring a request for a client of this server, if another server measures it."""
        options = self._find(account)
        if self._publish is None or options is None:
            return
        text = subject.decode("utf-8", "surrogateescape")
        export = find_export(options.exports, text, ServiceExport)
        if not isinstance(export, ServiceExport):
            return
        key = (link.cid, reply)
        before = self._served.pop(key, None)
        if before is not None:
            before.end.cancel()
        end = self._clock.callLater(export.response_threshold, self._served.pop, key, None)
        self._served[key] = _Served(account, self._wall(), self._monotonic(), end)

    def answered(self, link: ILink, reply: bytes) -> None:
        """Send the measurement to the server that the reply subject names."""
        served = self._served.pop((link.cid, reply), None)
        if served is None:
            return
        served.end.cancel()
        client = self._client_of(link)
        if client is None or self._publish is None:
            return
        duration = self._monotonic() - served.began
        responder = client_info(client, True)
        distance = round_trip(responder)
        service = max(0.0, duration - distance)
        half = {
            "type": "",
            "id": "",
            "timestamp": _NO_TIME,
            "status": 200,
            "responder": responder,
            "start": rfc3339(served.at),
            "service": nanoseconds(service),
            "system": 0,
            "total": nanoseconds(max(distance, duration)),
        }
        body = {"account": served.account, "req_id": reply.decode("utf-8", "replace"), "m2": half}
        subject = _SUBJECT.encode() + reply.split(b".")[-2]
        # Deferred, because the router is processing a message now.
        self._clock.callLater(0, self._send, subject, go_json(body))

    def _send(self, subject: bytes, payload: bytes) -> None:
        if self._publish is not None:
            self._publish(subject, payload)

    # on the requester's server

    def wait(self, reply: bytes, then: Callable[[Half | None], None]) -> None:
        """Call ``then`` once with the other server's measurement for ``reply``.

        Pass ``None`` if it does not arrive in time.
        """
        early = self._early.pop(reply, None)
        if early is not None:
            half, forgetting = early
            forgetting.cancel()
            then(half)
            return
        self._waiting[reply] = (then, self._clock.callLater(WAIT, self._late, reply))

    def received(self, payload: bytes) -> None:
        """Process a measurement of another server; a malformed one is ignored."""
        read = _read(payload)
        if read is None:
            return
        reply, half = read
        if not reply.endswith(self.mark):
            return
        then, end = self._waiting.pop(reply, (None, None))
        if then is not None and end is not None:
            end.cancel()
            then(half)
        elif reply not in self._early:
            forgetting = self._clock.callLater(WAIT, self._early.pop, reply, None)
            self._early[reply] = (half, forgetting)

    def _late(self, reply: bytes) -> None:
        then, _ = self._waiting.pop(reply)
        then(None)


def _read(payload: bytes) -> tuple[bytes, Half] | None:
    """Return the reply subject without a gateway prefix, and the measurement."""
    try:
        read = decode_object(payload).fields
        reply, half = read["req_id"], read["m2"].fields
        responder = half.get("responder")
        if responder is not None:
            responder = responder.fields
        found = Half(responder, half.get("service", 0) / _SECOND)
        # raises an error unless the round trip is a number, which is needed later
        round_trip(responder)
        return reply[reply.index(_REPLY) :].encode("utf-8", "surrogateescape"), found
    except ValueError, LookupError, TypeError, AttributeError:
        return None
