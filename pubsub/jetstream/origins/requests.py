"""The requests to an origin: for a new consumer, or to reset an existing one.

An origin may be on an older server, which does not know all fields of a request. So there are
three forms, from the newest to the oldest. Level 5 includes the identity of the origin, so that a
stream which was deleted and created again is noticed. The oldest form has no header for the level,
and the consumer is an ordinary ephemeral one.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import TYPE_CHECKING, Any, NamedTuple

from pubsub.jetstream import errors
from pubsub.jetstream.consumers.config import (
    ACK_NONE,
    BY_START_SEQUENCE,
    BY_START_TIME,
    ConsumerConfig,
)
from pubsub.jetstream.errors import ApiError
from pubsub.jetstream.names import random_name
from pubsub.jetstream.origins.heartbeats import PASSED_HEARTBEAT
from pubsub.jetstream.origins.identity import IDENTITY
from pubsub.jetstream.origins.rollback import AGREED, POSITION
from pubsub.jetstream.streams.epochs import EPOCHS, Epochs, read_epochs, write_epochs
from pubsub.jetstream.streams.headers import add_headers, read_number
from pubsub.wire.gojson import InvalidJson, decode_plain, go_json
from pubsub.wire.headers import get_header

if TYPE_CHECKING:
    from pubsub.interfaces import InternalMessage
    from pubsub.jetstream.interfaces import IStreamAccount
    from pubsub.jetstream.streams.config import StreamSource

__all__ = [
    "IDENTITY",
    "LEVELS",
    "ConsumerAnswer",
    "OriginRequest",
    "OriginRequests",
    "OriginStart",
    "api_subject",
]

_SECOND = 1_000_000_000
_REQUIRED_LEVEL = b"Nats-Required-Api-Level"
#: the API levels to try, from the newest; 0 is the form for servers without levels
LEVELS = (5, 4, 0)
#: a consumer without acknowledgements must not deliver again
_ACK_WAIT = 22 * 3600 * _SECOND
#: The origin deletes the consumer when it was unused for this time: nats-server's
#: sourceHealthCheckInterval.
_INACTIVE = 10 * _SECOND
#: The longest time between heartbeats that a consumer with acknowledgements can have.
_LONGEST_HEARTBEAT = 60 * _SECOND
#: Bits a second, at which a consumer sends hardly more than its first message.
_TRICKLE = 8192
_PREFIX = "$JS.API"
_DEFAULTS = ConsumerConfig()


class OriginStart(NamedTuple):
    """Where to begin in the origin: with a sequence, at a time, or with its first message."""

    seq: int = 0
    time: int = 0

    def fields(self) -> Mapping[str, Any]:
        """The fields of the consumer's configuration."""
        if self.seq:
            return {"deliver_policy": BY_START_SEQUENCE, "opt_start_seq": self.seq}
        if self.time:
            return {"deliver_policy": BY_START_TIME, "opt_start_time": self.time}
        return {}


class OriginRequest(NamedTuple):
    """A request to the API of the origin."""

    subject: bytes
    headers: bytes
    payload: bytes
    #: the name of the consumer
    consumer: str


class ConsumerAnswer(NamedTuple):
    """The consumer that the origin has created or reset."""

    consumer: bytes
    deliver_subject: str
    #: the sequence up to which it has delivered
    delivered: int
    #: whether it has delivered messages already
    is_used: bool
    #: the number of messages that it will deliver
    pending: int
    ack_policy: str
    #: seconds between heartbeats
    heartbeat: float
    #: whether the origin knows consumers for mirrors and sources
    sourcing: bool
    #: of the origin; ``""`` from an older server
    identity: str
    #: the sequence up to which the origin has what was copied; ``None`` if it does not check that
    agreed: int | None = None
    #: the latest ones of the origin, if it has any
    epochs: Epochs = ()

    @classmethod
    def read(cls, message: InternalMessage) -> ConsumerAnswer:
        """Parse an answer.

        :raises ApiError: the request was refused, or the answer is not valid.
        """
        try:
            answer = decode_plain(message.payload)
        except InvalidJson:
            answer = None
        if not isinstance(answer, Mapping):
            raise ApiError(errors.INVALID_JSON, "invalid answer of the origin")
        error = answer.get("error")
        if isinstance(error, Mapping):
            raise ApiError(
                errors.Problem(_number(error, "err_code"), _number(error, "code"), "{}"),
                error.get("description", ""),
            )
        config, delivered = answer.get("config"), answer.get("delivered")
        if not isinstance(config, Mapping) or not isinstance(delivered, Mapping):
            raise ApiError(errors.INVALID_JSON, "invalid consumer create response")
        agreed = get_header(message.headers, AGREED)
        return cls(
            str(answer.get("name", "")).encode(),
            str(config.get("deliver_subject", "")),
            _number(delivered, "stream_seq"),
            _number(delivered, "consumer_seq") > 0,
            _number(answer, "num_pending"),
            str(config.get("ack_policy", "")),
            min(_number(config, "idle_heartbeat"), _LONGEST_HEARTBEAT) / _SECOND,
            config.get("sourcing") is True,
            (get_header(message.headers, IDENTITY) or b"").decode(errors="replace"),
            None if agreed is None else max(read_number(agreed), 0),
            read_epochs(get_header(message.headers, EPOCHS)),
        )


def _number(fields: Mapping[str, Any], name: str) -> int:
    value = fields.get(name, 0)
    return value if type(value) is int and value >= 0 else 0


def api_subject(source: StreamSource, subject: str) -> bytes:
    """The subject of a request to the server of the origin.

    :param subject: the part after ``$JS.API.``.
    """
    prefix = source.external.api if source.external is not None else _PREFIX
    return f"{prefix}.{subject}".replace("..", ".").encode()


class OriginRequests:
    """Writes the requests of one mirror or source.

    :param kind: ``"MIRROR"`` or ``"SRC"``.
    :param requester: identifies the stream that copies, see
        :func:`~pubsub.jetstream.origins.names.consumer_id`.
    :param metadata: describes that stream.
    :ivar heartbeat: see :mod:`~pubsub.jetstream.origins.heartbeats`; 0.0 for the usual ones.
    :ivar latency: seconds that the last answer has taken. A consumer has to outlast them.
    :ivar trickles: whether the consumer only has to show if its first message arrives.
    """

    def __init__(
        self, kind: str, source: StreamSource, requester: str, metadata: Mapping[str, str]
    ) -> None:
        self._kind = kind
        self._source = source
        self._metadata = metadata
        self.consumer = f"JS_{kind}_{requester}"
        self.heartbeat = self.latency = 0.0
        self.trickles = False

    @property
    def subject(self) -> str:
        """The subject of the requests; those for older servers contain another name."""
        return self._subject(self.consumer).decode()

    def _subject(self, consumer: str) -> bytes:
        source = self._source
        if source.consumer is not None:
            return api_subject(source, f"CONSUMER.RESET.{source.name}.{source.consumer.name}")
        subject, (selected, _) = f"CONSUMER.CREATE.{source.name}", self._filters()
        return api_subject(source, f"{subject}.{consumer}.{selected}" if selected else subject)

    def _filters(self) -> tuple[str, tuple[str, ...]]:
        """The fields ``filter_subject`` and ``filter_subjects`` of the consumer."""
        transforms = self._source.subject_transforms
        if len(transforms) > 1:
            return "", tuple(each.src or ">" for each in transforms)
        return transforms[0].src if transforms else self._source.filter_subject, ()

    @property
    def origin(self) -> str:
        """The name of the origin, with its domain: the sites of a fleet have the same names."""
        name, external = self._source.name, self._source.external
        has_domain = external is not None and external.api.startswith("$JS.")
        return f"{name} at {external.api}" if external and has_domain else name

    def error(self, text: str) -> ApiError:
        """An error for the stream's info."""
        is_source = self._kind == "SRC"
        problem = (
            errors.SOURCE_CONSUMER_SETUP_FAILED
            if is_source
            else errors.MIRROR_CONSUMER_SETUP_FAILED
        )
        return ApiError(problem, text)

    def names_domain(self, domain: str) -> bool:
        """Whether the requests go to this JetStream domain."""
        return bool(domain) and self.subject.startswith(f"$JS.{domain}.API.")

    @property
    def is_given(self) -> bool:
        """Whether the origin has a consumer for this source already."""
        return self._source.consumer is not None

    @property
    def deliver_subject(self) -> str:
        """The subject of the given consumer; ``""`` without one."""
        return self._source.consumer.deliver_subject if self._source.consumer is not None else ""

    def reply_subject(self, account: IStreamAccount, consumer: str) -> bytes:
        """A new subject for the answer to a request.

        The feature flag ``js_api_reply_v2`` adds the account that requests, and the consumer, so
        that the permissions of a leaf node can select the answers.
        """
        scope = f"{account.scope}.{self._source.name}.{consumer}."
        long = scope if account.server_limits.js_api_reply_v2 else ""
        return f"$JSC.R.{long}{self._last_token()}".encode()

    def _last_token(self) -> str:
        """A random one. It names the origin's domain, so that a hub announces the subject only
        there (:mod:`pubsub.cluster.leafnodes.propagation`)."""
        external = self._source.external
        tokens = external.api.rstrip(".").split(".") if external is not None else []
        is_domain = len(tokens) == 3 and tokens[::2] == ["$JS", "API"]
        return f"{random_name()}@{tokens[1]}" if is_domain else random_name()

    def next(
        self,
        level: int,
        start: OriginStart,
        identity: str,
        position: bytes = b"",
        epochs: Epochs = (),
    ) -> OriginRequest:
        """The request for a new consumer, or to reset the existing one.

        :param level: one of :data:`LEVELS`.
        :param identity: the last known identity of the origin.
        :param position: see :mod:`~pubsub.jetstream.origins.rollback`; likewise ``epochs``.
        """
        fields = [(_REQUIRED_LEVEL, b"%d" % level)] if level else []
        if level >= LEVELS[0]:
            fields.append((IDENTITY, identity.encode()))
            fields += [(POSITION, position)] if position else ()
            fields += [(EPOCHS, write_epochs(epochs).encode())] if epochs else ()
        headers = add_headers(b"", fields) if fields else b""
        if self._source.consumer is not None:
            return OriginRequest(self._subject(""), headers, b"", self._source.consumer.name)
        config = self._config(level, start)
        payload = go_json({"stream_name": self._source.name, "config": config.to_json()})
        return OriginRequest(self._subject(config.name), headers, payload, config.name)

    def _config(self, level: int, start: OriginStart) -> ConsumerConfig:
        # an older server does not make the name unique
        name = self.consumer if level else f"{self.consumer}_{random_name()}"
        single, several = self._filters()
        rare = {PASSED_HEARTBEAT: f"{self.heartbeat:g}s"} if self.heartbeat else {}
        return _DEFAULTS.changed(
            name=name,
            deliver_subject=self._deliver_subject(),
            ack_policy=ACK_NONE,
            ack_wait=_ACK_WAIT,
            max_deliver=1,
            filter_subject=single,
            filter_subjects=several,
            flow_control=True,
            idle_heartbeat=_SECOND,
            inactive_threshold=max(_INACTIVE, int(3 * self.latency) * _SECOND),
            rate_limit_bps=_TRICKLE if self.trickles else 0,
            direct=True,
            sourcing=level > 0,
            metadata={**self._metadata, **rare},
            **start.fields(),
        )

    def _deliver_subject(self) -> str:
        external = self._source.external
        prefix = external.deliver if external is not None and external.deliver else "$JS"
        return f"{prefix}.{self._kind[0]}.{self._last_token()}".replace("..", ".")

    def deletion(self) -> OriginRequest | None:
        """The request to delete the consumer, ``None`` if it belongs to the user."""
        if self.is_given:
            return None
        subject = f"CONSUMER.DELETE.{self._source.name}.{self.consumer}"
        return OriginRequest(api_subject(self._source, subject), b"", b"", self.consumer)
