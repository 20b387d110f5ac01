"""Measures MQTT beside nats-server and mosquitto."""
