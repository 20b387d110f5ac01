"""The version of this server, and that of the nats-server whose behaviour it follows.

This file is not ``_version.py``, which an installation of PyPubSub overwrites.
"""

__all__ = ["NATS_VERSION", "VERSION"]

VERSION = "0.7.0"

#: Sent as ``version`` in INFO. Clients enable features depending on it, so it must be the release
#: of nats-server whose behaviour this server follows, not its own version.
NATS_VERSION = "2.15.4"
