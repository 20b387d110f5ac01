"""Reads the text files that people write: configurations, JWTs, credentials, keys, certificates.

Editors on Windows put a byte order mark before UTF-8, and PowerShell's ``>`` writes UTF-16. All
parsers get UTF-8 without a mark. They accept CRLF themselves, since it may be part of a value.
"""

from __future__ import annotations

import codecs
import errno

__all__ = ["LARGEST_FILE", "as_utf8", "read_as_saved", "read_file", "wide_encoding"]

#: More than a configuration with the JWTs of 100,000 accounts. The limit ends the reading of a
#: device, or of a large file that was named by mistake.
LARGEST_FILE = 256 * 1024 * 1024

_STEP = 1024 * 1024
#: The mark of UTF-32LE begins with that of UTF-16LE, so it comes first.
_MARKS = (
    (codecs.BOM_UTF32_LE, "UTF-32"),
    (codecs.BOM_UTF32_BE, "UTF-32"),
    (codecs.BOM_UTF16_LE, "UTF-16"),
    (codecs.BOM_UTF16_BE, "UTF-16"),
)
#: Without a mark: which of the first four bytes are zero if a text begins with ASCII.
_ZEROS: dict[tuple[bool, ...], str] = {
    (False, True, True, True): "UTF-32LE",
    (True, True, True, False): "UTF-32BE",
    (False, True, False, True): "UTF-16LE",
    (True, False, True, False): "UTF-16BE",
}


def read_file(path: str, largest: int = LARGEST_FILE) -> bytes:
    """Return the text of a file as UTF-8 without a byte order mark.

    :raises OSError: the file cannot be read, has more than ``largest`` bytes, or is invalid UTF-16.
    """
    return as_utf8(read_as_saved(path, largest))


def read_as_saved(path: str, largest: int = LARGEST_FILE) -> bytes:
    """Return the bytes of a file.

    :raises OSError: the file cannot be read, or has more than ``largest`` bytes.
    """
    pieces, size = [], 0
    with open(path, "rb") as file:
        while piece := file.read(_STEP):
            pieces.append(piece)
            size += len(piece)
            if size > largest:
                raise OSError(errno.EFBIG, f"the file has more than {largest} bytes", path)
    return b"".join(pieces)


def wide_encoding(raw: bytes) -> str:
    """Return the name of the encoding if a text is in UTF-16 or UTF-32, otherwise ``""``."""
    marked = (name for mark, name in _MARKS if raw.startswith(mark))
    return next(marked, "") or _ZEROS.get(tuple(byte == 0 for byte in raw[:4]), "")


def as_utf8(raw: bytes) -> bytes:
    """Convert a text to UTF-8 without a byte order mark. Other 8-bit text stays as it is.

    :raises OSError: the text begins like UTF-16 or UTF-32, but does not go on so.
    """
    encoding = wide_encoding(raw)
    try:
        text = raw.decode(encoding).encode() if encoding else raw
    except UnicodeDecodeError as error:
        reason = f"the text begins in the encoding {encoding}, but byte {error.start} is invalid"
        raise OSError(errno.EILSEQ, reason) from None
    return text.removeprefix(codecs.BOM_UTF8)
