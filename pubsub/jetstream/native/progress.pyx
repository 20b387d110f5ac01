# cython: language_level=3, boundscheck=False, wraparound=False, cdivision=True
"""Updates the progress of a consumer for many messages at once.

These are compiled versions of methods in ``consumers/progress.py`` and
``store/files/consumers.py``, and use the same objects. Stores other than files and memory are
called for each message.
"""

from heapq import heappush

from libc.stdint cimport uint64_t

from pubsub.jetstream.store.files.consumers import MOST_ACKNOWLEDGED, FileConsumer
from pubsub.jetstream.store.files.runs import add_delivered
from pubsub.jetstream.store.memory import MemoryConsumer
from pubsub.store_interfaces import PendingAck

from pubsub.jetstream.native.named_pairs cimport named_pair
from pubsub.router.native.large_dicts cimport RangeParts, find_seq, low_bits, put_seq, take_seq


cdef class PendingDelivery:
    """A delivered message that is not acknowledged yet."""

    def __init__(self, consumer_seq, time, deadline):
        self.consumer_seq = consumer_seq
        self.time = time
        self.deadline = deadline


def delivered_all(progress, list seqs not None, now, double deadline):
    """Record the deliveries of new messages, like ``Progress.delivered`` for each."""
    cdef RangeParts pending = progress.pending
    cdef uint64_t consumer_seq = progress.consumer_seq
    cdef uint64_t seq
    cdef uint64_t time = now
    cdef PendingDelivery each
    store = progress._store
    # A message that was delivered before may have an acknowledgement in the same entry.
    cdef bint in_files = type(store) is FileConsumer and seqs[0] > store._delivered[1]
    cdef bint in_memory = type(store) is MemoryConsumer and seqs[0] > store._delivered[1]
    cdef RangeParts kept = store._pending if in_files or in_memory else None
    if in_files:
        keep_delivered(store, seqs, consumer_seq, now)
    elif in_memory:
        store._delivered = (consumer_seq + len(seqs), seqs[len(seqs) - 1])
    for key in seqs:
        seq = key
        consumer_seq += 1
        each = PendingDelivery.__new__(PendingDelivery)
        each.consumer_seq = consumer_seq
        each.time = time
        each.deadline = deadline
        put_seq(pending, seq, key, each)
        if kept is not None:
            number = consumer_seq
            put_seq(kept, seq, key, named_pair(PendingAck, number, now))
        else:
            store.delivered(consumer_seq, key, now, 1)
    progress.consumer_seq = consumer_seq
    heappush(progress._deadlines, (deadline, seqs[0], seqs[::-1]))


cdef int keep_delivered(store, list seqs, uint64_t consumer_seq, now) except -1:
    """Record deliveries of new messages for the next write.

    :param consumer_seq: that of the last delivery before them.
    """
    cdef list new = store._new
    cdef Py_ssize_t count = len(seqs)
    cdef Py_ssize_t start = 0
    cdef Py_ssize_t end
    cdef uint64_t first
    while start < count:
        first = seqs[start]
        end = start + 1
        # the sequences rise, so this range has no holes if its ends fit
        if <uint64_t>seqs[count - 1] == first + (count - 1 - start):
            end = count
        while end < count and <uint64_t>seqs[end] == first + (end - start):
            end += 1
        add_delivered(new, first, consumer_seq + start + 1, now, 1, end - start)
        start = end
    store._delivered = (consumer_seq + count, seqs[count - 1])
    store._changed[store.name] = store
    return 0


def acknowledge_all(progress, list seqs not None):
    """Acknowledge messages like ``Progress.acknowledge``; return those for which it is true."""
    cdef RangeParts pending = progress.pending
    cdef RangeParts counts = progress.counts
    again = progress._again
    cdef bint any_again = len(again)
    cdef list done = []
    cdef PendingDelivery known
    cdef PendingDelivery first
    cdef uint64_t floor = progress.floor[0]
    # whether the floor stays just before the first pending message, and is computed at the end
    cdef bint follows = False
    cdef bint any_pending = False
    for seq in seqs:
        known = take_seq(pending, low_bits(seq), seq)
        if counts.size and counts.take(seq, None) is not None and known is None:
            # it had reached ``max_deliver``
            done.append(seq)
        if any_again:
            again.discard(seq)
        if known is None:
            continue
        done.append(seq)
        any_pending = True
        if known.consumer_seq == floor + 1:
            follows = True
    if any_pending:
        if progress.keys is not None:
            progress.floor = progress.keys.finished(done)
        elif pending.size and follows:
            lowest = pending.first()
            first = <PendingDelivery?>pending[lowest]
            progress.floor = (first.consumer_seq - 1, lowest - 1)
        elif not pending.size:
            progress.floor = (progress.consumer_seq, progress.next_seq - 1)
    if done:
        keep_acknowledged(progress._store, done, progress.floor)
    return done


cdef int keep_acknowledged(store, list done, tuple floor) except -1:
    """Call ``IConsumerStore.acknowledged``."""
    cdef RangeParts kept
    cdef RangeParts redelivered
    if type(store) is not FileConsumer:
        store.acknowledged(done, floor)
        return 0
    kept = store._pending
    redelivered = store._redelivered
    for seq in done:
        take_seq(kept, low_bits(seq), seq)
        if redelivered.size:
            redelivered.take(seq, None)
    store._floor = floor
    store._acknowledged.update(done)
    if len(store._acknowledged) > MOST_ACKNOWLEDGED:
        store.write()
    store._changed[store.name] = store
    return 0


def skip_done(
    list seqs not None, RangeParts pending not None, again not None, double deadline
):
    """Remove messages from the end of ``seqs`` until one has this deadline; return if one has."""
    cdef PendingDelivery known
    while seqs:
        seq = seqs[len(seqs) - 1]
        known = find_seq(pending, low_bits(seq), seq)
        if known is not None and known.deadline == deadline and seq not in again:
            return True
        seqs.pop()
    return False
