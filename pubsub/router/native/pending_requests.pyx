# cython: language_level=3, boundscheck=False, wraparound=False, cdivision=True
"""Requests to imported services that have no answer yet, and their expiry.

A request is found in two ways: in the exporting account by the reply subject that the service
received, and in the importing account by the requester's reply subject, since the request can be
dropped when that has no subscriber any more. (nats-server: ``checkForReverseEntry``.)
"""

from itertools import islice

from libc.stdint cimport uint64_t

from pubsub.router.native.deferred_free cimport assign_object
from pubsub.router.native.faults cimport log_failure
from pubsub.router.native.imports cimport PendingRequest
from pubsub.router.native.large_dicts cimport HashParts
from pubsub.router.native.reach cimport reaches
from pubsub.router.native.types cimport Account

cdef enum:
    # Maximum number of requests that are checked when a subscription with wildcards ends, as in
    # nats-server; and of those that are abandoned for one reply subject. The others are checked
    # within a second.
    MAX_CHECKED = 64


cdef class Requests(HashParts):
    """Pending requests by reply subject."""

    def __dealloc__(self):
        cdef PendingRequest pending
        for part in self.parts.values() if self.parts is not None else ():
            for pending in part.values():
                pending.older = pending.newer = None

    cdef int shrunk(self, uint64_t number, dict part) except -1:
        # The only part would be created again for each request, if one waits at a time.
        return HashParts.shrunk(self, number, part) if self.divided else 0


cdef int add_pending(Account* exporter, bytes service_reply, PendingRequest pending) except -1:
    """Store a request: the service answers on ``service_reply`` in ``exporter``."""
    cdef Account* importer = pending.importer
    cdef HashParts requests
    if exporter.expected_answers == NULL:
        assign_object(&exporter.expected_answers, Requests())
    if importer.requests == NULL:
        assign_object(&importer.requests, Requests())
    (<HashParts>exporter.expected_answers).put(service_reply, pending)
    requests = <HashParts>importer.requests
    pending.exporter = exporter
    pending.service_reply = service_reply
    before = requests.find(pending.reply, None)
    if before is not None:
        pending.older = before
        (<PendingRequest>before).newer = pending
    requests.put(pending.reply, pending)
    exporter.core.pending_requests += 1
    return 0


cdef PendingRequest pop_pending(Account* exporter, bytes service_reply):
    """Remove a request; None if there is none with that reply subject."""
    cdef PendingRequest pending
    if exporter.expected_answers == NULL:
        return None
    found = (<HashParts>exporter.expected_answers).take(service_reply, None)
    if found is None:
        return None
    pending = <PendingRequest>found
    exporter.core.pending_requests -= 1
    if pending.older is not None:
        pending.older.newer = pending.newer
    if pending.newer is not None:
        pending.newer.older = pending.older
    elif pending.older is not None:
        (<HashParts>pending.importer.requests).put(pending.reply, pending.older)
    else:
        (<HashParts>pending.importer.requests).take(pending.reply, None)
    pending.older = pending.newer = None
    return pending


cdef str INTEREST_LOST = "interest lost"


cdef int abandon(Account* exporter, bytes reply, str reason) except -1:
    """Remove a request that gets no answer, and notify the observer of the service."""
    cdef PendingRequest pending = pop_pending(exporter, reply)
    if pending is not None and pending.token is not None:
        try:
            pending.service.observer.unanswered(pending.token, reason)
        except Exception:
            log_failure("measuring a service")
    if pending is not None and reason == INTEREST_LOST:
        abandon_all(exporter, reply)
    return 0


cdef int abandon_all(Account* importer, bytes reply) except -1:
    """Abandon the requests with this reply subject, and those that their services have sent."""
    cdef PendingRequest pending
    if importer.requests == NULL:
        return 0
    for _ in range(MAX_CHECKED):
        pending = (<HashParts>importer.requests).find(reply, None)
        if pending is None:
            break
        abandon(pending.exporter, pending.service_reply, INTEREST_LOST)
    return 0


cdef bint abandon_if_outdated(Account* exporter, bytes service_reply, double now) except -1:
    """Abandon a request that has expired, or whose requester is gone; whether it was."""
    cdef PendingRequest pending = (<HashParts>exporter.expected_answers).find(service_reply, None)
    if pending is None:
        return False
    if now - pending.since > pending.service.threshold:
        abandon(exporter, service_reply, "timeout")
    elif not reaches(pending.importer, pending.reply, b"", True):
        abandon(exporter, service_reply, INTEREST_LOST)
    else:
        return False
    return True


cdef list pending_answers(Account* exporter, int limit):
    """The requests that wait for an answer, as IRouter.pending_answers returns them."""
    cdef PendingRequest pending
    cdef list found = []
    if exporter.expected_answers == NULL:
        return found
    # a copy, since a new tuple can cause a garbage collection, which may run Python code
    for service_reply in list(islice(<HashParts>exporter.expected_answers, limit)):
        pending = (<HashParts>exporter.expected_answers).find(service_reply, None)
        if pending is None:
            continue
        found.append((
            service_reply, <str>pending.importer.name, pending.reply, bool(pending.service.share),
            pending.token is not None, pending.service.export,
        ))
    return found


cdef int abandon_unsubscribed(Account* account, bytes subject) except -1:
    """After a removed subscription: abandon the requests whose answers have no subscriber."""
    cdef HashParts requests
    cdef list replies
    if account.requests == NULL or (<HashParts>account.requests).size == 0:
        return 0
    requests = <HashParts>account.requests
    if subject in requests:
        replies = [subject]
    elif b"*" not in subject and b">" not in subject or len(requests) > MAX_CHECKED:
        return 0
    else:
        replies = list(requests)
    for reply in replies:
        if not reaches(account, reply, b"", True):
            abandon_all(account, reply)
    return 0
