# cython: language_level=3, boundscheck=False, wraparound=False, cdivision=True
"""The accounts of a router: their structures, mappings, imports and the answers they wait for."""

from weakref import WeakValueDictionary

cimport cython
from cpython.ref cimport Py_INCREF, PyObject
from libc.stdint cimport uint32_t, uint64_t
from libc.stdlib cimport free

from pubsub.interfaces import PeerKind, TrafficCounters
from pubsub.router.native.reach import wildcard_interest
from pubsub.values.links import TURN

from pubsub.router.native.backlog cimport waiting_numbers
from pubsub.router.native.deferred_free cimport (
    assign_object, enter_delivery, exit_delivery, free_deferred,
)
from pubsub.router.native.descriptions cimport describe_matching
from pubsub.router.native.hashing cimport hash_bytes
from pubsub.router.native.imports cimport AccountMapping, ServiceImport
from pubsub.router.native.index cimport (
    convert_to_service, find_sid, free_account, insert, new_account, remove, subject_of,
)
from pubsub.router.native.interest cimport end_shadows, end_subscription, subscriptions_by_age
from pubsub.router.native.large_dicts cimport HashParts
from pubsub.router.native.output cimport monotonic
from pubsub.router.native.pending_requests cimport abandon_if_outdated, pending_answers
from pubsub.router.native.permissions cimport Decisions
from pubsub.router.native.reach cimport notify_reach, reaches
from pubsub.router.native.scheduler cimport serve_waiting
from pubsub.router.native.shadows cimport add_shadows
from pubsub.router.native.text cimport classify_pattern
from pubsub.router.native.turns cimport UNITS, plan_turn, set_units
from pubsub.router.native.types cimport (
    ROUTE_KIND, SERVER, SERVICE, Account, Conn, Node, Sub, Traffic,
)

cdef extern from "Python.h":
    Py_ssize_t references "Py_REFCNT"(PyObject*)

cdef enum:
    # Places of the tables that are looked into for the fan-out: a random sample where there are
    # more. To check those of a million subjects would take a tenth of a second.
    SAMPLE = 16384
    # Pending requests that are checked in one step.
    CHECKED_AT_ONCE = 16

NO_MESSAGES = range(0)


@cython.no_gc_clear
cdef class NativeAccounts:
    """The part of :class:`engine.NativeRouter` that is about accounts."""

    def __cinit__(self, *arguments):
        self.core.router = <PyObject*>self
        self._retired = []
        self.core.retired = <PyObject*>self._retired
        set_units(&self.core, UNITS)
        self._accounts = {}
        self.core.empty_account = new_account(&self.core, "")
        self._removed = new_account(&self.core, "")
        self._decisions = WeakValueDictionary()
        self._account_mappings = {}
        self._system = "$SYS"
        self._links = set()

    def __dealloc__(self):
        # Links hold a reference to their router: none is left.
        for address in self._accounts.values():
            free_account(<Account*><size_t>address)
        if self.core.empty_account != NULL:
            free_account(self.core.empty_account)
        if self._removed != NULL:
            free_account(self._removed)

    cdef Conn* conn_of(self, object link) except NULL:
        raise NotImplementedError("the router knows its links")

    cdef int release_router(self, object link) except -1:
        raise NotImplementedError("the router knows its links")

    cdef Account* account_for(self, str name) except NULL:
        address = self._accounts.get(name)
        if address is None:
            address = <size_t>new_account(&self.core, name)
            self._accounts[name] = address
            (<Account*><size_t>address).is_system = name == self._system
        return <Account*><size_t>address

    def share_turns(self, scheduler, double turn=TURN, int units=UNITS):
        self._scheduler = scheduler
        self.core.scheduler = NULL if scheduler is None else <PyObject*>scheduler
        self.core.turn = turn
        set_units(&self.core, units)

    def go_on(self):
        """Continue the work that earlier turns have left."""
        self.core.turn_planned = False
        self.flush()
        if self.core.unflushed == NULL:
            serve_waiting(&self.core)
            self.flush()
        if self.core.deferred_len and self.core.depth == 0:
            free_deferred(&self.core)
            if self.core.deferred_len and self.core.oldest == NULL:
                plan_turn(&self.core)

    def accounts(self):
        return list(self._accounts)

    def remove_account(self, str name):
        cdef Account* at
        cdef Sub* inbox
        address = self._accounts.get(name)
        # Deliveries borrow the accounts that they pass through.
        if address is None or self.core.depth or self.core.long_deliveries:
            return False
        at = <Account*><size_t>address
        if has_contents(at):
            return False
        self._account_mappings.pop((name, None, False), None)
        if references(at.token) > 1:
            return False
        if at.reply_prefix != NULL:
            inbox = find_sid(
                self.conn_of(<object>at.agent), b"_R_", 3,
                <uint32_t>hash_bytes(b"_R_", 3, &self.core.hash_key),
            )
            assign_object(&at.reply_prefix, None)
            if inbox != NULL:
                end_subscription(inbox)
            # A listener may have used the account.
            return self.remove_account(name)
        if at.agent != NULL and references(at.agent) > 1:
            return False
        del self._accounts[name]
        add_figures(self._removed, at)
        free_account(at)
        return True

    def account_counters(self, str account):
        cdef Account* at
        address = self._accounts.get(account)
        if address is None:
            return TrafficCounters(0, 0, 0, 0)
        at = <Account*><size_t>address
        return TrafficCounters(at.in_msgs, at.in_bytes, at.out_msgs, at.out_bytes)

    def linked_counters(self, str account, kind):
        cdef Traffic* of
        if not kind.capabilities & SERVER:
            raise ValueError(f"{kind!r} is no kind of link to a server")
        address = self._accounts.get(account)
        if address is None:
            return TrafficCounters(0, 0, 0, 0)
        of = &(<Account*><size_t>address).server_traffic[<int>kind - ROUTE_KIND]
        return TrafficCounters(of.in_msgs, of.in_bytes, of.out_msgs, of.out_bytes)

    def subscription_count(self, str account):
        address = self._accounts.get(account)
        return 0 if address is None else (<Account*><size_t>address).subscriptions

    def pending_answers(self, str account, int limit):
        address = self._accounts.get(account)
        return [] if address is None else pending_answers(<Account*><size_t>address, limit)

    def counters(self):
        cdef Account* at = self._removed
        total = [self.account_counters(name) for name in self._accounts]
        total.append((at.in_msgs, at.in_bytes, at.out_msgs, at.out_bytes))
        return TrafficCounters(*(sum(column) for column in zip(*total)))

    def stats(self):
        cdef Account* at
        cdef Node* node
        cdef size_t i
        cdef size_t fanout
        cdef size_t most = 0
        cdef size_t total = 0
        cdef size_t cached = 0
        cdef size_t seen = 0
        cdef size_t left = SAMPLE
        cdef uint64_t subs = 0, inserts = 0, removes = 0, matches = 0, hits = 0
        for address in [<size_t>self._removed, *self._accounts.values()]:
            at = <Account*><size_t>address
            subs += at.subscriptions
            inserts += at.inserts
            removes += at.removes
            matches += at.matches
            hits += at.hits
            cached += at.results
            for i in range(min(at.size, left)):
                left -= 1
                node = at.nodes[i]
                while node != NULL:
                    if node.result != NULL:
                        seen += 1
                        fanout = node.result.plain + node.result.groups
                        total += fanout
                        if fanout > most:
                            most = fanout
                    node = node.next
        return {
            "num_subscriptions": subs,
            "num_cache": cached,
            "num_inserts": inserts,
            "num_removes": removes,
            "num_matches": matches,
            "cache_hit_rate": <double>hits / <double>matches if matches else 0.0,
            "max_fanout": most,
            "avg_fanout": <double>total / <double>seen if seen else 0.0,
        }

    def set_mapper(self, str account, mapper):
        cdef Account* at = self.account_for(account)
        assign_object(&at.mapped_subjects, None if mapper is None else {})
        assign_object(&at.mapper, mapper)

    @property
    def system_account(self):
        return self._system

    @system_account.setter
    def system_account(self, str name):
        self._system = name
        for other, address in self._accounts.items():
            (<Account*><size_t>address).is_system = other == name

    def decisions(self, predicate, bint with_queue):
        """The cached results of a predicate, shared by all links that use it."""
        if predicate is None:
            return None
        # A Decisions keeps its predicate alive, so an id in here is that of a living one.
        cdef Decisions known = self._decisions.get(id(predicate))
        if known is None:
            known = Decisions(predicate, with_queue)
            known.key = self.core.hash_key
            self._decisions[id(predicate)] = known
        return known

    def account_mapping(self, str name, mapper, bint allow_trace=False):
        """An account with a mapper, shared by all subscriptions that use both."""
        cdef tuple key = (name, mapper, allow_trace)
        cdef AccountMapping mapping = self._account_mappings.get(key)
        if mapping is None:
            mapping = AccountMapping.__new__(AccountMapping)
            prepare(mapping, self.account_for(name), mapper, allow_trace)
            self._account_mappings[key] = mapping
        return mapping

    def use_traceparent(self, str account, bint on):
        self.account_for(account).traceparent = on

    def set_stream_imports(self, str account, imports):
        cdef Account* at = self.account_for(account)
        cdef Conn* conn
        assign_object(&at.imports, imports)
        self._account_mappings.clear()
        for link in sorted(self._links, key=link_order):
            conn = self.conn_of(link)
            if conn.account == at and conn.sid_count:
                conn.line_len = 0
                renew_shadows(conn)

    def account_address(self, str name):
        """Its structure; an ``Account*``."""
        return <size_t>self.account_for(name)

    def known_address(self, str name, bint make):
        """Likewise; without ``make`` the empty account, if there is none with this name."""
        address = self._accounts.get(name)
        if address is None:
            return <size_t>self.account_for(name) if make else <size_t>self.core.empty_account
        return address

    def agent_address(self, str account):
        """The link in ``account`` that owns its service imports and its backlog; a ``Conn*``."""
        cdef Account* at = self.account_for(account)
        if at.agent == NULL:
            link = self.attach(None, PeerKind.INTERNAL, 0, account)
            # An internal link: it is in no list, and keeps neither router nor account alive.
            self._links.discard(link)
            self.release_router(link)
            assign_object(&at.agent, link)
        return <size_t>self.conn_of(<object>at.agent)

    def set_service_imports(self, str account, routes):
        cdef Account* at = self.account_for(account)
        cdef Conn* agent
        cdef Sub** subs
        cdef size_t i
        cdef size_t count
        if at.agent == NULL and not routes:
            return
        agent = <Conn*><size_t>self.agent_address(account)
        subs = subscriptions_by_age(agent, agent.sid_count)
        count = agent.sid_count
        # No other code uses the agent, and no Python code runs here, so all of them exist.
        try:
            for i in range(count):
                if subs[i].role == SERVICE:
                    remove(subs[i])
        finally:
            free(subs)
        at.imports_services = bool(routes)
        for number, route in enumerate(routes):
            import_service(self, agent, b"%d" % number, route)
        notify_reach(&self.core, account)

    def expire_responses(self):
        cdef Account* at
        cdef int count = 0
        cdef int checked = 0
        # by name, since accounts may be removed between two steps
        for name in list(self._accounts):
            at = <Account*><size_t>self._accounts.get(name, 0)
            if at == NULL or at.expected_answers == NULL:
                continue
            token = <object>at.token
            parts = (<HashParts>at.expected_answers).parts
            for number in list(parts):
                for reply in list(parts.get(number, ())):
                    count += abandon_if_outdated(at, reply, monotonic())
                    checked += 1
                    if checked % CHECKED_AT_ONCE == 0:
                        yield
            del token
        return count

    def waiting_messages(self, str account):
        address = self._accounts.get(account)
        if address is None or not (<Account*><size_t>address).behind:
            return NO_MESSAGES
        return waiting_numbers(self.conn_of(<object>(<Account*><size_t>address).agent))

    def matching(self, str account, bytes subject):
        return describe_matching(self.account_for(account), subject, -1)

    def few_matching(self, str account, bytes subject, int most):
        return describe_matching(self.account_for(account), subject, max(most, 0))

    def has_interest(
        self, str account, bytes subject not None, bytes queue not None=b"", bint services=True
    ):
        address = self._accounts.get(account)
        return address is not None and reaches(<Account*><size_t>address, subject, queue, services)

    def wildcard_interest(self, str account, bytes subject not None, bytes queue not None=b""):
        address = self._accounts.get(account)
        return set() if address is None else wildcard_interest(address, subject, queue)


def link_order(link):
    return link.cid


cdef bint has_contents(Account* at) noexcept:
    """Whether an account has settings, requests, or subscriptions besides that for answers.

    Those of gateways are not counted, but have a mapping, which has the token of the account.
    """
    return (
        at.subscriptions > (at.reply_prefix != NULL)
        or at.mapper != NULL or at.imports != NULL or at.imports_services or at.traceparent
        or (at.expected_answers != NULL and (<HashParts>at.expected_answers).size != 0)
        or (at.requests != NULL and (<HashParts>at.requests).size != 0)
    )


cdef void add_figures(Account* total, Account* at) noexcept:
    total.in_msgs += at.in_msgs
    total.in_bytes += at.in_bytes
    total.out_msgs += at.out_msgs
    total.out_bytes += at.out_bytes
    total.inserts += at.inserts
    total.removes += at.removes
    total.matches += at.matches
    total.hits += at.hits


cdef int renew_shadows(Conn* conn) except -1:
    """Replace the shadows of all subscriptions of a link, after a change of imports."""
    cdef size_t count = conn.sid_count
    cdef Sub** subs = subscriptions_by_age(conn, count)
    cdef size_t i
    cdef bytes subject
    enter_delivery(conn.core)
    try:
        for i in range(count):
            # Listeners that are notified of the shadows can remove later ones.
            if subs[i].conn != NULL:
                subject = subject_of(subs[i])
                end_shadows(subs[i])
                add_shadows(subs[i], subject, <int>len(subject))
    finally:
        free(subs)
        exit_delivery(conn.core)
    return 0


cdef void prepare(AccountMapping mapping, Account* account, object mapper, bint allow_trace):
    mapping.account = account
    mapping.account_token = <object>account.token
    mapping.mapper = mapper
    mapping.known = {}
    mapping.allow_trace = allow_trace


cdef int import_service(NativeAccounts router, Conn* agent, bytes sid, object route) except -1:
    """Subscribe the importing account's own link to the requests for a service."""
    cdef ServiceImport service = ServiceImport.__new__(ServiceImport)
    cdef bytes subject = route.subject
    cdef int tokens
    cdef int kind = classify_pattern(subject, <int>len(subject), &tokens)
    cdef Sub* sub
    if kind < 0:
        raise ValueError(f"{subject!r} is no subject a service can be imported on")
    prepare(service, router.account_for(route.account), route.mapper, route.allow_trace)
    service.export = route.export
    service.observer = route.observer
    service.share = route.share
    service.located = route.located
    service.response = int(route.response)
    service.threshold = route.threshold
    sub = insert(
        agent, subject, <int>len(subject), b"", 0, sid, <int>len(sid),
        hash_bytes(sid, len(sid), &agent.core.hash_key), kind,
    )
    convert_to_service(sub, service)
    return 0
