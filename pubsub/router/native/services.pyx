# cython: language_level=3, boundscheck=False, wraparound=False, cdivision=True
"""Requests to imported services, and the way back of their answers.

A service import is a subscription of role SERVICE in the importing account. What reaches it is
published in the exporting account: with the service's subject, with a reply that leads back
(``_R_.<account>.<token>``), and with a header that describes the requester. There, one wildcard
subscription of role ANSWERS receives all answers. Each is looked up among the waiting requests, and
published on the requester's reply subject. (nats-server: ``processServiceImport``.)

No Python code runs for a plain import: subject, reply subject and header are cached or made here.
"""

from cpython.ref cimport PyObject
from libc.stdint cimport uint64_t
from libc.string cimport memcmp

from pubsub.router.on_behalf import with_mark
from pubsub.router.requester_info import describe_requester, with_reply, with_requester_info
from pubsub.wire.traces import disable_trace

from pubsub.router.native.deferred_free cimport assign_object
from pubsub.router.native.delivery cimport map_in_account, match_and_deliver
from pubsub.router.native.faults cimport log_failure
from pubsub.router.native.hashing cimport hash_bytes
from pubsub.router.native.headers cimport replace_headers
from pubsub.router.native.imports cimport PendingRequest, ServiceImport
from pubsub.router.native.index cimport insert
from pubsub.router.native.interest cimport notify_added
from pubsub.router.native.large_dicts cimport HashParts
from pubsub.router.native.on_behalf cimport drops_renamed, is_on_behalf
from pubsub.router.native.output cimport monotonic, release_block
from pubsub.router.native.pending_requests cimport abandon, add_pending, pop_pending
from pubsub.router.native.prefixes cimport import_reply
from pubsub.router.native.random_choice cimport random_word
from pubsub.router.native.restrictions cimport is_from_restricted
from pubsub.router.native.text cimport starts_with
from pubsub.router.native.types cimport (
    ANSWERS, ENCODED_ACK, ON_BEHALF, PARSED, SUPERCLUSTER, Account, Block, Conn, Core, Message, Sub,
    Via,
)

cdef enum:
    SINGLETON = 0
    # Maximum number of imports of one message: ends cycles between accounts with unknown exports.
    MAX_HOPS = 32

cdef bytes INFO_HEADER = b"NATS/1.0\r\nNats-Request-Info: "
cdef bytes BLANK_LINE = b"\r\n\r\n"


cdef bytes new_reply(Account* exporter):
    """A reply subject for a service; before the first one, the account subscribes to answers."""
    cdef bytes subject
    cdef Conn* agent
    cdef Sub* sub
    if exporter.reply_prefix == NULL:
        assign_object(&exporter.reply_prefix, b"_R_." + random_word(exporter.core, 6) + b".")
        subject = <bytes>exporter.reply_prefix + b">"
        agent = <Conn*><size_t>(<object>exporter.core.router).agent_address(<object>exporter.name)
        sub = insert(
            agent, subject, <int>len(subject), b"", 0, b"_R_", 3,
            hash_bytes(b"_R_", 3, &exporter.core.hash_key), True,
        )
        sub.role = ANSWERS
        notify_added(sub)
    return <bytes>exporter.reply_prefix + random_word(exporter.core, 8)


cdef bytes remember_request(
    Account* exporter, Account* importer, ServiceImport service, bytes reply, object token
):
    """Store that an answer in ``exporter`` goes to ``reply`` in ``importer``."""
    cdef PendingRequest pending = PendingRequest.__new__(PendingRequest)
    cdef bytes service_reply = new_reply(exporter)
    if token is not None and exporter.core.tracker != NULL:
        # shows the responder's server that the request is measured
        service_reply += <bytes>(<object>exporter.core.tracker).mark
    pending.importer = importer
    pending.service = service
    pending.reply = reply
    pending.token = token
    pending.since = monotonic()
    add_pending(exporter, service_reply, pending)
    return service_reply


# --- the requester ----------------------------------------------------------------------

cdef bytes requester_info(Conn* origin, bint detailed):
    """The description of a requester by its handler, cached until it changes."""
    cdef PyObject** kept = &origin.detailed_request_info if detailed else &origin.request_info
    cdef bytes answer
    if kept[0] != NULL:
        return <bytes>kept[0]
    try:
        answer = (<object>origin.handler).request_info(detailed)
        if answer is None:
            answer = b""
    except Exception:
        log_failure("describing a requester")
        answer = b""
    assign_object(kept, answer)
    return answer


cdef bytes forwarded_requester_info(Conn* origin, Via* here, Account* importer):
    """The same for a service behind another import, or with the location of the requester."""
    cdef tuple kind = (
        bool(here.share), bool(here.located), "" if importer == NULL else <object>importer.name
    )
    cdef dict known
    cdef bytes answer
    if origin.forwarded_request_info == NULL:
        assign_object(&origin.forwarded_request_info, {})
    known = <dict>origin.forwarded_request_info
    answer = known.get(kind)
    if answer is None:
        try:
            answer = describe_requester((<object>origin.handler).request_info, *kind)
        except Exception:
            log_failure("describing a requester")
            answer = b""
        # If the call has cleared the cache, this entry goes to the old one and is lost as well.
        known[kind] = answer
    return answer


cdef bytes with_own_reply(bytes info, Account* importer, Message* m, Message* request):
    """The description; for a part of a fast batch or a pull request, see ``with_reply``.

    :param request: ``m`` on the other side of the import.
    """
    cdef PendingRequest pending
    cdef bytes own = m.reply[:m.rlen]
    cdef int hdr = m.hdr if m.hdr > 0 else 0
    cdef Via* via = m.via
    while via != NULL and importer.expected_answers != NULL:
        pending = (<HashParts>importer.expected_answers).find(own, None)
        if pending is None:
            break
        importer, own, via = pending.importer, pending.reply, via.up
    if (
        own.endswith(b".$FI")
        or starts_with(request.subject, request.slen, b"$JS.API.CONSUMER.MSG.NEXT.", 26)
        or (
            starts_with(request.subject, request.slen, b"$JS.ACK.", 8)
            and starts_with(m.payload + hdr, m.size - hdr, b"+NXT", 4)
        )
    ):
        return with_reply(info, own)
    return info


cdef Block* add_requester_info(Message* m, bytes info, char* digits) except NULL:
    """The message with the header about its requester, in a new block."""
    if m.hdr > 0:
        # A client may have set this header to pretend to be another one.
        return replace_headers(m, with_requester_info(<bytes>m.payload[:m.hdr], info), digits)
    return replace_headers(m, INFO_HEADER + info + BLANK_LINE, digits)


cdef bint may_import(ServiceImport service, Message* m, Via* here) noexcept:
    """Whether a message has not passed through that export before; fills in ``here``."""
    cdef PyObject* export = <PyObject*>service.export
    cdef Via* before = m.via
    if before != NULL and before.hops >= MAX_HOPS:
        return False
    while before != NULL:
        if before.export == export and service.export is not None:
            return False
        before = before.up
    here.up = m.via
    here.export = export
    here.hops = 1 if m.via == NULL else m.via.hops + 1
    here.share = m.via != NULL and m.via.share
    here.located = m.via != NULL and m.via.located
    return True


# --- requests ---------------------------------------------------------------------------

cdef int forward_request(Core* core, Conn* origin, Sub* sub, Message* m) except -1:
    """Forward a message to the exporting account; the number of deliveries there."""
    cdef ServiceImport service = <ServiceImport>sub.extra
    # before a mapper, which can end the import
    cdef Account* importer = sub.conn.account
    cdef Via here
    if origin != NULL and origin.capabilities & SUPERCLUSTER:
        return 0  # the server that sent it has forwarded it already
    if not may_import(service, m, &here):
        return 0
    sub.delivered += 1
    cdef bytes subject = subject_of_service(service, m)
    if drops_renamed(importer, origin, m, subject):
        return 0
    if core.trace != NULL:
        return forward_traced_request(core, origin, service, importer, m, &here, subject)
    return send_request(core, origin, service, importer, m, &here, subject)


cdef int send_request(
    Core* core, Conn* origin, ServiceImport service, Account* importer, Message* m, Via* here,
    bytes subject,
) except -1:
    """Publish a request in the exporting account.

    :param subject: the subject there; None for the same.
    """
    cdef Message request = m[0]
    cdef bytes reply = None
    cdef bytes info = b""
    cdef Block* block = NULL
    cdef char digits[48]
    cdef int delivered
    cdef object token = None
    # No service gets the request if it is only traced, so there is no answer.
    cdef bint only = core.trace != NULL and (<object>core.trace).only
    if m.via == NULL:
        # The first import is that of the requester: later ones must not disclose more.
        here.share = service.share
    if not here.share and (service.share or service.located):
        here.located = True
    request.via = here
    request.answer = False
    request.any_queue = True
    request.gateway_flags = m.gateway_flags & ENCODED_ACK
    # The new reply subject no longer shows that the user is restricted.
    cdef bint is_restricted = is_from_restricted(origin, m)
    if is_restricted or is_on_behalf(origin, m):
        request.gateway_flags |= ON_BEHALF
    if subject is not None:
        request.subject = subject
        request.slen = <int>len(subject)
    if service.account.is_system and request.slen >= 5 and not memcmp(request.subject, b"$NRG.", 5):
        return 0
    if service.observer is not None and not only:
        token = measure_request(service, origin, m)
    import_reply(&request)
    if m.rlen and not starts_with(request.reply, request.rlen, b"$JS.ACK.", 8):
        reply = remember_request(service.account, importer, service, <bytes>m.reply[:m.rlen], token)
        request.reply = reply
        request.rlen = <int>len(reply)
    if origin != NULL and origin.capabilities & PARSED:
        if m.via == NULL and not here.located:
            info = requester_info(origin, here.share)
        else:
            info = forwarded_requester_info(origin, here, NULL if m.via == NULL else importer)
        if info and m.rlen:
            info = with_own_reply(info, importer, m, &request)
    try:
        if info and is_restricted and m.rlen and starts_with(
            request.subject, request.slen, b"$JS.", 4
        ):
            headers = with_requester_info(<bytes>m.payload[:max(m.hdr, 0)], info)
            block = replace_headers(&request, with_mark(headers), digits)
        elif info:
            block = add_requester_info(&request, info, digits)
        delivered = match_and_deliver(core, service.account, origin, &request)
    finally:
        if block != NULL:
            release_block(block)
    if reply is not None and (delivered == 0 or only):
        abandon(service.account, reply, "no responders")
    return delivered


cdef bytes subject_of_service(ServiceImport service, Message* m):
    """The subject on which the exporting account gets a request; None for the same."""
    cdef bytes subject = service.map(m.subject, m.slen)
    if service.account.mapper == NULL:
        return subject
    return map_in_account(
        service.account, <bytes>m.subject[:m.slen] if subject is None else subject
    )


cdef int forward_traced_request(
    Core* core, Conn* origin, ServiceImport service, Account* importer, Message* m, Via* here,
    bytes subject,
) except -1:
    """As :c:func:`send_request`. The trace ends here unless the service allows traces."""
    cdef PyObject* trace = core.trace
    cdef bytes before = m.subject[:m.slen]
    cdef bytes headers = m.payload[:m.hdr]
    cdef Message changed = m[0]
    cdef char digits[48]
    cdef Block* block
    (<object>trace).imported(
        <object>service.account.name, before, before if subject is None else subject
    )
    if service.allow_trace:
        headers = (<object>trace).continue_in(<object>service.account.name, headers)
    elif (<object>trace).only:
        return 0
    else:
        headers = disable_trace(headers)
    block = replace_headers(&changed, headers, digits)
    if not service.allow_trace:
        core.trace = NULL
    try:
        return send_request(core, origin, service, importer, &changed, here, subject)
    finally:
        core.trace = trace
        release_block(block)


cdef object measure_request(ServiceImport service, Conn* origin, Message* m):
    cdef bytes headers = m.payload[:m.hdr] if m.hdr > 0 else b""
    link = None if origin == NULL else <object>origin.link
    try:
        return service.observer.requested(link, <bytes>m.reply[:m.rlen], headers)
    except Exception:
        log_failure("measuring a service")
        return None


# --- answers ----------------------------------------------------------------------------

cdef int forward_answer(Core* core, Conn* origin, Sub* sub, Message* m) except -1:
    """Forward an answer to the account of the requester; the number of deliveries there."""
    cdef Account* exporter = sub.conn.account
    cdef PendingRequest pending
    cdef Message answer = m[0]
    cdef bytes service_reply = m.subject[:m.slen]
    cdef bytes reply
    cdef Via here
    cdef int delivered
    cdef bint last
    if exporter.expected_answers == NULL:
        return 0
    found = (<HashParts>exporter.expected_answers).find(service_reply, None)
    if found is None:
        return 0
    pending = <PendingRequest>found
    if not may_import(pending.service, m, &here):
        return 0
    if monotonic() - pending.since > pending.service.threshold:
        # Expired requests have not been removed yet.
        abandon(exporter, service_reply, "timeout")
        return 0
    if core.trace != NULL:
        return forward_traced_answer(core, origin, sub, m, pending)
    answer.via = &here
    answer.answer = answer.any_queue = True
    answer.gateway_flags = m.gateway_flags & ENCODED_ACK
    if pending.token is not None:
        token, pending.token = pending.token, None
        try:
            pending.service.observer.answered(
                token, None if origin == NULL else <object>origin.link, service_reply
            )
        except Exception:
            log_failure("measuring a service")
    answer.subject = pending.reply
    answer.slen = <int>len(pending.reply)
    reply = None
    import_reply(&answer)
    if m.rlen and not starts_with(answer.reply, answer.rlen, b"$JS.ACK.", 8):
        # The answer is a request in the other direction.
        reply = remember_request(
            pending.importer, exporter, pending.service, <bytes>m.reply[:m.rlen], None
        )
        answer.reply = reply
        answer.rlen = <int>len(reply)
    last = pending.service.response == SINGLETON or m.size == 0
    if last:
        # before it is delivered, since the requester can send the next request at once
        pop_pending(exporter, service_reply)
    sub.delivered += 1
    delivered = match_and_deliver(core, pending.importer, origin, &answer)
    if delivered == 0:
        pop_pending(exporter, service_reply)
        if reply is not None:
            abandon(pending.importer, reply, "no responders")
    elif not last:
        pending.since = monotonic()
    return delivered


cdef int forward_traced_answer(
    Core* core, Conn* origin, Sub* sub, Message* m, PendingRequest pending
) except -1:
    """As :c:func:`forward_answer`. The trace ends here, since another account begins."""
    cdef PyObject* trace = core.trace
    cdef Message changed = m[0]
    cdef char digits[48]
    cdef Block* block
    (<object>trace).imported(
        <object>pending.importer.name, <bytes>m.subject[:m.slen], pending.reply
    )
    if (<object>trace).only:
        return 0
    block = replace_headers(&changed, disable_trace(<bytes>m.payload[:m.hdr]), digits)
    core.trace = NULL
    # The subscription still exists: an account never ends that to its answers.
    try:
        return forward_answer(core, origin, sub, &changed)
    finally:
        core.trace = trace
        release_block(block)
