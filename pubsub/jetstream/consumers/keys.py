"""Chooses the next messages of a consumer that delivers in order per key.

::

    stream   a1  b1  a2  c1  a3  b2  a4  d1  a5 ...
             ▲   ▲   ·   ▲   ·   ·   ·   ▲
             delivered   │               cursor
    lines    a: 3 messages from a2       b: 1 message from b2

The cursor moves through the stream once. It delivers a message if its key has room and no older
message waits. Otherwise the message joins the *line* of its key: a count, a mark
(:mod:`~pubsub.jetstream.consumers.key_progress`), and the first few sequences. When these are used
up, a search of the stream finds the next ones, also for the other lines that it comes across.

The lines whose keys have room take turns with each other and with the cursor. So a long line delays
no other key, neither while it is stuck nor afterwards.

Only the marks are stored. After a restart, a purge or a change of the filters, the lines are
*loaded* from them by reading the subjects from the lowest mark to the cursor.

A work queue's consumer also gets marks for the :mod:`~pubsub.jetstream.consumers.passed_jobs` that
its new filters select. Its running and exhausted jobs may follow these, and are in no line.

This is one file because deliveries, removals and searches all change the same lines.
"""

from __future__ import annotations

from array import array
from bisect import bisect_left, bisect_right
from collections import OrderedDict
from itertools import compress, filterfalse, islice
from typing import TYPE_CHECKING, Any

from pubsub.jetstream.consumers.key_progress import KeyProgress
from pubsub.jetstream.consumers.key_rule import UNLIMITED, KeyRule, keys_of, mark_of
from pubsub.jetstream.consumers.weak import weakly
from pubsub.jetstream.extensions import COMPILED
from pubsub.jetstream.streams.config import WORK_QUEUE
from pubsub.router.large_dicts import SequenceDict
from pubsub.steps import for_each, sort

if TYPE_CHECKING:
    from collections.abc import Callable, Container, Iterator, Mapping, Sequence

    from pubsub.jetstream.consumers.cursor import Cursor
    from pubsub.jetstream.consumers.progress import Progress
    from pubsub.jetstream.streams.context import StreamContext
    from pubsub.steps import Steps

__all__ = ["LISTED", "KeyOrder", "KeyLine"]

#: The number of sequences that a line knows: with them, it takes up to 1 kB.
_KNOWN = 32
#: The number of messages whose keys are read in one step: less than a millisecond.
_TOGETHER = 1024
#: The number of lines that are brought up to date in one step.
_LINES = 256
#: The number of messages in a turn of the cursor. Longer turns would let it run far ahead, and make
#: lines of ever more keys.
_TURN = 16
#: The number of keys that consumer info names.
LISTED = 10


def find_blocked(
    keys: list[bytes], held: dict[bytes, int], lines: Container[bytes], limit: int, most: int
) -> tuple[list[int], int]:
    """Look at the keys of the next messages until ``most`` of these can be delivered.

    :return: the positions of those that have to wait, and the position after the last one seen.
    """
    blocked: list[int] = []
    counts: dict[bytes, int] = {}
    for at, key in enumerate(keys):
        count = counts.get(key) or held.get(key, 0)
        if count >= limit or key in lines:
            blocked.append(at)
        elif at + 1 - len(blocked) < most:
            counts[key] = count + 1
        else:
            return blocked, at + 1
    return blocked, len(keys)


if COMPILED and not TYPE_CHECKING:
    from pubsub.jetstream.native.keys import find_blocked


class KeyLine:
    """The undelivered messages of one key that the cursor has passed.

    :ivar first: the sequence of the key's mark; its message may have been removed.
    :ivar count: the number of messages.
    :ivar seqs: the first ones of them: all up to ``last``.
    """

    __slots__ = ("count", "first", "key", "last", "mark", "seqs")

    def __init__(self, key: bytes, mark: int, first: int) -> None:
        self.key, self.mark, self.first = key, mark, first
        self.count, self.last = 0, first - 1
        self.seqs = array("q")

    def extend(self, seqs: Sequence[int], most: int) -> int:
        """Add messages after all others, and know up to ``most``; return how many more it knows."""
        known, count = len(self.seqs), self.count
        self.count += len(seqs)
        if not known == count < most:
            return 0
        self.seqs.extend(seqs[: most - known])
        self.last = self.seqs[-1]
        return len(self.seqs) - known

    @property
    def deliverable(self) -> int:
        """The number of messages for which it is known where the mark goes after them."""
        return self.count if len(self.seqs) == self.count else max(len(self.seqs) - 1, 0)


class KeyOrder:
    """The lines of one consumer.

    :param rule: ``None`` if the consumer has none any more, but still has marks.
    :param tokens: those of the marks.
    :param wake: called when more messages may be ready.
    :param name: that of the consumer.
    :ivar left: the number of messages in all lines.
    """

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
        self._stream, self._progress, self._wake, self._name = stream, progress, wake, name
        self.rule, self.tokens = rule, tokens
        self._limit = UNLIMITED if rule is None else rule.limit
        key_tokens = tokens if rule is None else rule.key_tokens
        if progress.keys is not None and progress.keys.tokens != key_tokens:
            progress.keys.close()
            progress.keys = None
        # that of an earlier order knows which acknowledgements are not durable yet
        self._keys = progress.keys = progress.keys or KeyProgress(progress, stream, key_tokens)
        self._keys.released = weakly(self._released)
        #: the most sequences that a line may know, and those that all lines know
        self._most_known, self._known = _KNOWN, 0
        #: in the order in which they began
        self._lines: dict[bytes, KeyLine] = {}
        #: By key: the lines that can deliver, in the order of their turns; those that need a
        #: search; and those whose place among these, or whose mark, may be outdated.
        self._ready: OrderedDict[bytes, KeyLine] = OrderedDict()
        self._short: OrderedDict[bytes, KeyLine] = OrderedDict()
        self._changed: OrderedDict[bytes, KeyLine] = OrderedDict()
        #: the keys of further lines that may be outdated, the first one last
        self._unchecked: list[bytes] = []
        self._loading: Steps[None] | None = None
        self._searching: Steps[None] | None = None
        #: while the lines are loaded: the sequence of each mark, and the first uncounted message
        self._firsts: dict[int, int] = {}
        self._uncounted = 0
        #: the jobs behind a mark that earlier filters have delivered, finished since or not
        self._delivered: set[int] = set()
        #: The marks to return to if removals are lost, as in :class:`~.cursor.Gaps`, by the number
        #: of the last commit that can contain the removal. A key may have several.
        self._gaps: dict[int, dict[int, int]] = {}
        #: the number of deliveries from lines until it is the cursor's turn; ``None``: a round
        self._turns: int | None = None
        #: the messages that the cursor has looked at for each one that it has delivered lately
        self._spread = 1.0
        #: the most messages to offer: subscribers may take only a few at a time
        self._longest = _TURN
        #: the result of :meth:`peek`: a line, or the key of the cursor's next message
        self._next: KeyLine | bytes = b""
        #: the result of :meth:`offer`: the line of each message; or messages from the cursor on,
        #: their keys, and the positions of those that have to wait
        self._offered: list[KeyLine] | tuple[list[int], list[bytes], list[int]] = []
        #: the lines have no message from this sequence on
        self._passed = cursor.seq
        self.left = 0
        self.follow(cursor)

    # configuration

    def follow(self, cursor: Cursor) -> None:
        """Go on with this cursor, whose filters may select other messages."""
        self._cursor, cursor.keys, cursor.needs_subjects = cursor, self, True
        self.purged()

    def configure(self, rule: KeyRule | None) -> bool:
        """Apply another limit, and return true; or else a new order has to apply the rule. Without
        a rule, the lines are delivered without a limit."""
        self.rule, limit = rule, UNLIMITED if rule is None else rule.limit
        if limit != self._limit:
            self._limit = limit
            self._reconsider()
        return True

    def succeed(self, earlier: KeyOrder) -> None:
        """Take over the removals that can still fail from a closed order with the same tokens."""
        self._gaps, self._passed = earlier._gaps, earlier._passed

    def find_marks(self, tokens: int, most: int) -> Steps[dict[int, int] | None]:
        """Return the marks that divide the lines by more tokens; ``None`` for over ``most``."""
        yield from self.prepare()
        marks, seen = dict[int, int](), set[bytes]()
        for seqs, keys in self._parts(min(self._progress.marks, default=0)):
            finer = keys_of(self._keys.subjects_at(seqs), tokens)
            for seq, key, own in zip(seqs, keys, finer, strict=True):
                if own not in seen and self._first_of(key) <= seq:
                    seen.add(own)
                    marks[seq] = mark_of(own, tokens)
            if len(marks) > most:
                return None
            yield
        return marks

    def _reconsider(self) -> None:
        """Other keys may have room."""
        for items in (self._ready, self._changed):
            self._stream.account.slices.empty(items)
        self._ready, self._changed = OrderedDict(), OrderedDict()
        self._unchecked = [*reversed(self._lines)]
        self._check_more()

    def _check_more(self) -> None:
        lines, keys = self._lines, self._unchecked[-_LINES:]
        del self._unchecked[-_LINES:]
        self._changed.update((key, lines[key]) for key in reversed(keys) if key in lines)

    @property
    def _has_steps(self) -> bool:
        return bool(self._short or self._changed or self._unchecked)

    @property
    def is_needless(self) -> bool:
        """Whether the consumer can go on with a simpler order, or with none."""
        return self.rule is None and self.is_finished

    @property
    def is_finished(self) -> bool:
        """Whether nothing is out of order any more."""
        return self._keys.is_in_order and not self.may_revert

    @property
    def may_revert(self) -> bool:
        """Whether the removal of waiting messages can still fail, which brings their lines back."""
        commits = self._stream.commits
        return not commits.idle and max(self._gaps, default=0) > commits.durable

    def close(self) -> None:
        """Leave the cursor, and free the lines in steps. ``progress.keys`` stays open."""
        self._cursor.keys = None
        self._cursor.needs_subjects = self._cursor.selected is not None
        self._clear()

    def _clear(self) -> None:
        for items in (self._lines, self._firsts, self._ready, self._short, self._changed):
            self._stream.account.slices.empty(items)
        self._lines, self._firsts, self._unchecked, self.left = {}, {}, [], 0
        self._ready, self._short, self._changed = OrderedDict(), OrderedDict(), OrderedDict()
        self._loading = self._searching = None
        self._delivered, self._known = set(), 0

    # work in steps

    def step(self) -> bool:
        """Do a part of the work that precedes deliveries; return whether there is more."""
        self._cursor.update()
        if not self._keys.step():
            return True
        if self._loading is not None:
            if not next(self._loading, True):
                return True
            self._stream.account.slices.empty(self._firsts)
            self._loading, self._firsts = None, {}
        if self._searching is None and self._short:
            self._searching = self._search(next(iter(self._short.values())))
        if self._searching is not None and next(self._searching, True):
            self._searching = None
        for _ in range(min(len(self._changed), _LINES)):
            self._settle(self._changed.popitem(last=False)[1])
        if self._unchecked:
            self._check_more()
        self._keys.limit_unstored(self._cursor.seq)
        return self._has_steps

    def sort(self) -> bool:
        """Put a part of the backlog into lines, if the order needs that; return whether there is
        more."""
        return False

    @property
    def is_loading(self) -> bool:
        """Whether the lines are being loaded, so that :attr:`left` is too low."""
        return self._loading is not None

    def prepare(self) -> Steps[None]:
        """Load the lines, in steps."""
        while self.step() and self.is_loading:
            yield

    def _parts(self, seq: int) -> Iterator[tuple[Sequence[int], list[bytes]]]:
        """The messages from a sequence up to the cursor, with their keys, in parts. Each part is
        true when it is read."""
        most = 2 * _KNOWN
        while 0 < seq < self._cursor.seq:
            found, seq = self._stream.store.search(self._cursor.selected, seq, most)
            # The cursor may go on before the next part.
            seq = min(seq or self._cursor.seq, self._cursor.seq)
            found = found[: bisect_left(found, seq)]
            if found and found[0] <= self._progress.skipped:
                self._delivered.update(filter(self._was_delivered, found))
                found = [each for each in found if each not in self._delivered]
            self._uncounted = seq
            yield found, self._keys_at(found)
            most = min(2 * most, _TOGETHER)

    def _keys_at(self, seqs: Sequence[int]) -> list[bytes]:
        return keys_of(self._keys.subjects_at(seqs), self.tokens)

    def _was_delivered(self, seq: int) -> bool:
        """Whether a job was delivered before the filters changed, and keeps its state."""
        progress = self._progress
        if seq > progress.skipped or self._stream.config.retention != WORK_QUEUE:
            return False
        return seq in self._delivered or progress.count(seq) > 0

    def _search(self, line: KeyLine) -> Steps[None]:
        """Find the next messages of a line, and those of other lines on the way."""
        lines, start, full = self._lines, line.last, set[bytes]()
        for seqs, keys in self._parts(start + 1):
            for seq, key in compress(zip(seqs, keys, strict=True), map(lines.__contains__, keys)):
                other = lines[key]
                # the search must have seen all messages of this key since its last known one
                if start <= other.last < seq and key not in full:
                    if len(other.seqs) >= self._most_known:
                        full.add(key)
                        continue
                    other.seqs.append(seq)
                    other.last = seq
                    self._known += 1
                    if len(other.seqs) <= 2:
                        self._changed[key] = other
            if len(line.seqs) >= min(line.count, self._most_known):
                break
            yield
        else:
            # a store does not announce the messages that it finds damaged
            self.left -= line.count - len(line.seqs)
            line.count = len(line.seqs)
        if lines.get(line.key) is line:
            self._changed[line.key] = line

    def _reload(self) -> None:
        """Forget the lines; :meth:`step` loads them from the marks."""
        self._clear()
        if marks := self._progress.marks:
            seqs = sorted(marks, reverse=True)
            self._firsts = dict(zip(map(marks.__getitem__, seqs), seqs, strict=True))
            self._uncounted, self._loading = 0, self._load()

    def _load(self) -> Steps[None]:
        progress, lines = self._progress, self._lines
        marked = yield from sort([*progress.marks])
        #: The marks whose messages are gone: only the hashes tell their keys. Each key with such a
        #: hash goes back to the lowest one, so a collision repeats messages, but loses none.
        nameless: dict[int, int] = {}
        for start in range(0, len(marked), _LINES):
            seqs = marked[start : start + _LINES]
            subjects = self._keys.subjects_at(seqs)
            keys = keys_of(subjects, self.tokens)
            for seq, subject, key in zip(seqs, subjects, keys, strict=True):
                mark = progress.marks[seq]
                if not subject:
                    nameless.setdefault(mark, seq)
                elif key not in lines:
                    lines[key] = self._new_line(key, mark, nameless.get(mark, seq))
            yield
        for found, keys in self._parts(marked[0]):
            for key in dict.fromkeys(keys) if nameless else ():
                if key not in lines and (mark := mark_of(key, self.tokens)) in nameless:
                    lines[key] = self._new_line(key, mark, nameless[mark])
            self._count(found, keys)
            yield
        self._reconsider()
        used: SequenceDict[bool] = SequenceDict()
        yield from for_each([*lines.values()], lambda line: used.__setitem__(line.first, True))
        for start in range(0, len(marked), _LINES):
            for seq in marked[start : start + _LINES]:
                if seq not in used:
                    self._keys.remove_mark(seq)
            yield

    def _new_line(self, key: bytes, mark: int, first: int) -> KeyLine:
        return KeyLine(key, mark, first)

    def _count(self, seqs: Sequence[int], keys: list[bytes]) -> None:
        """Add the messages to the lines that are being loaded."""
        most, known, left = self._most_known, 0, 0
        for seq, line in zip(seqs, map(self._lines.get, keys), strict=True):
            # deliveries wait for this loop, which a call of ``extend`` makes twice as slow
            if line is not None and seq >= line.first:
                if line.count == len(line.seqs) < most:
                    line.seqs.append(seq)
                    line.last = seq
                    known += 1
                line.count += 1
                left += 1
        self._known += known
        self.left += left
        for seq in [*filter(self._progress.pending.__contains__, seqs)]:
            if (line := self._lines.get(keys[bisect_left(seqs, seq)])) and seq >= line.first:
                # the key has returned to an earlier message
                self._progress.drop([seq])

    def _settle(self, line: KeyLine) -> None:
        """Move the mark of a line to its first message, and decide what the line waits for."""
        key, first = line.key, line.first
        self._changed.pop(key, None)
        if not line.count:
            del self._lines[key]
            self._keys.remove_mark(first)
        elif line.seqs and line.seqs[0] != first:
            line.first = line.seqs[0]
            self._keys.add_mark(line.first, line.mark)
            self._keys.remove_mark(first)
        if line.count and not line.deliverable:
            self._short[key] = line
        else:
            self._short.pop(key, None)
        self._place(line)

    def _place(self, line: KeyLine) -> None:
        """Let a settled line have its turns, or not."""
        key = line.key
        if line.count and key not in self._short and self._keys.held.get(key, 0) < self._limit:
            self._ready[key] = line
        else:
            self._ready.pop(key, None)

    def _released(self, keys: list[bytes]) -> None:
        lines = self._lines
        if lines and (waiting := [*filter(lines.__contains__, keys)]):
            self._changed.update((key, lines[key]) for key in waiting)
            self._wake()

    # delivering

    @property
    def waits_for_acks(self) -> bool:
        """Whether an acknowledgement can make a message deliverable, or this order needless."""
        return True

    @property
    def is_expecting(self) -> bool:
        """Whether a line can go on as soon as a commit has ended."""
        return bool(self._lines) and self._keys.is_releasing(self._lines)

    def peek(self) -> int:
        """The next message to deliver; 0 if there is none. Like that of the cursor, this sets its
        ``is_searching``."""
        cursor = self._cursor
        cursor.update()
        if self._loading is not None or not self._keys.step():
            cursor.is_searching = True
            return 0
        if self._turns is None and self._ready:
            self._turns = len(self._ready)
        if not self._ready or not self._turns:
            if seq := self._pass_blocked():
                return seq
            self._turns = len(self._ready) or None
        if not self._ready:
            cursor.is_searching = cursor.is_searching or self._has_steps
            return 0
        line = self._next = next(iter(self._ready.values()))
        return line.first

    def look_ahead(self) -> bool:
        """Add the next messages to their lines if they have to wait, so that consumer info shows
        them; return whether there may be more."""
        if self._loading is not None or not self._keys.held or not self._keys.step():
            return False
        return not self._pass_blocked() and self._cursor.is_searching

    def _upcoming(self, most: int, seq: int) -> tuple[list[int], list[bytes]]:
        """Some durable messages from the cursor's next one on, and their keys."""
        seqs = self._cursor.upcoming(most, seq)
        del seqs[bisect_right(seqs, self._stream.visible) :]
        return seqs, self._keys_at(seqs)

    def _pass_blocked(self) -> int:
        """Move the cursor towards its first message that can be delivered; return that, or 0."""
        cursor = self._cursor
        for most in (1, _KNOWN, _TOGETHER):
            if not (seq := cursor.peek(self._stream.visible)):
                return 0
            seqs, keys = self._upcoming(most, seq)
            blocked, end = find_blocked(keys, self._keys.held, self._lines, self._limit, 1)
            if blocked:
                self._pass(seqs, keys, blocked, len(blocked))
            if len(blocked) < end:
                self._next = keys[end - 1]
                return seqs[end - 1]
        cursor.is_searching = True
        return 0

    def _pass(self, seqs: list[int], keys: list[bytes], blocked: list[int], end: int) -> None:
        """Move the cursor past the messages before the position ``end``, and add the blocked ones
        to their lines."""
        lines = self._lines
        for at in blocked:
            line = lines.get(key := keys[at])
            if line is None:
                line = lines[key] = KeyLine(key, mark_of(key, self.tokens), seqs[at])
                self._keys.add_mark(line.first, line.mark)
            self._known += line.extend((seqs[at],), self._most_known)
        self.left += len(blocked)
        self._cursor.seq = self._passed = seqs[end - 1] + 1
        self._cursor.left = max(self._cursor.left - end, 0)

    def take(self, seq: int) -> None:
        """The result of :meth:`peek` was delivered. The progress records that next."""
        if isinstance(self._next, KeyLine):
            self._take_from(self._next, seq)
        else:
            self._cursor.take(seq)
            self._keys.delivering(seq, self._next)
            self._turns = None

    def _take_from(self, line: KeyLine, seq: int) -> None:
        key = line.key
        # a subscriber in this process may have removed messages during the delivery
        is_first = self._lines.get(key) is line and seq in line.seqs[:1]
        if is_first:
            del line.seqs[0]
            line.count -= 1
            self.left -= 1
            self._known -= 1
            if line.seqs:
                line.first = line.seqs[0]
                self._keys.add_mark(line.first, line.mark)
        self._keys.delivering(seq, key)
        if is_first:
            self._ready.pop(key, None)
            self._settle(line)
        self._turns = max((self._turns or 0) - 1, 0)

    def skip(self, seq: int) -> None:
        """The result of :meth:`peek` cannot be read, and is never delivered."""
        if not isinstance(self._next, KeyLine):
            self._cursor.take(seq)
        elif seq in self._next.seqs:
            self._remove(self._next, [seq])

    def offer(self, seq: int, most: int) -> list[int]:
        """The result of :meth:`peek`, and more messages that can be delivered after it."""
        most = min(most, self._longest)
        if isinstance(self._next, KeyLine):
            seqs: list[int] = []
            self._offered = lines = []
            for line in islice(self._ready.values(), min(self._turns or 1, most)):
                room = self._limit - self._keys.held.get(line.key, 0)
                part = line.seqs[: min(room, line.deliverable, most - len(seqs))]
                seqs += part
                lines += [line] * len(part)
            return seqs
        most = min(most, _TURN) if self._ready else most
        seqs, keys = self._upcoming(min(round(most * self._spread), 2 * _TOGETHER), seq)
        blocked, end = find_blocked(keys, self._keys.held, self._lines, self._limit, most)
        self._spread = end / (end - len(blocked))
        self._offered = seqs, keys, blocked
        return _without(seqs[:end], blocked)

    def following(self, most: int) -> list[int] | None:
        """The messages that follow the result of :meth:`peek`; ``None`` for the cursor's."""
        return None

    def delivered_all(self, seqs: list[int], now: int, deadline: float) -> None:
        """Record the deliveries of the first messages of :meth:`offer`, also in the progress."""
        progress, offered, self._offered = self._progress, self._offered, []
        self._longest = max(2 * len(seqs), self._longest * 3 // 4)
        if isinstance(offered, list):
            for line, seq in zip(offered, seqs, strict=False):
                self._take_from(line, seq)
                progress.next_seq = max(progress.next_seq, seq + 1)
                progress.delivered(seq, now, deadline)
            return
        seen, keys, blocked = offered
        end = bisect_right(seen, seqs[-1])
        del blocked[bisect_left(blocked, end) :]
        self._pass(seen, keys, blocked, end)
        self._keys.delivered_all(seqs, _without(keys[:end], blocked), now, deadline)
        self._turns = None

    # the messages in the lines

    @property
    def has_lines(self) -> bool:
        """Whether the cursor has passed messages that are not delivered."""
        return bool(self._progress.marks)

    @property
    def held_back(self) -> int:
        """About the number of messages that wait because their keys have no room."""
        return self.left

    @property
    def num_lines(self) -> int:
        """The number of lines, loaded or not."""
        return len(self._progress.marks)

    @property
    def deliveries(self) -> Container[int] | None:
        """The pending messages, unless the cursor has passed no undelivered one."""
        return self._progress.pending if self.has_lines else None

    def is_waiting(self, seq: int, subject: bytes) -> bool:
        """Whether a message that the cursor has passed is in a line."""
        if not subject or not self.has_lines or seq in self._progress.pending:
            return False
        if self._was_delivered(seq):
            return False
        (key,) = keys_of([subject], self.tokens)
        return self._first_of(key) <= seq and self._cursor.matches(subject)

    def outside_lines(self, seqs: Sequence[int]) -> list[int]:
        """Those of some selected messages that are before the known lines of their keys."""
        found = zip(seqs, map(self._lines.get, self._keys_at(seqs)), strict=True)
        return [seq for seq, line in found if line is None or seq < line.first]

    def _first_of(self, key: bytes) -> int:
        """The sequence of the mark of a key; that of the cursor if it has none."""
        if (line := self._lines.get(key)) is not None:
            return line.first
        end = self._cursor.seq
        return self._firsts.get(mark_of(key, self.tokens), end) if self._firsts else end

    def problem(self) -> str:
        """Why the order does not apply to all messages; ``""`` if it does."""
        return ""

    def info(self) -> dict[str, Any]:
        """Its fields in ``ConsumerInfo``."""
        held = self._keys.held
        longest = [
            {
                "key": line.key.decode(errors="replace"),
                "num_pending": line.count,
                "num_ack_pending": held.get(line.key, 0),
                "next_seq": line.first,
            }
            for line in islice(self._lines.values(), LISTED)
        ]
        waiting = {"num_keys": len(self._lines), "num_pending": self.left, "longest": longest}
        return {"waiting_keys": waiting}

    # notifications from the cursor

    def removing(
        self, seqs: Sequence[int], subjects: Callable[[], Mapping[bytes, Sequence[int]]]
    ) -> None:
        """Messages are being removed, see ``IStreamObserver``."""
        cursor = self._cursor
        if not self.has_lines or not self._progress.floor[1] < seqs[-1] or seqs[0] >= cursor.seq:
            return
        found = subjects()
        for subject, key in zip(found, keys_of([*found], self.tokens), strict=True):
            if not (key in self._lines or self._firsts) or not cursor.matches(subject):
                continue
            own = found[subject]
            if self._delivered:
                own = [seq for seq in own if seq not in self._delivered]
            if own := own[bisect_left(own, self._first_of(key)) : bisect_left(own, cursor.seq)]:
                self._add_gaps({own[0]: mark_of(key, self.tokens)})
                if self._loading is not None:
                    own = own[: bisect_left(own, self._uncounted)]
                if own and key in self._lines:
                    self._remove(self._lines[key], own)

    def _remove(self, line: KeyLine, seqs: Sequence[int]) -> None:
        """Take messages out of a line. Its mark moves later, after the store has the removal."""
        line.count -= len(seqs)
        self.left -= len(seqs)
        if known := {*seqs[: bisect_right(seqs, line.last)]}:
            old = line.seqs
            start, end = bisect_left(old, seqs[0]), bisect_right(old, seqs[-1])
            kept = array("q", filterfalse(known.__contains__, old[start:end]))
            line.seqs = old[:start] + kept + old[end:]
            self._known -= len(old) - len(line.seqs)
        self._ready.pop(line.key, None)
        self._changed[line.key] = line

    def purged(self) -> None:
        """Any messages may have been removed."""
        self._reload()
        if self.has_lines and not self._stream.commits.idle:
            self._add_gaps(self._progress.marks)

    def _add_gaps(self, marks: Mapping[int, int]) -> None:
        commits = self._stream.commits
        number = commits.begun + 1
        if number not in self._gaps:
            self._gaps = {each: gaps for each, gaps in self._gaps.items() if each > commits.durable}
        self._gaps.setdefault(number, {}).update(marks)

    def reverted(self) -> None:
        """The store has lost changes, and the cursor and the progress have taken account of that.
        Each key returns to the first message that it has skipped because of a lost removal."""
        progress, end = self._progress, self._cursor.seq
        lost = [number for number in self._gaps if number >= self._stream.commits.failed_last]
        back = {seq: mark for each in lost for seq, mark in self._gaps.pop(each).items()}
        if back or end < self._passed:
            progress.drop(back)
            marks = {**progress.marks, **back}
            progress.marks = {seq: mark for seq, mark in marks.items() if seq < end}
            lowest = min(progress.marks, default=end)
            progress.floor = progress.floor[0], min(progress.floor[1], lowest - 1)
            progress.remember(())
            self._passed = end
            self._reload()
        else:
            self._reconsider()


def _without(items: list[Any], positions: list[int]) -> list[Any]:
    """Remove the items at some ascending positions from a list, and return it."""
    for at in reversed(positions):
        del items[at]
    return items
