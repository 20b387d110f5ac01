"""The conditions that ``/healthz`` reports, and the queues and events that raise them."""
