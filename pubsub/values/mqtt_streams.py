"""The names of MQTT that a server needs before it has a client or a stream of MQTT."""

from __future__ import annotations

__all__ = ["CHANGED_STREAMS", "RETAINED_STREAM", "STATE_STREAM"]

#: The stream with the sessions of an account. Only its service adds and removes messages.
STATE_STREAM = "$MQTT_state"
RETAINED_STREAM = "$MQTT_rmsgs"
#: With the scope of an account: requests to its session store, with the name of a stream.
CHANGED_STREAMS = b"$MQTT.store.streams."
