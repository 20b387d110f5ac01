"""The JetStream API: requests to ``$JS.API.…``, one module for each family of subjects.

All families share ``requests``, which has their tables' rows; ``entry``, which admits a request;
and ``dispatcher``, which calls its handler. In a cluster, :mod:`pubsub.jetstream.routing` first
takes the request to its server.
"""
