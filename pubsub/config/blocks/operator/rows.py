"""The rows of operator mode: accounts and users are JWTs, signed by keys that are trusted."""

from __future__ import annotations

from typing import Any

from pubsub.config.blocks.tls.rows import tls_rows
from pubsub.config.row import Option
from pubsub.config.row import ValueKind as K

__all__ = ["ROWS"]


def _resolver(name: str, kind: K, description: str, **keywords: Any) -> Option:
    return Option(
        f"resolver.{name}", kind, description, attribute=None, reloadable=True, **keywords
    )


ROWS = (
    Option("operator", K.STRINGS, "JWTs of operators, or files that contain them",
           ("operators", "roots", "root", "root_operators", "root_operator"), since="2.0",
           reloadable=True, go_name="TrustedOperators"),
    Option("trusted_keys", K.STRINGS, "Public keys of trusted operators, in place of their JWTs",
           ("trusted",), since="2.0", go_name="TrustedKeys"),
    Option("allowed_algorithms", K.STRINGS,
           "The only algorithms that keys and JWTs may use: ed25519, ed25519-nkey, ML-DSA-44, "
           "ML-DSA-65, ML-DSA-87; all by default", since="2.15", reloadable=True),
    Option("resolver", K.ANY,
           "Where account JWTs come from: MEMORY, URL(https://host/accounts/), or a block",
           ("account_resolver", "accounts_resolver"), since="2.0", reloadable=True),
    _resolver("type", K.STRING, "full, cache or memory"),
    _resolver("dir", K.STRING, "Directory of the JWTs (full and cache)"),
    _resolver("allow_delete", K.BOOL, "Accept requests to delete JWTs (full)", default=False),
    _resolver("hard_delete", K.BOOL,
              "Remove the files of deleted JWTs instead of renaming them (full)", since="2.10",
              default=False),
    _resolver("limit", K.INTEGER,
              "Maximum number of JWTs; 0 means no limit (full) or 1000 (cache)", default=0),
    _resolver("ttl", K.STRICT_DURATION, "Time to keep a JWT (cache)"),
    _resolver("interval", K.STRICT_DURATION,
              "Time between syncs with other servers (full)", default=60.0),
    _resolver("timeout", K.STRICT_DURATION, "Time limit for finding a JWT", default=1.9),
    *tls_rows("resolver_tls", "TLS for requests to a URL resolver"),
    Option("resolver_preload", K.MAP, "JWTs of accounts, by the public keys of the accounts",
           since="2.0", reloadable=True, secret=True),
    Option("resolver_pinned_accounts", K.STRINGS,
           "Public keys of the only accounts that may be used; all by default", since="2.4",
           reloadable=True),
    Option("default_sentinel", K.STRING, "Bearer JWT for clients that send no credentials",
           since="2.12", reloadable=True, secret=True),
)  # fmt: skip
