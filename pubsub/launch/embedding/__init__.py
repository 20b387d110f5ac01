"""The parts of :mod:`pubsub.embed`: a server in a thread of an application."""
