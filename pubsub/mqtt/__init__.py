"""MQTT clients, their sessions and retained messages."""
