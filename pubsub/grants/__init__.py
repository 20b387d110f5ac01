"""The policy for restricted users: those with grants for streams, buckets and consumers.

Theory of operation. The client's server knows the user, but only the stream's server knows the
owner of a consumer, or the subject of a stored message. So the first decides what a subject and
headers can decide (``publishing``), and attaches the user's grants to all other requests
(``labels``). The second checks the decoded request (``requests``, ``consumers``).

Whatever has no row in a table is denied. Nothing here does I/O. Begin reading at ``rights``.

``guarded`` has the few rules for users with subject permissions, but no grants.
"""
