# cython: language_level=3, boundscheck=False, wraparound=False, cdivision=True
"""The twin of :mod:`pubsub.router.python.restrictions`.

A message that its subject and the names of its headers allow needs no Python call. Results are not
cached, since keys and the subjects of acknowledgements hardly repeat. If in doubt, this code leaves
the decision to the restriction.

Except for an ``origin``, each link must have the capability ``RESTRICTED``.
"""

from cpython.bytes cimport PyBytes_AS_STRING, PyBytes_FromStringAndSize
from libc.string cimport memchr, memcmp, memcpy

from pubsub.router.restrictions import HIDDEN, by_literal_prefix, is_forbidden_rename

from pubsub.router.native.index cimport primary_of, subject_of
from pubsub.router.native.literal_index cimport end_of_token
from pubsub.router.native.permissions cimport AllowedReplies
from pubsub.router.native.prefixes cimport prefix_length
from pubsub.router.native.text cimport is_literal, starts_with
from pubsub.router.native.turns cimport spend, spend_all
from pubsub.router.native.types cimport (
    IN_NODE, MQTT, ON_BEHALF, RESTRICTED, Conn, Message, Node, Sub, TrieNode,
)

cdef extern from "strings.h" nogil:
    int strncasecmp(const char* one, const char* other, size_t size)

cdef extern from "string.h" nogil:
    void* memmem(const void* text, size_t size, const void* wanted, size_t wanted_size)

cdef enum:
    # The restriction has its own limits for more headers of the server, and for longer blocks.
    FEW_HEADERS = 16
    SHORT_BLOCK = 16384
    # as in ``is_jetstream_answer`` of the shared module
    LAST_HEADERS = 4096
    # Trying so many patterns is faster than looking up each prefix of a subject.
    FEW_PATTERNS = 64
    # The look-ups copy each prefix, which takes too long for a subject of more bytes.
    SHORT_SUBJECT = 256

cdef tuple hidden = HIDDEN


cdef class NativeRestriction:
    """The attributes of an ``IRestriction``, with checked types."""

    def __cinit__(self, source):
        self.source = source
        self.inbox = bytes(source.inbox)
        self.allowed = tuple(map(bytes, source.allowed))
        self.denied = tuple(map(bytes, source.denied))
        self.plain_headers = tuple(map(bytes, source.plain_headers))
        self.id_scope = bytes(source.id_scope)
        self.deliveries = tuple(map(bytes, source.deliveries))
        if len(self.allowed) > FEW_PATTERNS:
            self.by_prefix = by_literal_prefix(self.allowed)


# --- labels -----------------------------------------------------------------------------

cdef bint is_labelled(const char* p, int n) noexcept nogil:
    if not starts_with(p, n, b"$JS.", 4):
        return False
    cdef int end = end_of_token(p, n, 4)
    return starts_with(p + 3, n - 3, b".API.STREAM.GRANTED.", 20) or (
        end > 4 and starts_with(p + end, n - end, b".API.STREAM.GRANTED.", 20)
    )


cdef bint is_from_restricted(Conn* origin, Message* m) noexcept:
    """Whether a message is from a restricted user of this server, or a request of one elsewhere."""
    cdef int start, i
    cdef const char* p
    if origin != NULL and origin.capabilities & RESTRICTED:
        return True
    # This is ``namespace_of``: "_INBOX.", 32 digits and "._INBOX." have 47 bytes.
    for start in range(m.rlen - 46):
        p = m.reply + start
        if memcmp(p + 39, b"._INBOX.", 8) == 0 and memcmp(p, b"_INBOX.", 7) == 0:
            for i in range(7, 39):
                if not (c'0' <= p[i] <= c'9' or c'a' <= p[i] <= c'f'):
                    break
            else:
                return True
    return False


cdef bint forbids_rename(Conn* origin, Message* m, bytes subject) except -1:
    """Whether a message must not get this subject: see ``is_forbidden_rename``."""
    cdef bint is_restricted = is_from_restricted(origin, m)
    if is_restricted or is_labelled(m.subject, m.slen) or is_labelled(subject, <int>len(subject)):
        old = m.subject[:m.slen]
        return old != subject and is_forbidden_rename(old, subject, is_restricted)
    return False


# --- publishing -------------------------------------------------------------------------

cdef inline bint matches(bytes pattern, const char* subject, int slen) noexcept:
    """Whether a literal subject matches a pattern."""
    cdef const char* p = PyBytes_AS_STRING(pattern)
    cdef const char* stop = p + len(pattern)
    cdef const char* end = subject + slen
    while p < stop:
        # Both are at the beginning of a token.
        if p[0] == c'>' and p + 1 == stop:
            return True
        if p[0] == c'*' and (p + 1 == stop or p[1] == c'.'):
            p += 1
            while subject < end and subject[0] != c'.':
                subject += 1
        else:
            while subject < end and subject[0] != c'.':
                if p == stop or p[0] != subject[0]:
                    return False
                p += 1
                subject += 1
        if subject == end or p == stop or p[0] != c'.':
            return subject == end and p == stop
        p += 1
        subject += 1
    return False


cdef bint allows_subject(NativeRestriction self, const char* subject, int slen) except -1:
    cdef int i
    if not is_literal(subject, slen):
        return False
    for i in range(slen):
        if <unsigned char>subject[i] <= c' ':
            return False
    for pattern in self.denied:
        if matches(<bytes>pattern, subject, slen):
            return False
    if self.by_prefix is None or slen > SHORT_SUBJECT:
        return is_listed(self.allowed, subject, slen)
    for i in range(slen + 1):
        if i == 0 or i == slen or subject[i] == c'.':
            if is_listed(self.by_prefix.get(<bytes>subject[:i], ()), subject, slen):
                return True
    return False


cdef bint is_listed(tuple patterns, const char* subject, int slen) noexcept:
    for pattern in patterns:
        if (subject[0] != c'$' or PyBytes_AS_STRING(pattern)[0] == c'$') and matches(
            <bytes>pattern, subject, slen
        ):
            return True
    return False


cdef inline bint begins(const char* p, Py_ssize_t n, bytes text) noexcept:
    """Whether ``p`` begins with a text, in any letter case."""
    return n >= len(text) and strncasecmp(p, PyBytes_AS_STRING(text), len(text)) == 0


cdef bint allows_headers(
    NativeRestriction self, const char* at, int size, const char** message_id
) noexcept:
    """Whether all headers are plain, except for one id. Its value begins at ``message_id``."""
    cdef const char* end = at + size
    cdef int count = 0
    while size <= SHORT_BLOCK and count <= FEW_HEADERS:
        if self.id_scope and message_id[0] == NULL and (
            starts_with(at, <int>(end - at), b"Nats-Msg-Id:", 12)
        ):
            message_id[0] = at + 12
        elif begins(at, end - at, b"nats-") or begins(at, end - at, b"pubsub-"):
            count += 1
            for name in self.plain_headers:
                if begins(at, end - at - 1, <bytes>name) and at[len(<bytes>name)] == c':':
                    break
            else:
                return False
        # As in the restriction, CR alone ends a line, too.
        while at < end and at[0] != c'\r' and at[0] != c'\n':
            at += 1
        while at < end and (at[0] == c'\r' or at[0] == c'\n'):
            at += 1
        if at == end:
            return True
    return False


cdef bint is_well_formed(const char* block, int size) noexcept:
    """The twin of ``grants.publishing._WELL_FORMED``."""
    cdef const char* name
    if size < 14 or memcmp(block, b"NATS/1.0\r\n", 10) or memcmp(block + size - 4, b"\r\n\r\n", 4):
        return False
    # The last CR ends each search.
    cdef const char* at = block + 10
    while at < block + size - 2:
        name = at
        while c'!' <= at[0] <= c'~' and at[0] != c':':
            at += 1
        if at == name or at[0] != c':':
            return False
        while at[0] != c'\r' and at[0] != c'\n':
            at += 1
        if at[0] != c'\r' or at[1] != c'\n':
            return False
        at += 2
    return True


cdef object with_scoped_id(NativeRestriction self, Message* m, const char* value):
    """The verdict on a well-formed block, in which the value of an id begins here."""
    cdef int length = 0
    while value[length] != c'\r':
        length += 1
    cdef bytes message_id = (<bytes>value[:length]).strip()
    if not message_id:
        return True
    return <bytes>m.subject[:m.slen], b"".join((
        <bytes>m.payload[:m.hdr - 2], b"Pubsub-Scoped-Id: ", self.id_scope, message_id, b"\r\n\r\n"
    ))


cdef object judge(Conn* conn, Message* m, const char* written, int wlen):
    """The result of ``IRestriction.admit``; ``written`` is the subject before the mappings."""
    # an own reference: the handler may change the link's restriction
    cdef NativeRestriction self = <NativeRestriction>conn.restriction
    cdef int hdr = m.hdr if m.hdr > 0 else 0
    cdef const char* message_id = NULL
    cdef bint is_response = (
        conn.allowed_replies != NULL and m.subject[0] != c'$'
        and (<AllowedReplies>conn.allowed_replies).allowed(<bytes>m.subject[:m.slen])
    )
    # The reply subject of an MQTT client does not show other servers that it is restricted.
    if is_response or conn.capabilities & MQTT:
        m.gateway_flags |= ON_BEHALF
    spend(conn.core, (len(self.allowed) + len(self.denied)) >> 2)
    if (
        (m.rlen == 0 or starts_with(m.reply, m.rlen, b"_INBOX.", 7))
        and (m.subject[0] != c'$' or (wlen == m.slen and memcmp(written, m.subject, wlen) == 0))
        and (is_response or allows_subject(self, m.subject, m.slen))
        and (hdr == 0 or allows_headers(self, m.payload, hdr, &message_id))
    ):
        if message_id == NULL:
            return True
        if is_well_formed(m.payload, hdr):
            return with_scoped_id(self, m, message_id)
    spend_all(conn.core)
    return self.source.admit(
        <object>conn.handler, <bytes>written[:wlen], <bytes>m.subject[:m.slen],
        <bytes>m.reply[:m.rlen], <bytes>m.payload[:hdr], is_response,
    )


# --- inboxes ----------------------------------------------------------------------------

cdef bytes in_namespace(Conn* conn, const char* subject, int slen):
    """An inbox of the client with its prefix."""
    cdef bytes inbox = (<NativeRestriction>conn.restriction).inbox
    cdef bytes whole = PyBytes_FromStringAndSize(NULL, len(inbox) + slen)
    memcpy(PyBytes_AS_STRING(whole), PyBytes_AS_STRING(inbox), len(inbox))
    memcpy(PyBytes_AS_STRING(whole) + len(inbox), subject, slen)
    return whole


cdef int namespace_length(Conn* conn, const char* subject, int slen) noexcept:
    """The length of the link's prefix if a subject has it, else 0."""
    cdef bytes inbox = (<NativeRestriction>conn.restriction).inbox
    cdef int n = <int>len(inbox)
    return n if starts_with(subject, slen, PyBytes_AS_STRING(inbox), n) else 0


cdef bint is_own_inbox(Sub* sub) noexcept:
    """Whether the subject of an active subscription has the prefix of its link."""
    cdef bytes inbox = (<NativeRestriction>sub.conn.restriction).inbox
    cdef Node* node
    cdef TrieNode* place
    sub = primary_of(sub)
    # A listener can publish while a subscription and its shadows are being removed.
    if sub.conn == NULL:
        return False
    if sub.where == IN_NODE:
        node = <Node*>sub.owner
        return namespace_length(sub.conn, <char*>(node + 1), node.length) != 0
    # The prefix has two tokens, and the root of the trie has none.
    place = <TrieNode*>sub.owner
    if place.parent == NULL or place.parent.parent == NULL:
        return False
    while place.parent.parent.parent != NULL:
        place = place.parent
    return (
        place.parent.length == 6 and memcmp(place.parent + 1, b"_INBOX", 6) == 0
        and place.length + 8 == len(inbox)
        and memcmp(place + 1, PyBytes_AS_STRING(inbox) + 7, place.length) == 0
    )


cdef bint is_jetstream_answer(Message* m) noexcept:
    cdef int hdr = m.hdr if m.hdr > 0 else 0
    cdef const char* end = m.payload + hdr
    cdef const char* at = end - min(hdr, <int>LAST_HEADERS)
    cdef const char* last = NULL
    if starts_with(end, m.size - hdr, b'{"type":"io.nats.jetstream.api.', 31):
        return True
    while at < end:
        at = <const char*>memmem(at, end - at, b"\nNats-Time-Stamp:", 17)
        if at == NULL:
            break
        at += 17
        last = at
    if last == NULL:
        return False
    at = <const char*>memchr(last, c'\n', end - last)
    return at == NULL or not starts_with(at, <int>(end - at), b"\nNats-Last-Sequence:", 20)


cdef bint is_hidden(const char* subject, int slen) noexcept:
    if subject[0] == c'_' or subject[0] == c'$':
        for prefix in hidden:
            if starts_with(subject, slen, PyBytes_AS_STRING(prefix), <int>len(<bytes>prefix)):
                return True
    return False


cdef bint is_wide(Sub* sub) except -1:
    """Whether an active subscription begins with a wildcard."""
    return sub.where != IN_NODE and subject_of(sub)[:2] in (b">", b"*", b"*.")


cdef bint is_visible(Sub* sub, Message* m) except -1:
    """See the twin. The subscription is active, but may have ended if the result is False."""
    if is_own_inbox(sub):
        return True
    cdef int start = prefix_length(m.reply, m.rlen)
    if starts_with(m.reply + start, m.rlen - start, b"$JS.", 4):
        if primary_of(sub) == sub and not is_wide(sub) and is_listed(
            (<NativeRestriction>sub.conn.restriction).deliveries, m.reply + start, m.rlen - start
        ):
            return True
    elif is_hidden(m.subject, m.slen):
        return False
    elif not is_jetstream_answer(m):
        return True
    report = getattr(<object>sub.conn.handler, "message_withheld", None)
    if report is not None:
        report(subject_of(sub), <bytes>m.reply[start:m.rlen])
    return False
