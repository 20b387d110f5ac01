"""Checks the ``mqtt`` block against the other options (nats-server: validateMQTTOptions)."""

from __future__ import annotations

from pubsub.config.blocks.listener_rules import validate_credentials
from pubsub.config.options import Options
from pubsub.config.places import Places

__all__ = ["validate_mqtt"]

_NOT_NEGATIVE = (
    "ack_wait",
    "js_api_timeout",
    "consumer_inactive_threshold",
    "session_expiry",
    "max_queued",
    "max_sessions",
    "max_sessions_per_user",
)


def validate_mqtt(options: Options, places: Places) -> None:
    """Check the options of MQTT clients; without a port, they have no effect.

    :raises InvalidOption: at the first error.
    """
    mqtt = options.mqtt
    if not mqtt.port:
        return
    validate_credentials("mqtt", mqtt, options, places)
    if options.proxy_protocol and mqtt.proxy_protocol is None:
        raise places.error(
            "mqtt: set proxy_protocol in this block, too: true if all devices come through the"
            " proxy, or false if they connect directly and must not claim an address",
            "mqtt",
        )
    for name in _NOT_NEGATIVE:
        if getattr(mqtt, name) < 0:
            raise places.error(f"mqtt: {name} must not be negative", f"mqtt.{name}", "mqtt")
    if any(each.isspace() or each in ".*>" for each in mqtt.js_domain):
        raise places.error("mqtt: js_domain must be one token", "mqtt.js_domain", "mqtt")
    if not options.jetstream.enabled and not options.has_links:
        text = "mqtt requires JetStream to be enabled if running in standalone mode"
        raise places.error(text, "mqtt")
