"""JetStream domains: accounts also receive requests on ``$JS.<domain>.API.…``.

Clients of other servers, connected by leaf nodes, use these subjects. nats-server:
generateJSMappingTable, setupJetStreamExports.
"""

from __future__ import annotations

from dataclasses import replace
from functools import lru_cache

from pubsub.values.accounts import AccountOptions, MappingEntry, WeightedDestination

__all__ = ["with_default_domain", "with_domain"]

#: subjects after ``$JS.<domain>.API.``, and the corresponding subjects in the domain itself
_MAPPINGS = {
    "INFO": "$JS.API.INFO",
    "STREAM.>": "$JS.API.STREAM.>",
    "CONSUMER.>": "$JS.API.CONSUMER.>",
    "DIRECT.>": "$JS.API.DIRECT.>",
    "META.>": "$JS.API.META.>",
    "SERVER.>": "$JS.API.SERVER.>",
    "ACCOUNT.>": "$JS.API.ACCOUNT.>",
    "$KV.>": "$KV.>",
    "$OBJ.>": "$OBJ.>",
}


#: the same for the system account, which has no streams, but requests to administer them
_OF_SYSTEM = {">": "$JS.API.>"}


def with_domain(account: AccountOptions, domain: str, *, is_system: bool = False) -> AccountOptions:
    """Return the account with the mappings for this server's domain; its own mappings take
    precedence.

    :param domain: ``""`` for none.
    :param is_system: it is the system account.
    """
    if not domain:
        return account
    table = _OF_SYSTEM if is_system else _MAPPINGS
    return _with(account, {f"$JS.{domain}.API.{rest}": plain for rest, plain in table.items()})


def with_default_domain(account: AccountOptions, domain: str) -> AccountOptions:
    """Return the account with the reverse mappings: its requests go to another domain."""
    return _with(account, {plain: f"$JS.{domain}.API.{rest}" for rest, plain in _MAPPINGS.items()})


def _with(account: AccountOptions, mappings: dict[str, str]) -> AccountOptions:
    known = {entry.source for entry in account.mappings}
    added = [_entry(*pair) for pair in mappings.items() if pair[0] not in known]
    return replace(account, mappings=(*account.mappings, *added)) if added else account


@lru_cache(maxsize=64)
def _entry(source: str, destination: str) -> MappingEntry:
    """All accounts share the entries, so that a reload compares them quickly."""
    return MappingEntry(source, (WeightedDestination(destination),))
