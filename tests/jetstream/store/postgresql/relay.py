"""A network between our servers and a database, which can fail in a chosen statement."""

from __future__ import annotations

from tests.support.relay import Direction, Link, Relay

__all__ = ["DatabaseRelay"]

#: The message Execute of PostgreSQL's protocol.
_EXECUTE = b"E\0\0\0\x09\0\0\0\0\0"


class DatabaseRelay(Relay):
    #: The next connection that sends these bytes is lost for the client only, after the statement
    #: with them.
    cut_after = b""
    #: The next connection that sends these bytes ends when the database answers.
    lose_answer_to = b""
    _unanswered: Link | None = None

    def through(self, url: str) -> str:
        """Return the connection string that uses this relay."""
        return url.replace(f":{self.target}/", f":{self.port}/")

    def inspect(self, link: Link, direction: Direction, data: bytes) -> bytes:
        if direction is self.back:
            return b"" if link is self._unanswered else data
        if self.lose_answer_to and self.lose_answer_to in data:
            self.lose_answer_to, self._unanswered = b"", link
        if self.cut_after and self.cut_after in data:
            end = data.index(_EXECUTE, data.index(self.cut_after)) + len(_EXECUTE)
            self.cut_after = b""
            link.forget()
            return data[:end]
        return data
