# cython: language_level=3
"""Replies on their way through gateways: ``_GR_.<cluster>.<server>.<reply>``.

The hashes of the cluster's name and of the server's id are 6 characters each. Servers before
2.2 know ``$GR.<cluster>.<reply>``, with 4 characters of another hash.
"""

from libc.string cimport memcmp

from pubsub.router.native.types cimport PREFIXED_REPLY, Account, Conn, Core, Message

cdef enum:
    # length of the prefix
    PREFIX_LENGTH = 19
    OLD_PREFIX_LENGTH = 9
    # places of the hashes, in the new form and in the old
    CLUSTER_AT = 5
    CLUSTER_LENGTH = 6
    SERVER_AT = 12
    SERVER_LENGTH = 6
    OLD_CLUSTER_AT = 4
    OLD_CLUSTER_LENGTH = 4


cdef inline int prefix_length(const char* p, int n) noexcept nogil:
    """The length of the prefix of a subject, in either form; 0 for none."""
    if n > PREFIX_LENGTH and memcmp(p, b"_GR_.", 5) == 0:
        return PREFIX_LENGTH
    if n > OLD_PREFIX_LENGTH and memcmp(p, b"$GR.", 4) == 0:
        return OLD_PREFIX_LENGTH
    return 0


cdef inline bint has_prefix(const char* p, int n) noexcept nogil:
    """Whether a reply subject has a prefix in the new form."""
    return prefix_length(p, n) == PREFIX_LENGTH


cdef inline void import_reply(Message* m) noexcept nogil:
    """Give a copy of a message the reply subject with which another account gets it.

    Those of JetStream lose their prefix. The answer has to return through an import of this server,
    and the prefix would take it to the other cluster in the wrong account.
    """
    if (
        m.rlen >= PREFIX_LENGTH + 4 and has_prefix(m.reply, m.rlen)
        and memcmp(m.reply + PREFIX_LENGTH, b"$JS.", 4) == 0
    ):
        m.reply += PREFIX_LENGTH
        m.rlen -= PREFIX_LENGTH
        m.gateway_flags &= ~PREFIXED_REPLY


cdef inline int ack_end(const char* p, int n) noexcept nogil:
    """Where the ``@`` of a reply ``$JS.ACK.<seven tokens>@<subject>`` is; 0 for another reply.

    JetStream puts the subject there on which the subscribers get the message. (nats-server:
    ``jsAckDeliverIdx``.)
    """
    cdef int at = PREFIX_LENGTH if has_prefix(p, n) else 0
    cdef int dots = 0
    if n - at < 17 or memcmp(p + at, b"$JS.ACK.", 8) != 0:
        return 0
    while at < n - 1:
        if p[at] == c'.':
            dots += 1
        elif p[at] == c'@' and dots >= 8:
            return at
        at += 1
    return 0


cdef class MappedReplies:
    cdef dict young
    cdef dict old
    cdef double since
    cdef bint outdated(self, double now) noexcept
    cdef int remember(self, bytes shown, bytes whole, double now) except -1
    cdef bytes find(self, bytes shown, double now)


cdef double monotonic_of(Core* core) except? -1.0
cdef int remember_reply(Conn* dest, Message* m) except -1
cdef bytes find_mapped_reply(Conn* conn, Account* account, Message* m)
