"""Parses and compares distinguished names.

The syntax is that of RFC 4514 (``CN=ann,OU=people,O=example``). Types are compared without regard
to case, values exactly, and the order within a part (``CN=ann+UID=1``) is ignored (RFC 4517,
4.2.15). nats-server's ``internal/ldap`` does the same; like it, this module does not support BER
values (``CN=#…``).
"""

from __future__ import annotations

from functools import lru_cache

__all__ = ["DN", "RDN", "parse_dn"]

#: one part: type (upper case) and value of each of its attributes
RDN = frozenset[tuple[bytes, bytes]]

#: maximum number of cached names: each login by certificate compares all usernames
_KEPT = 65536

_ESCAPABLE = b' "#+,;<=>\\'
_HEXADECIMAL = b"0123456789abcdefABCDEF"


class DN(tuple[RDN, ...]):
    """The parts of a name, the most specific first. Equal names have the same order of parts."""

    __slots__ = ()

    def has_parts_of(self, other: DN) -> bool:
        """Whether both names have the same parts, in any order (``RDNsMatch``)."""
        left = list(other)
        for part in self:
            if part not in left:
                return False
            left.remove(part)
        return not left


@lru_cache(maxsize=_KEPT)
def parse_dn(text: str) -> DN | None:
    """Parse a name; return ``None`` if the text is invalid or empty."""
    try:
        return _Reader(text.encode("utf-8", "surrogatepass")).read() or None
    except ValueError:
        return None


class _Reader:
    """Parses a text in one pass."""

    def __init__(self, text: bytes) -> None:
        self._text = text
        self._buffer = bytearray()
        #: number of unescaped blanks at the end of the buffer, which are ignored
        self._blanks = 0
        self._type = b""
        self._attributes: list[tuple[bytes, bytes]] = []
        self._parts: list[RDN] = []

    def read(self) -> DN:
        """Parse the whole text.

        :raises ValueError: the text is not a distinguished name.
        """
        text, at = self._text, 0
        while at < len(text):
            char = text[at : at + 1]
            if char == b"\\":
                at += self._escaped(text[at + 1 : at + 3])
            elif char == b"=":
                self._type = self._read_buffer().upper()
                if text[at + 1 : at + 2] == b"#":
                    raise ValueError("BER")
            elif char in b",+":
                self._end_attribute()
                if char == b",":
                    self._end_part()
            elif char != b" ":
                self._buffer += char
                self._blanks = 0
            elif self._buffer:
                self._buffer += char
                self._blanks += 1
            at += 1
        if self._buffer:
            self._end_attribute()
            self._end_part()
        return DN(self._parts)

    def _escaped(self, following: bytes) -> int:
        """Read the character after a backslash; return how many bytes it takes."""
        self._blanks = 0
        if not following:
            raise ValueError("the name ends with a backslash")
        if following[:1] in _ESCAPABLE:
            self._buffer += following[:1]
            return 1
        if len(following) < 2 or any(byte not in _HEXADECIMAL for byte in following):
            raise ValueError("a backslash needs a special character or two hex digits after it")
        self._buffer.append(int(following, 16))
        return 2

    def _read_buffer(self) -> bytes:
        value = bytes(self._buffer[: len(self._buffer) - self._blanks])
        self._buffer.clear()
        self._blanks = 0
        return value

    def _end_attribute(self) -> None:
        if not self._type:
            raise ValueError("a value without a type")
        self._attributes.append((self._type, self._read_buffer()))
        self._type = b""

    def _end_part(self) -> None:
        self._parts.append(frozenset(self._attributes))
        self._attributes = []
