# cython: language_level=3, boundscheck=False, wraparound=False, cdivision=True
"""Answers to the publishers of a turn: the compiled version of ``streams/answers.py``.

An answer uses 16 bytes besides its reply subject. The text of most answers differs only in the
sequence, and is generated when the answer is sent.
"""

from libc.stdint cimport uint32_t, uint64_t
from libc.stdlib cimport free, realloc
from libc.string cimport memcpy

from pubsub.router.native.delivery cimport publish
from pubsub.router.native.engine cimport NativeLink
from pubsub.router.native.message cimport init_message
from pubsub.router.native.text cimport write_number
from pubsub.router.native.types cimport Conn, Message

cdef enum:
    SMALLEST = 256
    # room for the digits of a sequence, the brace and the CRLF
    LONGEST_END = 24


cdef int send(Conn* conn, const char* reply, int rlen, const char* text, int length) except -1:
    """Publish an answer; the text must be followed by a CRLF."""
    cdef Message m
    cdef char digits[20]
    init_message(&m, NULL)
    m.subject = reply
    m.slen = rlen
    m.payload = text
    m.size = length
    m.szb = digits
    m.szb_len = write_number(digits, length)
    publish(conn, &m, False)
    return 0


cdef class PackedAnswers:
    """Answers to publishers, in the order of their messages.

    :param outlet: the client that publishes the answers, with a link of the compiled router.
    :param head: the start of the answer for a stored message; the sequence and a brace follow.
    """

    def __init__(self, outlet, NativeLink link not None, bytes head not None):
        self.outlet = outlet
        self.link = link
        self.head = head

    def __dealloc__(self):
        free(self.data)

    def __bool__(self):
        return self.end > 0

    cdef int add(
        self, const char* reply, int rlen, uint64_t seq, const char* text, size_t tlen
    ) except -1:
        """Add an answer: for the stored message ``seq``, or with another text."""
        cdef size_t size = sizeof(Answer) + <size_t>rlen + tlen
        cdef size_t room
        cdef char* grown
        cdef Answer* answer
        # align answers to 8 bytes
        size = (size + 7) & ~<size_t>7
        if self.end + size > self.room:
            room = 2 * (self.end + size) + SMALLEST
            grown = <char*>realloc(self.data, room)
            if grown == NULL:
                raise MemoryError("no memory for answers")
            self.data = grown
            self.room = room
        answer = <Answer*>(self.data + self.end)
        answer.seq = seq
        answer.rlen = rlen
        answer.tlen = <uint32_t>tlen
        memcpy(<char*>(answer + 1), reply, rlen)
        if tlen:
            memcpy(<char*>(answer + 1) + rlen, text, tlen)
        self.end += size
        return 0

    def send(self):
        """Publish the answers."""
        if self.end:
            self.publish_all(NULL, 0)
            self.outlet.flush_later()

    def send_all(self, bytes answer not None):
        """Publish the same answer to all publishers, instead of the collected ones."""
        cdef bytes text = answer + b"\r\n"
        self.publish_all(text, <int>len(answer))
        self.outlet.flush_later()

    cdef int publish_all(self, const char* text, int length) except -1:
        """Publish the collected answers, or the same text for each."""
        cdef Conn* conn = &self.link.conn
        cdef int head = <int>len(self.head)
        cdef bytearray own = bytearray(head + LONGEST_END)
        cdef char* body = own
        cdef char* digits = body + head
        cdef size_t at = 0
        cdef Answer* answer
        cdef const char* reply
        cdef bytes other
        cdef int n
        memcpy(body, <const char*>self.head, head)
        while at < self.end and not conn.closed:
            answer = <Answer*>(self.data + at)
            reply = <const char*>(answer + 1)
            at += (sizeof(Answer) + answer.rlen + answer.tlen + 7) & ~<size_t>7
            if text != NULL:
                send(conn, reply, answer.rlen, text, length)
            elif answer.tlen:
                other = (reply + answer.rlen)[:answer.tlen] + b"\r\n"
                send(conn, reply, answer.rlen, other, <int>answer.tlen)
            else:
                n = write_number(digits, answer.seq)
                memcpy(digits + n, b"}\r\n", 3)
                send(conn, reply, answer.rlen, body, head + n + 1)
        return 0
