"""Decides whether a consumer can get another rule for its keys, and prepares its lines for that."""

from __future__ import annotations

from typing import TYPE_CHECKING

from pubsub.jetstream import errors
from pubsub.jetstream.consumers import sorted_order
from pubsub.jetstream.consumers.key_rule import ORDER, PRIORITIES, TOKENS, joined, rule_of
from pubsub.jetstream.errors import ApiError
from pubsub.values.levels import LEVEL_7

if TYPE_CHECKING:
    from pubsub.jetstream.consumers.config import ConsumerConfig
    from pubsub.jetstream.consumers.delivery import Sender
    from pubsub.jetstream.streams.commits import Commits
    from pubsub.steps import Steps

__all__ = ["check_level", "prepare_lines"]


def check_level(config: ConsumerConfig, before: ConsumerConfig | None, level: int) -> None:
    """Refuse new turns and priorities while a server that ignores them can become the leader.

    :raises ApiError: the cluster has such a member.
    """
    for entry in (ORDER, PRIORITIES) if level < LEVEL_7 else ():
        if entry in config.metadata and (before is None or entry not in before.metadata):
            text = f"{entry} requires the cluster level {LEVEL_7}: upgrade all servers first"
            raise ApiError(errors.CONSUMER_CREATE, text)


def prepare_lines(sender: Sender, config: ConsumerConfig, commits: Commits) -> Steps[None]:
    """Divide the lines of a consumer if its next configuration tells more messages apart.

    :raises ApiError: the lines cannot be kept.
    """
    rule, keys = rule_of(config), sender.keys
    if rule is None or keys is None or rule == keys.rule or not (keys.has_lines or keys.may_revert):
        return
    before = keys.rule
    if before is not None and before.has_keys and rule.has_keys:
        has_other_keys = rule.key_tokens != before.key_tokens
    else:
        has_other_keys = before is None and not rule.sorts and rule.tokens != keys.tokens
    if has_other_keys:
        # their order among the new keys would be unknown
        raise _refusal(f"{TOKENS} can not be updated while messages wait for their keys")
    tokens, most = joined(rule.tokens, keys.tokens), sorted_order.MOST_LINES
    crowded = _refusal(f"the order can not be updated while more than {most} keys wait")
    if tokens == keys.tokens:
        if rule.sorts and type(keys) is not sorted_order.SortedOrder and keys.num_lines > most:
            raise crowded
        return
    # no message is delivered or sorted from here on
    sender.wait_for_answer()
    begun = commits.begun
    marks = yield from keys.find_marks(tokens, most)
    if marks is None:
        raise crowded
    if keys.may_revert or commits.failure_since(begun):
        raise _refusal("the tokens can not be updated while waiting messages are being removed")
    if sender.keys is keys and keys.has_lines and not sender.is_busy:
        sender.divide_lines(marks)


def _refusal(text: str) -> ApiError:
    return ApiError(errors.CONSUMER_CREATE, text)
