"""The limits of JetStream on one server."""

from __future__ import annotations

from dataclasses import dataclass

__all__ = ["API_LEVEL", "MAX_DELIVERIES", "MAX_SEQ", "QUEUE_LIMIT", "ServerLimits"]

#: The API level of nats-server 2.15.
API_LEVEL = 5

#: The highest sequence that a client may choose (``first_seq``, a purge, an archive). The sequences
#: of the messages after it still fit into 64 bits.
MAX_SEQ = 2**62
#: The count of the deliveries of a message stops here: files and replicas have 32 bits for it.
MAX_DELIVERIES = 2**32 - 1
#: nats-server's default for ``request_queue_limit``
QUEUE_LIMIT = 10_000


@dataclass(frozen=True)
class ServerLimits:
    """The options of one server that requests depend on (``jetstream { limits { … } }``); 0 stands
    for no limit."""

    max_ack_pending: int = 0
    max_request_batch: int = 0
    #: nanoseconds
    duplicate_window: int = 0
    #: the maximum number of consumers of a stream if neither the stream nor the account limits them
    default_max_consumers: int = 1000
    #: The limits of batches; 0 stands for the default, which differs between both kinds of batches.
    max_batch_inflight_per_stream: int = 0
    max_batch_inflight_total: int = 0
    max_batch_size: int = 0
    #: nanoseconds
    max_batch_timeout: int = 0
    #: the oldest nats-server that has to restore the backups: ``2.15`` or ``2.9``
    backup_format: str = "2.15"
    #: feature flags: whether subjects have their long forms, which contain domain and account
    js_ack_fc_v2: bool = False
    js_api_reply_v2: bool = False
    #: the bytes of messages that may wait for the replicas of a stream; never 0
    max_buffered_size: int = 128 * 1024 * 1024
    #: the maximum number of own consumers of a restricted user on one stream
    max_consumers_per_user: int = 100
    #: the changes, and the reading requests, of one account that may wait for admission
    queue_limits: tuple[int, int] = (QUEUE_LIMIT, QUEUE_LIMIT)
    #: of a restricted user: the open batches of each kind, and the waiting pulls on one consumer
    max_batch_inflight_per_user: int = 0
    max_waiting_per_user: int = 0
