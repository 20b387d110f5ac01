"""Finds the jobs of a work queue that a consumer has passed, and that its new filters select.

The consumer's position cannot go back, as that would repeat its running and exhausted jobs. So the
jobs get marks, like messages that wait for their keys (:mod:`~pubsub.jetstream.consumers.keys`).
"""

from __future__ import annotations

from bisect import bisect_left
from typing import TYPE_CHECKING

from pubsub.jetstream.consumers.config import ACK_EXPLICIT, ALL
from pubsub.jetstream.consumers.key_rule import keys_of, mark_of, rule_of
from pubsub.jetstream.streams.config import WORK_QUEUE

if TYPE_CHECKING:
    from pubsub.jetstream.consumers.config import ConsumerConfig
    from pubsub.jetstream.consumers.cursor import Cursor
    from pubsub.jetstream.consumers.progress import Progress
    from pubsub.jetstream.streams.context import StreamContext
    from pubsub.steps import Steps

__all__ = ["find_passed_jobs"]

#: The keys of a consumer without a rule: the 16th token, which hardly a subject has. So one mark
#: stands for all jobs, and they are delivered in the order of the stream.
_ONE_KEY = 1 << 15
#: The number of messages that are examined in one step: about a millisecond.
_TOGETHER = 512


def find_passed_jobs(
    stream: StreamContext, config: ConsumerConfig, progress: Progress, old: Cursor, new: Cursor
) -> Steps[dict[int, int]]:
    """Return the marks for the jobs, by sequence, in steps."""
    takes_all = config.ack_policy == ACK_EXPLICIT and config.deliver_policy == ALL
    if stream.config.retention != WORK_QUEUE or not takes_all or old.selected is None:
        return {}
    has_lines = old.keys is not None and (old.keys.has_lines or old.keys.may_revert)
    rule = old.keys if has_lines else rule_of(config) or old.keys
    tokens = _ONE_KEY if rule is None else rule.tokens
    store, marks, keys = stream.store, dict[int, int](), set[bytes]()
    seq = store.first_seq
    while 0 < seq < new.seq and not stream.closed:
        found, seq = store.search(new.selected, seq, _TOGETHER)
        seqs = [each for each in found[: bisect_left(found, new.seq)] if not progress.count(each)]
        subjects = [*map(store.subject_of, seqs)]
        for each, subject, key in zip(seqs, subjects, keys_of(subjects, tokens), strict=True):
            if key not in keys and not old.matches(subject):
                keys.add(key)
                marks[each] = mark_of(key, tokens)
        yield
    return marks
