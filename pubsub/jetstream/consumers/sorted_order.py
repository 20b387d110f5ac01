"""Chooses the next messages of a consumer with turns or priorities.

Order per key (:mod:`~pubsub.jetstream.consumers.keys`) puts only the messages into lines that have
to wait. This order *sorts* the whole backlog into such lines, one for each key and token of a
priority, and delivers only from them (:mod:`~pubsub.jetstream.consumers.lanes`). The stored marks
are the same, and do not depend on the names of the priorities or on the turns.

Sorting takes steps between the deliveries. It stops before a message that would need one line too
many, so the later ones get their places in the order of their arrival.

The lines outlast an update. They may then be finer than the rule needs, or the rule may not sort at
all; this order remains until they are empty.
"""

from __future__ import annotations

from bisect import bisect_right
from collections import defaultdict
from functools import partial
from itertools import islice
from operator import itemgetter
from typing import TYPE_CHECKING, Any, cast

from twisted.logger import Logger

from pubsub.jetstream.consumers.key_rule import (
    MOST_PRIORITIES,
    UNLIMITED,
    KeyRule,
    keys_of,
    mark_of,
    tokens_within,
)
from pubsub.jetstream.consumers.keys import LISTED, KeyLine, KeyOrder
from pubsub.jetstream.consumers.lanes import Lane, LaneLine, LaneQueues
from pubsub.jetstream.streams.memory_budget import Holdings, MemoryShare
from pubsub.runtime.slots import Slotted

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence

    from pubsub.jetstream.consumers.cursor import Cursor
    from pubsub.jetstream.consumers.progress import Progress
    from pubsub.jetstream.streams.context import StreamContext

__all__ = ["MOST_LINES", "SortedOrder", "order_for"]

#: The most lines: 30 MB. An update stores all their marks in one step.
MOST_LINES = 20_000
#: The most lines while the server's memory budget is used up.
_FEWEST_LINES = 256
#: The bytes of a line without its key and sequences, but with its lane and its mark.
_LINE_SIZE = 1500
#: The sequences that one line and that all lines may know: 32 kB, and 16 MB. Beyond either, a line
#: searches the stream for its next ones, which is slower.
_KNOWN, _ALL_KNOWN = 4096, 2_000_000
#: Those that a line may always know.
_FEWEST_KNOWN = 32
#: The messages that are sorted together, and the most such parts in a step: some milliseconds.
_TOGETHER, _PARTS = 1024, 8
#: A step also ends when it has changed so many lines.
_LINES = 512
#: The most messages in one batch, each of which may move a mark: some milliseconds.
_LONGEST = 512


def order_for(
    rule: KeyRule | None, tokens: int, lines: int, earlier: KeyOrder | None
) -> type[KeyOrder]:
    """The class that applies a rule to so many lines with these tokens."""
    if rule is not None:
        return SortedOrder if rule.sorts or rule.tokens != tokens else KeyOrder
    # the messages that are left in lines go out in the order of the stream
    if earlier is None:
        return SortedOrder if lines <= MOST_LINES else KeyOrder
    return type(earlier) if lines or earlier.may_revert else KeyOrder


class SortedOrder(KeyOrder, metaclass=Slotted):
    """The sorted backlog of one consumer. The arguments are those of :class:`~.keys.KeyOrder`."""

    _log = Logger()

    def __init__(
        self,
        rule: KeyRule | None,
        tokens: int,
        stream: StreamContext,
        cursor: Cursor,
        progress: Progress,
        wake: Callable[[], object],
        name: str,
    ) -> None:
        self._rule = own = rule or KeyRule(UNLIMITED, tokens)
        self._sorts = own.sorts
        #: whether the rule needs this order, and these tokens
        self._is_own = own.sorts and own.tokens == tokens
        self._ranks = {name: rank for rank, name in enumerate(own.priorities)}
        #: the places of the key and of the priority in the key of a line
        self._key_tokens = tokens_within(own.key_tokens, tokens)
        self._priority_token = tokens_within(own.priority_token, tokens)
        self._queues = LaneQueues(0, False, 0, {})
        #: the lines of the last result of :meth:`offer`
        self._chosen: list[LaneLine] = []
        #: whether the last step of sorting has ended at the most lines
        self._is_at_limit = False
        #: the :meth:`problem`, from then until the whole backlog is sorted
        self._problem = ""
        self._key_bytes = 0
        super().__init__(rule, tokens, stream, cursor, progress, wake, name)
        if own.limit == UNLIMITED:
            self._keys.released = None
        self._share: MemoryShare | None = MemoryShare(stream.memory.budget, stream.account.name)
        self._share.hold(partial(Holdings, lines=self))

    # configuration

    def configure(self, rule: KeyRule | None) -> bool:
        """Return whether the rule is the same. For another one, a new order loads the lines."""
        return rule == self.rule

    @property
    def is_needless(self) -> bool:
        """Whether the lines of an earlier rule are empty."""
        return not (self._is_own or self.has_lines or self.may_revert)

    def close(self) -> None:
        """Also leave the memory budget."""
        super().close()
        if self._share is not None:
            self._share.hold(None)
            self._share = None

    def _clear(self) -> None:
        super()._clear()
        for items in self._queues.contents():
            self._stream.account.slices.empty(items)
        rule, ranks = self._rule, len(self._ranks) + 1
        self._queues = LaneQueues(ranks, rule.has_turns, rule.limit, self._keys.held)
        self._chosen, self._key_bytes, self._is_at_limit = [], 0, False
        self._problem = ""

    # memory

    @property
    def nbytes(self) -> int:
        """About the bytes of the lines."""
        return _LINE_SIZE * len(self._lines) + self._key_bytes + 8 * self._known

    def _count_memory(self) -> bool:
        """Report the size to the budget; return whether that has room."""
        if self._share is not None:
            self._share.count()
        has_room = self._stream.memory.budget.room().free > 0
        self._most_known = _KNOWN if has_room and self._known < _ALL_KNOWN else _FEWEST_KNOWN
        return has_room

    @property
    def is_loading(self) -> bool:
        """Also until the lines have their places, by which consumer info counts them."""
        return self._loading is not None or bool(self._unchecked)

    def step(self) -> bool:
        """Also count the memory."""
        if self._loading is not None or self._short or (self._share and self._share.size):
            self._count_memory()
        return super().step()

    # sorting

    def sort(self) -> bool:
        """Put a part of the backlog into lines; return whether there is more."""
        return self._cursor.left > 0 and self._sorts and self._sort()

    def _sort(self) -> bool:
        cursor, changed = self._cursor, 0
        if self._loading is not None or not self._keys.step():
            return True
        self._is_at_limit = False
        for _ in range(_PARTS):
            if not (seq := cursor.peek(self._stream.visible)):
                return cursor.is_searching
            has_memory = self._count_memory()
            most = MOST_LINES if has_memory else _FEWEST_LINES
            if self._limit != UNLIMITED:
                # keys without room must not keep the others out
                most += (MOST_PRIORITIES + 1) * len(self._keys.held)
            # while the next message may have no place, reading many would be wasted
            is_full = len(self._lines) >= most
            if is_full and self._keys_at([seq])[0] not in self._lines:
                self._reach_limit(has_memory)
                return False
            together = min(_TOGETHER, most - len(self._lines) + _TOGETHER // 16)
            changed += self._add(*self._upcoming(max(together, _TOGETHER // 16, 1), seq), most)
            if changed >= _LINES or not cursor.left:
                break
        self._keys.limit_unstored(cursor.seq)
        self._count_memory()
        if not cursor.left:
            self._problem = ""
        return cursor.left > 0

    def _reach_limit(self, has_memory: bool) -> None:
        self._is_at_limit, stream = True, self._stream
        if self._problem:
            return
        self._problem = (
            f"it has {len(self._lines)} lines, so turns and priorities do not apply to its later"
            f" messages yet; {'use fewer keys' if has_memory else 'free the memory budget'}, or add"
            " workers"
        )
        # health checks look only at these streams
        stream.account.failed.add(stream.config.name)
        if stream.may_log():
            text = "Consumer {stream} > {name}: {text}"
            self._log.warn(text, stream=stream.config.name, name=self._name, text=self._problem)

    def _add(self, seqs: list[int], keys: list[bytes], most: int) -> int:
        """Move the cursor past messages while there are at most so many lines, and add them to
        their lines; return the number of those."""
        lines = self._lines
        if len(lines) + len(keys) > most:
            new = [key for key in dict.fromkeys(keys) if key not in lines]
            if len(new) > (room := max(most - len(lines), 0)):
                end = keys.index(new[room])
                del seqs[end:], keys[end:]
        by_key: dict[bytes, list[int]] = defaultdict(list)
        for seq, key in zip(seqs, keys, strict=True):
            by_key[key].append(seq)
        for key, own in by_key.items():
            line = lines.get(key)
            if line is None:
                line = lines[key] = self._new_line(key, mark_of(key, self.tokens), own[0])
                self._keys.add_mark(line.first, line.mark)
            self._known += line.extend(own, self._most_known)
            self._settle(line)
        self.left += len(seqs)
        self._pass(seqs, keys, [], len(seqs))
        return len(by_key)

    def _new_line(self, key: bytes, mark: int, first: int) -> LaneLine:
        self._key_bytes += 2 * len(key)
        priority = keys_of([key], self._priority_token)[0]
        rank = self._ranks.get(priority, len(self._ranks))
        return LaneLine(key, mark, first, keys_of([key], self._key_tokens)[0], rank)

    def _place(self, line: KeyLine) -> None:
        if not line.count:
            self._key_bytes -= 2 * len(line.key)
        self._queues.update(cast("LaneLine", line))

    def _released(self, keys: list[bytes]) -> None:
        if self._lines:
            self._queues.review(keys)
            self._wake()

    # delivering

    @property
    def waits_for_acks(self) -> bool:
        """Whether an acknowledgement can make a message deliverable, or this order needless."""
        return self._limit != UNLIMITED or not self._is_own

    @property
    def is_expecting(self) -> bool:
        """Whether a line can go on as soon as a commit has ended."""
        return bool(self._lines) and self._keys.is_releasing(self._queues.keys)

    def peek(self) -> int:
        """The next message to deliver; 0 if there is none. This sets ``is_searching``."""
        cursor = self._cursor
        cursor.update()
        if self._changed:
            self.step()
        if self.is_loading or not self._keys.step() or self._changed or self.is_needless:
            cursor.is_searching = True
            return 0
        line, more = self._queues.first(), False
        if line is None and cursor.left:
            more = self._sort()
            line = self._queues.first()
        # no other line may overtake one that needs a search
        if line is None or not line.deliverable:
            cursor.is_searching = more or line is not None
            return 0
        self._next = line
        return line.first

    def look_ahead(self) -> bool:
        """Do nothing: :meth:`sort` is called anyway."""
        return False

    def following(self, most: int) -> list[int]:
        """The messages that follow the result of :meth:`peek`."""
        return self._queues.upcoming(min(most + 1, _LONGEST))[0][1:]

    def offer(self, seq: int, most: int) -> list[int]:
        """The result of :meth:`peek`, and more messages that can be delivered after it."""
        seqs, self._chosen = self._queues.upcoming(min(most, self._longest, _LONGEST))
        return seqs

    def take(self, seq: int) -> None:
        """The result of :meth:`peek` was delivered. The progress records that next."""
        line = cast("LaneLine", self._next)
        if following := self._advance(line, seq):
            self._keys.add_mark(following, line.mark)
        self._keys.delivering(seq, line.lane_key)
        self._end_turns([line])

    def delivered_all(self, seqs: list[int], now: int, deadline: float) -> None:
        """Record the deliveries of the first messages of :meth:`offer`, also in the progress."""
        self._longest = max(2 * len(seqs), self._longest * 3 // 4)
        places = {seq: at for at, seq in enumerate(seqs)}
        chosen, self._chosen = self._chosen, []
        lasts = [(_last_place(line, places), line) for line in chosen if line.first in places]
        lasts.sort(key=itemgetter(0))
        marks = {seq: line.mark for at, line in lasts if (seq := self._advance(line, seqs[at]))}
        self._keys.delivered_from_lines(seqs, marks, now, deadline)
        self._end_turns([line for _, line in lasts])

    def _advance(self, line: LaneLine, last: int) -> int:
        """Take the messages up to a delivered one out of a line; return the sequence of its next
        mark, or 0. A subscriber in this process may have removed some during the delivery."""
        count = bisect_right(line.seqs, last)
        # unlike a deletion, this frees the memory
        line.seqs = line.seqs[count:]
        line.count -= count
        self.left -= count
        self._known -= count
        line.first = line.seqs[0] if line.seqs else line.last if line.count else 0
        return line.first

    def _end_turns(self, lines: Sequence[LaneLine]) -> None:
        """Settle the lines that have delivered, the last one last."""
        if self._lines.get(lines[0].key) is not lines[0]:
            # a purge during the delivery has replaced them
            self._reload()
            return
        for line in lines:
            self._settle(line)
            self._queues.end_turn(line)
        if self._limit != UNLIMITED:
            self._queues.review([line.lane_key for line in lines])

    # monitoring

    @property
    def held_back(self) -> int:
        """All sorted messages if none of their keys has room; otherwise 0."""
        return self.left if self._queues.first() is None else 0

    def problem(self) -> str:
        """Why the order does not apply to all messages; ``""`` if it does."""
        return self._problem if self._cursor.left else ""

    def info(self) -> dict[str, Any]:
        """Its fields in ``ConsumerInfo``."""
        rule, queues, info = self._rule, self._queues, dict[str, Any]()
        if rule.has_keys or not rule.sorts:
            firsts = islice(queues.keys.items(), LISTED)
            longest = [self._describe(key, [*lanes.values()]) for key, lanes in firsts]
            keys = len(queues.keys)
            info["waiting_keys"] = {"num_keys": keys, "num_pending": self.left, "longest": longest}
        if rule.sorts:
            unsorted = self._cursor.left
            at_limit = self._is_at_limit and unsorted > 0
            info["sorting"] = {"num_unsorted": unsorted, "at_limit": at_limit}
        if rule.priorities:
            names = [*(name.decode() for name in rule.priorities), ""]
            counts = zip(names, queues.counts, strict=True)
            info["priorities"] = [{"name": name, "num_pending": count} for name, count in counts]
        return info

    def _describe(self, key: bytes, lanes: list[Lane]) -> dict[str, Any]:
        return {
            "key": key.decode(errors="replace"),
            "num_pending": sum(lane.count for lane in lanes),
            "num_ack_pending": self._keys.held.get(key, 0),
            "next_seq": min((lane.rank, lane.numbers[0]) for lane in lanes)[1],
        }


def _last_place(line: KeyLine, places: dict[int, int]) -> int:
    """The place of a line's last message in a batch that has its first one."""
    seqs = line.seqs
    if len(seqs) < 2 or seqs[1] not in places:
        return places[seqs[0] if seqs and seqs[0] in places else line.first]
    return places[seqs[bisect_right(seqs, False, key=lambda seq: seq not in places) - 1]]
