# cython: language_level=3, boundscheck=False, wraparound=False, cdivision=True
"""RMSG, HMSG and LMSG: messages of other servers.

Their arguments (nats-server: processRoutedMsgArgs and its relatives)::

    [origin] [account] subject [reply]            [header size] size
    [origin] [account] subject + reply queue…     [header size] size
    [origin] [account] subject | queue…           [header size] size

``origin``, the cluster of a leaf, only in LMSG on routes; no account where the link is for one
only, as those of leafs are.
"""

from libc.stdlib cimport free, malloc
from libc.string cimport memcmp

from pubsub import errors
from pubsub.values.links import HEADER_ROOM

from pubsub.router.native.deferred_free cimport assign_object
from pubsub.router.native.faults cimport report_fault
from pubsub.router.native.message cimport init_message
from pubsub.router.native.prefixes cimport monotonic_of
from pubsub.router.native.text cimport parse_size, split_fields
from pubsub.router.native.types cimport HMSG, LEAF_KIND, LMSG, RMSG, Account, Conn, Message

cdef enum:
    # The fields of a line that need no memory of their own.
    FIELDS = 1024


cdef str reader_name(Conn* conn, int verb):
    if conn.kind == LEAF_KIND:
        return "processLeafMsgArgs" if verb == LMSG else "processLeafHeaderMsgArgs"
    if verb == RMSG:
        return "processRoutedMsgArgs"
    return "processRoutedHeaderMsgArgs" if verb == HMSG else "processRoutedOriginClusterMsgArgs"


cdef int refuse(Conn* conn, int verb, str what, bytes shown) except -1:
    report_fault(conn, errors.MalformedArguments(
        f"{reader_name(conn, verb)} {what}: '{shown.decode('utf-8', 'backslashreplace')}'"
    ))
    return 0


cdef bytes listed(
    Conn* conn, int verb, const char** starts, int* lengths, int fields
):
    """The fields as nats-server shows them, the account of the link included."""
    cdef list shown = [starts[i][:lengths[i]] for i in range(fields)]
    cdef int at = 1 if verb == LMSG else 0
    if conn.kind != LEAF_KIND and conn.peer_account != NULL and (at == 0 or len(shown) > 2):
        shown.insert(at, <bytes>conn.peer_account.encoded)
    return b"[%b]" % b" ".join(shown)


cdef bint read_reply(Message* m, const char** starts, int* lengths, int fields) noexcept nogil:
    """``reply``, ``+ reply queue…`` or ``| queue…``; False if it is none of these."""
    cdef int first = 1
    if fields == 1:
        m.reply = starts[0]
        m.rlen = lengths[0]
        return True
    if lengths[0] != 1 or (starts[0][0] != c'+' and starts[0][0] != c'|'):
        return False
    if starts[0][0] == c'+':
        m.reply = starts[1]
        m.rlen = lengths[1]
        first = 2
    if first < fields:
        m.queues = starts[first]
        m.qlen = <int>(starts[fields - 1] + lengths[fields - 1] - starts[first])
    return True


cdef int parse_routed(Conn* conn, int verb, const char* arg, size_t n, Message* m) except -1:
    """Parse the arguments of a message: 1 fine, 2 if it has no receivers, 0 closed."""
    cdef const char* starts[FIELDS]
    cdef int lengths[FIELDS]
    cdef bint line_break = False
    cdef int fields = split_fields(arg, <int>n, starts, lengths, FIELDS, &line_break)
    if fields > FIELDS:
        return parse_long(conn, verb, arg, n, m)
    return read_fields(conn, verb, arg, n, m, starts, lengths, fields, line_break)


cdef int parse_long(Conn* conn, int verb, const char* arg, size_t n, Message* m) except -1:
    """Likewise, for a line with very many queue groups."""
    # Each field but the last one takes two bytes at least.
    cdef size_t most = n // 2 + 1
    cdef const char** starts = <const char**>malloc(most * (sizeof(char*) + sizeof(int)))
    if starts == NULL:
        raise MemoryError("no memory for a line")
    cdef int* lengths = <int*>(starts + most)
    cdef bint line_break = False
    cdef int fields = split_fields(arg, <int>n, starts, lengths, <int>most, &line_break)
    try:
        return read_fields(conn, verb, arg, n, m, starts, lengths, fields, line_break)
    finally:
        free(starts)


cdef int drop(Conn* conn, Message* m) noexcept:
    """Let the payload be read, but neither delivered nor traced: others share the link."""
    m.account = conn.core.empty_account
    m.hdr = -1
    return 0 if conn.closed else 2


cdef int refuse_oversized(Conn* conn, Message* m, most) except -1:
    cdef str detail = "%d vs %d" % (m.size, most)
    if <size_t>m.size > conn.core.max_pending:
        report_fault(conn, errors.MaximumPayloadViolation(detail))
        return 0
    report_fault(conn, errors.LeafPayloadViolation(detail))
    return drop(conn, m)


cdef inline int read_fields(
    Conn* conn, int verb, const char* arg, size_t n, Message* m,
    const char** starts, int* lengths, int fields, bint line_break,
) except -1:
    cdef bint with_origin = verb == LMSG and conn.kind != LEAF_KIND
    cdef bint with_header = verb == HMSG or with_origin
    cdef bint named = conn.peer_account == NULL and conn.kind != LEAF_KIND
    cdef int at = with_origin + named
    cdef int tail = 2 if with_header else 1
    cdef int rest = fields - at - 1 - tail
    if rest < 0:
        return refuse(
            conn, verb, "Parse Error", listed(conn, verb, starts, lengths, fields)
        )
    init_message(m, NULL)
    if rest and not read_reply(m, &starts[at + 1], &lengths[at + 1], rest):
        return refuse(
            conn, verb, "Bad or Missing Reply Indicator", starts[at + 1][:lengths[at + 1]]
        )
    if with_header:
        m.hdb = starts[fields - 2]
        m.hdb_len = lengths[fields - 2]
        m.hdr = parse_size(m.hdb, m.hdb_len)
        if m.hdr < 0:
            return refuse(conn, verb, "Bad or Missing Header Size", arg[:n])
    m.szb = starts[fields - 1]
    m.szb_len = lengths[fields - 1]
    m.size = parse_size(m.szb, m.szb_len)
    if m.size < 0:
        return refuse(
            conn, verb, "Bad or Missing Size", listed(conn, verb, starts, lengths, fields)
        )
    if m.hdr > m.size:
        return refuse(conn, verb, "Header Size larger then TotalSize", arg[:n])
    m.subject = starts[at]
    m.slen = lengths[at]
    if conn.kind == LEAF_KIND and conn.max_payload != -1 and m.size > conn.max_payload:
        most = (<object>conn.link).options.max_payload
        if most != -1 and m.size > most + min(max(m.hdr, 0), HEADER_ROOM):
            return refuse_oversized(conn, m, most)
    if line_break:
        (<object>conn.core.router).long_lines.report_line_break(arg[:n], monotonic_of(conn.core))
        return drop(conn, m)
    if with_origin:
        m.origin = starts[0]
        m.olen = lengths[0]
    if named:
        m.account = find_account(conn, starts[at - 1], lengths[at - 1])
        conn.line_account = m.account
        return 2 if m.account == conn.core.empty_account else 1
    else:
        m.account = conn.account if conn.peer_account == NULL else conn.peer_account
    return 1


cdef Account* find_account(Conn* conn, const char* name, int length) except NULL:
    """The account a line names; the one of the last line is at hand.

    An account without clients is not created for this.
    """
    cdef bytes last
    cdef Account* account
    if conn.line_account != NULL:
        last = <bytes>conn.line_account.encoded
        if len(last) == length and memcmp(<char*>last, name, length) == 0:
            return conn.line_account
    account = <Account*><size_t>(<object>conn.core.router).known_address(
        name[:length].decode("utf-8", "surrogateescape"), conn.optimistic
    )
    assign_object(&conn.line_token, <object>account.token)
    return account
