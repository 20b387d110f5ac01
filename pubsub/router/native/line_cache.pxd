# cython: language_level=3, boundscheck=False, wraparound=False, cdivision=True
"""The last PUB line of a link, since publishers often repeat it.

A line that is equal to the last one is not parsed, and while ``Account.epoch`` is the same, its
result is still valid. Changes of options, account, trace or permissions clear the cache with
``line_len = 0``.
"""

from libc.string cimport memcmp, memcpy

from pubsub.router.native.delivery cimport is_ordinary
from pubsub.router.native.guards cimport NativeGuard, has_free_reply
from pubsub.router.native.message cimport init_message
from pubsub.router.native.types cimport COUNTED, GUARDED, LEAF_KIND, LINE, Conn, Message


cdef inline void remember_line(Conn* conn, const char* line, size_t n, Message* m) noexcept:
    """Cache a PUB line without a fault, if an equal one needs no checks.

    For a client, only if it repeats the subject of the previous line: for publishers whose subjects
    differ from line to line the copy would be useless.
    """
    conn.line_len = 0
    if n > LINE or (conn.capabilities & COUNTED and not conn.line_repeats):
        return
    if not is_ordinary(conn, m):
        return
    if conn.capabilities & GUARDED:
        (<NativeGuard>conn.guard).is_line_free = False
    memcpy(conn.line, line, n)
    conn.line_subject = <int>(m.subject - line)
    conn.line_slen = m.slen
    conn.line_reply = <int>(m.reply - line) if m.rlen else 0
    conn.line_rlen = m.rlen
    conn.line_szb = <int>(m.szb - line)
    conn.line_szb_len = m.szb_len
    conn.line_size = m.size
    conn.line_len = <int>n
    conn.line_account = m.account
    conn.line_result = NULL


cdef inline bint recall_line(Conn* conn, const char* at, size_t n, Message* m) noexcept:
    """Whether the input at ``at`` begins with the cached line; then fill in ``m``."""
    if conn.line_len == 0 or n < <size_t>conn.line_len or memcmp(at, conn.line, conn.line_len):
        return False
    if conn.capabilities & COUNTED:
        if conn.account.mapper != NULL or conn.core.hook != NULL:
            return False
        # A new stream may store the reply subject.
        if conn.line_rlen and conn.capabilities & GUARDED and conn.publish_check != NULL:
            if not has_free_reply(conn, at):
                return False
    elif conn.kind == LEAF_KIND and conn.account.mapper != NULL:
        return False
    init_message(m, conn.line_account)
    m.subject = at + conn.line_subject
    m.slen = conn.line_slen
    m.reply = at + conn.line_reply
    m.rlen = conn.line_rlen
    m.szb = at + conn.line_szb
    m.szb_len = conn.line_szb_len
    m.size = conn.line_size
    return True
