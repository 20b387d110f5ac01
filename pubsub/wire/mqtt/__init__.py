"""MQTT 3.1, 3.1.1 and 5 as bytes, and their mapping to subjects and headers."""
