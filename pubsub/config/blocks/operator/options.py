"""The options of the account resolver."""

from __future__ import annotations

from dataclasses import dataclass

from pubsub.config.blocks.tls.options import TlsOptions

__all__ = ["ResolverOptions"]


@dataclass(frozen=True)
class ResolverOptions:
    """The ``resolver`` block, which provides account JWTs."""

    #: ``"memory"``, ``"url"``, ``"full"`` or ``"cache"``
    type: str
    #: ``http(s)://…/accounts/``
    url: str = ""
    dir: str = ""
    allow_delete: bool = False
    #: delete the files of deleted JWTs; by default they are renamed
    hard_delete: bool = False
    #: maximum number of stored JWTs, 0 for any number
    limit: int = 0
    #: seconds until a stored JWT expires (cache); 0 for never
    ttl: float = 0.0
    #: seconds between two exchanges with other servers (full)
    interval: float = 60.0
    #: seconds that a look-up may take
    timeout: float = 1.9
    #: for fetching by https
    tls: TlsOptions | None = None
