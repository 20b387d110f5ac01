# cython: language_level=3, boundscheck=False, wraparound=False, cdivision=True
"""The links to other clusters, and those to the servers in the prefixes of reply subjects."""

from time import monotonic

from pubsub.router.long_lines import LongLines

cimport cython
from cpython.ref cimport PyObject

from pubsub.router.native.accounts cimport NativeAccounts
from pubsub.router.native.deferred_free cimport assign_object
from pubsub.router.native.gateway_matching cimport Gateway
from pubsub.router.native.output cimport monotonic, queue_bytes
from pubsub.router.native.reach cimport notify_reach
from pubsub.router.native.types cimport GATEWAY_KIND, LEAF_KIND, ROUTE_KIND, Account, Conn


@cython.no_gc_clear
cdef class NativeGateways(NativeAccounts):
    """The part of :class:`engine.NativeRouter` that is about gateways."""

    def __cinit__(self, *arguments):
        self.long_lines = LongLines()
        #: links to other servers of this cluster, in the order in which they were made
        self._routes = []
        #: links to servers this one is a leaf of
        self._hubs = []
        self._gateways = []
        self._gateway_links = ()

    def __dealloc__(self):
        assign_object(&self.core.gateway_prefix, None)
        assign_object(&self.core.old_gateway_prefix, None)

    @property
    def monotonic(self):
        """The monotonic clock for the expiry of reply subjects."""
        return monotonic if self._clock is None else self._clock

    @monotonic.setter
    def monotonic(self, clock):
        self._clock = clock
        self.core.clock = <PyObject*>clock

    def use_gateways(self, names, links):
        self._gateways = list(links)
        assign_object(&self.core.gateway_prefix, b"_GR_.%b.%b." % (names.cluster, names.server))
        assign_object(&self.core.old_gateway_prefix, b"$GR.%b." % names.old_cluster)
        self.gateways_changed()
        notify_reach(&self.core, None)

    def relay(self, link, bytes data, size_t messages, size_t size):
        cdef Conn* conn = self.conn_of(link)
        if not conn.closed:
            queue_bytes(conn, data, len(data))
            conn.out_msgs += messages
            conn.out_bytes += size

    cdef int gateways_changed(self) except -1:
        """Outdate all results with gateways."""
        cdef Account* account
        cdef list gateways
        self.core.gateways_used = True
        self.core.gateways_epoch += 1
        gateways = [new_gateway(link, self.conn_of(link)) for link in self._gateways]
        # Here the collector sees that these know their router, too.
        self._gateway_links = tuple(gateways)
        self.core.gateways = <PyObject*>self._gateway_links
        for address in self._accounts.values():
            account = <Account*><size_t>address
            account.generation += 1
            account.epoch += 1
        return 0

    cdef int link_added(self, object link, Conn* conn) except -1:
        """A link was made."""
        if conn.kind == ROUTE_KIND:
            self._routes.append(link)
        return 0

    cdef int link_removed(self, object link, Conn* conn) except -1:
        """A link was closed."""
        if conn.kind == ROUTE_KIND:
            self._routes.remove(link)
        elif conn.kind == LEAF_KIND and link in self._hubs:
            self._hubs.remove(link)
        return 0

    cdef int peer_changed(self, object link, Conn* conn, object peer) except -1:
        """``link.peer`` was assigned."""
        conn.optimistic = conn.kind == GATEWAY_KIND and peer.optimistic
        conn.old_replies = peer.old_replies
        if conn.kind == GATEWAY_KIND:
            if self.core.gateways != NULL:
                self.gateways_changed()
            if link in self._gateways:
                notify_reach(&self.core, None)
        elif conn.kind == LEAF_KIND and not conn.closed:
            if link in self._hubs:
                self._hubs.remove(link)
            if peer.spoke:
                self._hubs.append(link)
        return 0

    def route_to(self, bytes server, size_t account):
        """The link to a server of this cluster by the hash of its id, and its ``Conn*``.

        One for that account only (an ``Account*``) comes first, then the first one for all;
        None if there is neither.
        """
        cdef Conn* conn
        common = None
        for link in self._routes:
            if link.peer.hash == server:
                conn = self.conn_of(link)
                if conn.peer_account == <Account*>account:
                    return link, <size_t>conn
                if conn.peer_account == NULL and common is None:
                    common = link, <size_t>conn
        return common

    def hubs(self, size_t account):
        """The links in an account (an ``Account*``) to servers this one is a leaf of.

        Each with its ``Conn*``.
        """
        cdef Conn* conn
        cdef Account* theirs
        found = []
        for link in self._hubs:
            conn = self.conn_of(link)
            theirs = conn.account if conn.peer_account == NULL else conn.peer_account
            if theirs == <Account*>account:
                found.append((link, <size_t>conn))
        return found


cdef Gateway new_gateway(object link, Conn* conn):
    cdef Gateway gateway = Gateway.__new__(Gateway)
    peer = link.peer
    gateway.link = link
    gateway.conn = conn
    gateway.hash = peer.hash
    gateway.old_hash = peer.old_hash
    gateway.presumed = peer.presumed
    return gateway
