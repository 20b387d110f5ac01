"""Changes of streams as plain values, which a store under test and a model both apply."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from random import Random
from typing import TYPE_CHECKING, Any, NamedTuple

from pubsub.jetstream.filters import make_filter
from pubsub.jetstream.store.memory import MemoryStream
from pubsub.store_interfaces import ConsumerProgress, PendingAck

if TYPE_CHECKING:
    from pubsub.store_interfaces import IStreamStore

__all__ = ["CREATED", "StoreCall", "History", "apply", "contents", "sequences"]

CREATED = 1_700_000_000_000_000_000

_SUBJECTS = (b"a.1", b"a.2", b"b", b"c." + "é".encode() * 400)
_FILTERS: tuple[list[str], ...] = ([], ["a.*"], ["b"], ["a.1", "c.>"], ["none"])
_HEADERS = (b"", b"NATS/1.0\r\nA: b\r\n\r\n")


class StoreCall(NamedTuple):
    """A call of a method of a stream, or of one of its consumers."""

    method: str
    arguments: tuple[Any, ...] = ()
    consumer: str = ""


def apply(stream: IStreamStore, change: StoreCall) -> object:
    """Make a change; return its result if that is a plain value."""
    if change.method == "together":
        with stream.together():
            return [apply(stream, each) for each in change.arguments]
    target = stream.consumers()[change.consumer][1] if change.consumer else stream
    result = getattr(target, change.method)(*change.arguments)
    return result if isinstance(result, int | bytes) else None


def contents(stream: IStreamStore, messages: Mapping[int, Any]) -> dict[str, Any]:
    """What a stream shows, by the names of its methods.

    :param messages: the results of ``load`` for the sequences that ``search`` finds.
    """
    found: dict[str, Any] = {"load": dict(messages), "lost": [*stream.lost]}
    for name in ("name", "config", "created", "first_seq", "last_seq", "messages", "subject_count"):
        found[name] = getattr(stream, name)
    found["size"] = stream.size - sum(stream.size_of(*each[2:]) for each in messages.values())
    probes = [stream.first_seq, (stream.first_seq + stream.last_seq) // 2, stream.last_seq + 1]
    times = [each.time + later for each in [*messages.values()][::7] for later in (0, 1)]
    filters = [make_filter(each) for each in _FILTERS]
    found["time_of"] = [stream.time_of(seq) for seq in probes]
    found["subject_of"] = [stream.subject_of(seq) for seq in probes]
    found["seq_at"] = [stream.seq_at(time) for time in times]
    found["subject_state"] = [stream.subject_state(each) for each in _SUBJECTS]
    found["subjects"] = [dict(stream.subjects(each)) for each in filters]
    found["oldest"] = [*stream.oldest(1)]
    for name in ("next_seq", "next_message", "last_message", "count"):
        found[name] = [getattr(stream, name)(each, seq) for each in filters for seq in probes]
    consumers = stream.consumers()
    found["consumers"] = {name: config for name, (config, _) in consumers.items()}
    found["progress"] = {name: _plain(kept.progress()) for name, (_, kept) in consumers.items()}
    return found


def sequences(stream: IStreamStore) -> Iterator[int]:
    """The sequences of all messages."""
    seq = 1
    while seq:
        found, seq = stream.search(None, seq, 50)
        yield from found


def _plain(progress: ConsumerProgress) -> ConsumerProgress:
    delivered, floor, pending, redelivered = progress
    return ConsumerProgress(
        (delivered[0], delivered[1]), (floor[0], floor[1]), dict(pending), dict(redelivered)
    )


class History:
    """Random changes of one stream, which are applied to a model in memory.

    :ivar results: what the model has returned for each change since the list was cleared.
    """

    def __init__(self, seed: int, name: str, first_seq: int = 1) -> None:
        self.name, self.first_seq = name, first_seq
        self.results: list[object] = []
        self._model: IStreamStore = MemoryStream(name, b"{}", CREATED, first_seq)
        self._random = Random(seed)
        self._time = CREATED

    def contents(self) -> dict[str, Any]:
        """What a store has to show after the changes so far."""
        return contents(self._model, {seq: self._model.load(seq) for seq in sequences(self._model)})

    def add(self, change: StoreCall) -> StoreCall:
        """Apply a change to the model, and return it."""
        self.results.append(apply(self._model, change))
        return change

    def message(self, size: int | None = None) -> StoreCall:
        """A change that appends a message. It is not applied."""
        choice = self._random.choice
        self._time += choice((0, 1, 1000))
        payload = self._random.randbytes(choice((0, 5, 100, 5000)) if size is None else size)
        return StoreCall("append", (self._time, choice(_SUBJECTS), choice(_HEADERS), payload))

    def changes(self, count: int) -> list[StoreCall]:
        """Apply random changes, and return them."""
        kinds = (self.message, self.message, self._of_stream, self._of_consumer, self._of_consumer)
        return [self.add(self._random.choice(kinds)()) for _ in range(count)]

    def _of_stream(self) -> StoreCall:
        random, model = self._random, self._model
        seqs = [*sequences(model)]
        seq = random.choice([*seqs, model.last_seq + 1])
        return random.choice(
            (
                StoreCall("together", tuple(self.message() for _ in range(5))),
                StoreCall("skip", (random.choice((1, 300)),)),
                StoreCall("remove", (seq, random.random() < 0.3)),
                StoreCall("remove_all", (seqs[1::3],)),
                StoreCall("remove_before", (min(seq, random.choice([*seqs, seq])),)),
                StoreCall("update", (b'{"n": %d}' % random.getrandbits(32),)),
            )
        )

    def _of_consumer(self) -> StoreCall:
        random, consumers = self._random, self._model.consumers()
        name, config = random.choice(("C", "d-é")), b'{"n": %d}' % random.getrandbits(32)
        if name not in consumers:
            return StoreCall("add_consumer", (name, config))
        (number, last), floor, pending, counts = consumers[name][1].progress()
        calls: list[tuple[Any, ...]] = [("update", config)]
        if seq := self._model.next_seq(None, last + 1):
            calls += [("delivered", number + 1, seq, self._time, 1)] * 6
            calls += [] if pending else [("passed", number + 1, seq)]
        if pending:
            seq = random.choice(sorted(pending))
            after = floor if len(pending) > 1 else (number, last)
            kept = {seq: PendingAck(pending[seq].consumer_seq, self._time + 1)}
            calls += [
                ("delivered", number + 1, seq, self._time, counts.get(seq, 1) + 1),
                ("acknowledged", [seq], after),
                ("given_up", seq, counts.get(seq, 1), after),
                ("replace", ConsumerProgress((number, last), floor, kept, {})),
            ]
        method, *arguments = ("destroy",) if random.random() < 0.05 else random.choice(calls)
        return StoreCall(method, tuple(arguments), name)
