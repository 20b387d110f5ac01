"""A session on ``/mqttz``."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from pubsub.mqtt.channel import FOREVER
from pubsub.wire.gojson import omit_empty
from pubsub.wire.gotime import rfc3339

if TYPE_CHECKING:
    from pubsub.mqtt.store.state import StoredSession

__all__ = ["describe_session"]


def describe_session(session: StoredSession) -> dict[str, Any]:
    """Describe a session. Its filters are an iterator, since there may be thousands."""
    filters = (
        {
            "subject": subject.decode(errors="replace"),
            **omit_empty(queue=queue.decode(errors="replace")),
            "qos": options & 3,
        }
        for (subject, queue), (options, _, _) in [*session.read_filters().items()]
    )
    since = session.offline_since / 1000
    return {
        "client_id": session.client_id.decode(errors="replace"),
        "connected": session.attachment is not None,
        "persistent": session.is_persistent,
        **omit_empty(
            user=session.user,
            offline_since=since and rfc3339(since),
            expires=since and session.expiry < FOREVER and rfc3339(since + session.expiry),
        ),
        "queued": len(session.waiting or ()),
        "in_flight": len(session.flights),
        "dropped": session.dropped,
        "filters": filters,
    }
