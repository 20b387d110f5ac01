"""Decrypts and encrypts the records of a TLS connection after its handshake. Sans-IO.

OpenSSL works on buffers in memory. On the socket, it would make two system calls to read a record
and one to write it, and could not be given the bytes that were read before the handshake.
Those buffers never shrink, so they get one record at a time, and an idle connection stays small.

This is the reference for a compiled twin: see :mod:`pubsub.transport.compiled_tls`.
"""

from __future__ import annotations

import sys

from OpenSSL.SSL import Connection, Error, WantReadError, ZeroReturnError
from twisted.internet.protocol import connectionDone
from twisted.python.failure import Failure

__all__ = ["PIECE", "TlsRecords", "note_failure"]

#: Bytes before the content of a record: type, version and length (RFC 8446, 5.1).
_HEADER = 5
#: The first bit of a ClientHello in the format of SSL 2; the next 15 bits are its length.
_SSL2 = 0x80
#: the most clear text in one record
_RECORD = 16 * 1024
#: Bytes of clear text that are encrypted before they are sent: a little more than the messages of
#: one read.
PIECE = 5 * _RECORD
#: The size of a full record, with more than any cipher adds.
_ENCRYPTED = _RECORD + 128

# The class has a __getattr__, which makes each look-up on an instance slow.
_bio_write, _recv = Connection.bio_write, Connection.recv
_send, _bio_read = Connection.send, Connection.bio_read


class TlsRecords:
    """The records of one connection.

    :ivar is_open: the owner clears it when TLS ends; then nothing is decrypted or encrypted.
    :ivar ended: why the owner has to end TLS: an error, or ``connectionDone`` after the peer's
        ``close_notify``.
    :ivar has_unsent: whether the owner may hold records that the socket has not taken. A router
        must not send others before those.
    """

    __slots__ = ("_header", "_missing", "_tls", "ended", "has_unsent", "is_open")

    def __init__(self, tls: Connection) -> None:
        self._tls = tls
        self.is_open = self.has_unsent = True
        self.ended: Failure | None = None
        # of a record that has partly arrived: its incomplete header, or else the bytes it lacks
        self._header = b""
        self._missing = 0

    def count(self, data: bytes) -> int:
        """Return the number of records that have a part in ``data``. All input has to pass here
        once, also that of the handshake.

        Otherwise, only an exception would tell that OpenSSL has no further record, and that takes
        longer than decrypting one.
        """
        if self._header:
            data, self._header = self._header + data, b""
        at, size = self._missing, len(data)
        count = 1 if at else 0
        while at < size:
            count += 1
            if size - at < _HEADER:
                self._header, at = data[at:], size
            elif data[at] < _SSL2:
                at += _HEADER + data[at + 3] * 256 + data[at + 4]
            else:
                at += max(2 + (data[at] - _SSL2) * 256 + data[at + 1], _HEADER)
        self._missing = at - size
        return count

    def decrypt(self, data: bytes) -> bytes:
        """Return the clear text of the records that ``data`` completes, up to the end of TLS."""
        if not self.is_open or self.ended is not None:
            return b""
        if len(data) > _ENCRYPTED:
            starts = range(0, len(data), _ENCRYPTED)
            return b"".join([self.decrypt(data[at : at + _ENCRYPTED]) for at in starts])
        _bio_write(self._tls, data)
        return self.read(self.count(data))

    def read(self, count: int) -> bytes:
        """Decrypt the input that OpenSSL has, which is at most ``count`` records."""
        pieces = []
        try:
            if count == 1:
                return _recv(self._tls, _RECORD)
            # each call uses up one record at least
            for _ in range(count):
                pieces.append(_recv(self._tls, _RECORD))
        except WantReadError:
            # the last record is incomplete, or one was for OpenSSL itself
            pass
        except Error:
            note_failure(self, is_reading=True)
        return b"".join(pieces)

    def encrypt(self, clear: bytes) -> bytes:
        """Return the records that have to be sent next. There are none after an error, and none
        while the peer has sent only a part of a handshake message, such as a key update."""
        if not self.is_open:
            return b""
        pieces, sent = [], 0
        try:
            while len(clear) - sent > _RECORD:
                sent += _send(self._tls, clear[sent : sent + _RECORD])
                pieces.append(self.pop_output())
            while sent < len(clear):
                sent += _send(self._tls, clear[sent:])
        except Error:
            note_failure(self, is_reading=False)
            return b""
        return b"".join([*pieces, self.pop_output()])

    def pop_output(self) -> bytes:
        """Remove and return all that OpenSSL has produced."""
        try:
            data = _bio_read(self._tls, _ENCRYPTED)
        except WantReadError:
            return b""
        return data if len(data) < _ENCRYPTED else data + self.pop_output()

    def release(self) -> None:
        """Free OpenSSL's memory without the collector, since the connection is lost."""
        self.is_open, self.ended = False, None
        self._tls = None  # type: ignore[assignment]


def note_failure(records: TlsRecords, *, is_reading: bool) -> None:
    """Let TLS end because of the exception that is being handled, unless OpenSSL only waits for
    input. The first error is kept."""
    error = sys.exc_info()[1]
    if isinstance(error, WantReadError):
        return
    if is_reading and isinstance(error, ZeroReturnError):
        records.ended = connectionDone
    elif is_reading or records.ended in (None, connectionDone):
        records.ended = Failure(error)
