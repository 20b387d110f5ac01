"""Streams with several replicas: each is a consensus group, whose leader runs the stream."""
