"""The subscription index, compared with a naive model."""

from __future__ import annotations

from itertools import product
from typing import Any, cast

import pytest
from hypothesis import strategies as st
from hypothesis.stateful import RuleBasedStateMachine, invariant, precondition, rule

from pubsub.router.python.index import NOTHING, LongMatching, SubscriptionIndex
from pubsub.router.python.subscription import Subscription
from pubsub.router.subjects import is_valid_pattern, matches
from pubsub.steps import Steps, complete

TOKENS = st.sampled_from([b"a", b"b", b"c", b"*", b"a*"])
PATTERNS = st.lists(TOKENS, min_size=1, max_size=4).map(b".".join)
SUBJECTS = st.lists(
    st.sampled_from([b"a", b"b", b"c", b"a*", b"*", b">", b""]), min_size=1, max_size=5
).map(b".".join)
QUEUES = st.sampled_from([b"", b"", b"p", b"q"])


class IndexMachine(RuleBasedStateMachine):
    """Random inserts and removals; the model is a list whose entries are matched one by one."""

    def __init__(self) -> None:
        super().__init__()
        self.index = SubscriptionIndex()
        self.model: list[Subscription] = []
        self.serial = 0

    def _members(self, sub: Subscription) -> int:
        return sum(s.subject == sub.subject and s.queue == sub.queue for s in self.model)

    @rule(pattern=PATTERNS, rest=st.booleans(), queue=QUEUES)
    def insert(self, pattern: bytes, rest: bool, queue: bytes) -> None:
        pattern = pattern + b".>" if rest else pattern
        assert is_valid_pattern(pattern)
        self.serial += 1
        nobody = cast(Any, None)
        sub = Subscription(nobody, nobody, pattern, queue, b"%d" % self.serial, self.serial)
        self.model.append(sub)
        assert self.index.insert(sub) == self._members(sub)

    @precondition(lambda self: bool(self.model))
    @rule(data=st.data())
    def remove(self, data: st.DataObject) -> None:
        sub = self.model.pop(data.draw(st.integers(0, len(self.model) - 1)))
        assert self.index.remove(sub) == self._members(sub)

    @rule(subject=SUBJECTS, in_steps=st.booleans())
    def match(self, subject: bytes, in_steps: bool) -> None:
        index = self.index
        result = complete(index.match_in_steps(subject)) if in_steps else index.match(subject)
        found = [sub for sub in self.model if matches(subject, sub.subject)]
        assert list(result.plain) == [sub for sub in found if not sub.queue]
        queues = list(dict.fromkeys(sub.queue for sub in found if sub.queue))
        assert [list(members) for members in result.groups] == [
            [sub for sub in found if sub.queue == queue] for queue in queues
        ]
        assert result.fanout == len(result.plain) + len(queues)

    @invariant()
    def counts_agree(self) -> None:
        assert self.index.count == len(self.model)
        assert self.index.inserts - self.index.removes == len(self.model)

    def teardown(self) -> None:
        for sub in self.model:
            self.index.remove(sub)
        assert self.index._literals == {}
        assert self.index._root.empty


TestIndex = IndexMachine.TestCase


def test_subject_with_an_empty_token_matches_nothing() -> None:
    assert SubscriptionIndex().match(b"a..b") is NOTHING


def maze(depth: int) -> SubscriptionIndex:
    """An index with each pattern of ``depth`` tokens ``a`` or ``*``, followed by ``end``."""
    index, link = SubscriptionIndex(), cast(Any, None)
    for serial, row in enumerate(product((b"a", b"*"), repeat=depth)):
        index.insert(Subscription(link, link, b".".join((*row, b"end")), b"", b"1", serial))
    return index


@pytest.mark.parametrize(("last", "found"), [(b"end", 1024), (b"wall", 0)])
def test_many_paths_through_the_trie_are_followed_in_steps(last: bytes, found: int) -> None:
    index, subject = maze(10), b"a." * 10 + last
    with pytest.raises(LongMatching):
        index.match(subject, 128)
    assert len(list(index.match_in_steps(subject))) >= 8
    assert [sub.serial for sub in complete(index.match_in_steps(subject)).plain] == [*range(found)]


def test_many_queue_groups_are_sorted_in_steps_while_they_end() -> None:
    index, link = SubscriptionIndex(), cast(Any, None)
    subs = [Subscription(link, link, b"a", b"%d" % n, b"1", n) for n in range(3000)]
    for sub in subs:
        index.insert(sub)
    with pytest.raises(LongMatching):
        index.match(b"a", 128)
    kept = subs[:2000]

    def matching() -> Steps[None]:
        result = yield from index.match_in_steps(b"a")
        assert result.groups[:2000] == tuple((sub,) for sub in kept)

    for _ in matching():
        index.remove(subs.pop())
    assert len(subs) < 2950
