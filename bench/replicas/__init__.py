"""Streams with three replicas: ``python -m bench.replicas``."""
