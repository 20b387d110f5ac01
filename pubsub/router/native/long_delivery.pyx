# cython: language_level=3, boundscheck=False, wraparound=False, cdivision=True
"""The delivery of one message in slices of a turn; :mod:`backlog` decides when.

A subscription that ends in between gets nothing more; one that begins after the first slice does
not get this message.
"""

from cpython.ref cimport PyObject
from libc.stdint cimport uint64_t
from libc.stdlib cimport calloc, free, malloc
from libc.string cimport memcpy

from pubsub.router.native.deferred_free cimport assign_object, begin_unfinished, end_unfinished
from pubsub.router.native.hashing cimport hash_bytes
from pubsub.router.native.long_matching cimport free_matching, match_more, start_matching
from pubsub.router.native.matching cimport peek
from pubsub.router.native.output cimport block_data, new_block, release_block
from pubsub.router.native.server_delivery cimport (
    collect_targets, free_targets, send_to_targets, start_targets,
)
from pubsub.router.native.types cimport SHARED_PAYLOAD, Account, Conn, Core, Message, Result, Via


cdef LongDelivery* new_delivery(Account* account, Conn* origin, Message* m) except NULL:
    """A delivery that has not begun. It borrows from the message until :c:func:`own_message`."""
    cdef Core* core = account.core
    cdef LongDelivery* delivery = <LongDelivery*>calloc(1, sizeof(LongDelivery))
    if delivery == NULL:
        raise MemoryError("no memory for a delivery")
    delivery.account = account
    core.long_deliveries += 1
    delivery.origin = origin
    delivery.message = m[0]
    if core.trace != NULL:
        (<object>core.trace).hold()
        assign_object(&delivery.trace, <object>core.trace)
    return delivery


cdef void begin_delivery(LongDelivery* delivery, uint64_t since, Result* result) noexcept:
    """Keep the subscriptions of the message in memory from now on.

    :param since: ``core.deferred_total`` before the matching.
    :param result: the result of matching; NULL if matching takes long, too.
    """
    begin_unfinished(delivery.account.core, &delivery.unfinished, since)
    delivery.begun = True
    delivery.result = result
    if result != NULL:
        start_targets(&delivery.targets, delivery.origin, result, &delivery.message)


cdef bint deliver_slice(LongDelivery* delivery) except -1:
    """Match, then deliver, until the slice is over: whether the delivery is finished.

    The caller has called ``enter_delivery``.
    """
    cdef Core* core = delivery.account.core
    cdef PyObject* before = core.trace
    cdef uint64_t since = core.deferred_total
    if not delivery.begun:
        begin_delivery(
            delivery, since, peek(delivery.account, delivery.message.subject, delivery.message.slen)
        )
    core.trace = delivery.trace
    try:
        return match_and_send(core, delivery)
    finally:
        core.trace = before


cdef bint match_and_send(Core* core, LongDelivery* delivery) except -1:
    cdef Message* m = &delivery.message
    if m.size >= SHARED_PAYLOAD and m.block == NULL:
        own_payload(delivery)
        m.block = delivery.payload
    if delivery.result == NULL:
        if delivery.matching == NULL:
            own_message(delivery)
            delivery.matching = start_matching(
                delivery.account, m.subject, m.slen,
                hash_bytes(m.subject, m.slen, &core.hash_key),
            )
        delivery.result = match_more(delivery.matching)
        if delivery.result == NULL:
            return False
        free_matching(delivery.matching)
        delivery.matching = NULL
        start_targets(&delivery.targets, delivery.origin, delivery.result, m)
    delivery.targets.units = 1 + (m.size >> 9)
    if not collect_targets(core, delivery.origin, delivery.result, m, &delivery.targets):
        return False
    send_to_targets(core, delivery.origin, delivery.result, m, &delivery.targets)
    return True


cdef void free_delivery(LongDelivery* delivery) noexcept:
    """Free a delivery, finished or not. This can run Python code."""
    cdef object trace = None if delivery.trace == NULL else <object>delivery.trace
    # This reference keeps destructors from running before the delivery is freed.
    cdef object borrowed = None if delivery.borrowed == NULL else <object>delivery.borrowed
    delivery.account.core.long_deliveries -= 1
    if delivery.begun:
        end_unfinished(delivery.account.core, &delivery.unfinished)
    free_matching(delivery.matching)
    free_targets(&delivery.targets)
    if delivery.payload != NULL:
        release_block(delivery.payload)
    assign_object(&delivery.trace, None)
    assign_object(&delivery.borrowed, None)
    free(delivery.text)
    free(delivery)
    if trace is not None:
        trace.finish()


# --- a message that has to wait ------------------------------------------------------------

cdef int own_payload(LongDelivery* delivery) except -1:
    """Keep the payload: share its block, or copy it."""
    cdef Message* m = &delivery.message
    cdef size_t size = <size_t>m.size + 2
    if delivery.payload != NULL:
        return 0
    if m.block != NULL:
        delivery.payload = m.block
        m.block.refs += 1
        return 0
    delivery.payload = new_block(size)
    memcpy(block_data(delivery.payload), m.payload, size)
    m.payload = block_data(delivery.payload)
    return 0


cdef const char* copy_field(char** at, const char* text, int n) noexcept:
    """Copy a field to ``at``, which moves on; its new place. An empty field may have no value."""
    cdef char* start = at[0]
    if n:
        memcpy(start, text, n)
        at[0] += n
    return start


cdef int own_message(LongDelivery* delivery) except -1:
    """Copy all that the message borrows from its publisher, and from the imports on its way."""
    cdef Message* m = &delivery.message
    cdef size_t hops = 0 if m.via == NULL else m.via.hops
    cdef size_t size = 1 + m.slen + m.rlen + m.hdb_len + m.szb_len + m.qlen + m.olen
    cdef char* at
    if delivery.text != NULL:
        return 0
    own_payload(delivery)
    at = <char*>malloc(hops * sizeof(Via) + size)
    if at == NULL:
        raise MemoryError("no memory for a message")
    delivery.text = at
    delivery.size = sizeof(LongDelivery) + size + m.size
    if hops:
        own_path(delivery, <Via*>at)
        at += hops * sizeof(Via)
    m.subject = copy_field(&at, m.subject, m.slen)
    m.reply = copy_field(&at, m.reply, m.rlen)
    m.hdb = copy_field(&at, m.hdb, m.hdb_len)
    m.szb = copy_field(&at, m.szb, m.szb_len)
    m.queues = copy_field(&at, m.queues, m.qlen)
    m.origin = copy_field(&at, m.origin, m.olen)
    return 0


cdef int own_path(LongDelivery* delivery, Via* copy) except -1:
    """Copy the imports that the message has passed through, which are on the stack."""
    cdef Via* via = delivery.message.via
    delivery.message.via = copy
    while via != NULL:
        copy[0] = via[0]
        via = via.up
        copy.up = NULL if via == NULL else copy + 1
        # Exports are compared by address, so no other object may get it.
        hold(delivery, <object>copy.export)
        copy += 1
    return 0


cdef int hold(LongDelivery* delivery, object borrowed) except -1:
    """Keep an object alive until the delivery is freed."""
    if delivery.borrowed == NULL:
        assign_object(&delivery.borrowed, [])
    (<list>delivery.borrowed).append(borrowed)
    return 0
