"""Ordinary but demanding work, on this server and on nats-server: ``python -m tests.ordinary``."""
