"""How much of the JetStream API a permissions block allows."""

from __future__ import annotations

import re
from collections.abc import Iterable

from pubsub.config.blocks.oidc.namesakes import tokens_overlap
from pubsub.values.identity import Permissions

__all__ = ["opens_api", "touches_api"]

#: Matches the patterns that cover ``$JS.API.>``.
_covers_api = re.compile(r"((\$JS|\*)\.((API|\*)\.)?)?>").fullmatch
#: A user with this request can read every stored message of its account.
_ANY_GET = ("$JS", "API", "STREAM", "MSG", "GET", "*")


def opens_api(block: Permissions, denied: Iterable[str]) -> bool:
    """Whether a block allows the whole API. Beside a grant, even ``>`` does not.

    :param denied: the user's publish deny list, which must leave it the gets of every stream.
    """
    return (
        not block.has_grants
        and any(map(_covers_api, block.publish_allow or ()))
        and not any(tokens_overlap(_ANY_GET, tuple(each.split("."))) for each in denied)
    )


def touches_api(block: Permissions) -> bool:
    """Whether a block has an entry for JetStream that has no effect for a restricted user."""
    if any(each.startswith((">", "$JS.", "$KV.", "$O.")) for each in block.subscribe_allow or ()):
        return True
    return not any(map(_covers_api, block.publish_deny)) and any(
        each.startswith("$JS.") or _covers_api(each) for each in block.publish_allow or ()
    )
