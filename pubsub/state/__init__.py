"""A server as signals, monitoring and the system account see it."""
