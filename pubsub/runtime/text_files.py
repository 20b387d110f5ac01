"""Reads the text files that people write: configurations, JWTs, credentials, keys, certificates.

Editors on Windows put a byte order mark before UTF-8, and PowerShell's ``>`` writes UTF-16. All
parsers get UTF-8 without a mark. They accept CRLF themselves, since it may be part of a value.
"""

from __future__ import annotations

import codecs
import errno
import json

__all__ = ["LARGEST_FILE", "as_utf8", "read_as_saved", "read_file"]

#: More than a configuration with the JWTs of 100,000 accounts. The limit ends the reading of a
#: device, or of a large file that was named by mistake.
LARGEST_FILE = 256 * 1024 * 1024

_STEP = 1024 * 1024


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


def as_utf8(raw: bytes) -> bytes:
    """Convert a text to UTF-8 without a byte order mark. Other 8-bit text stays as it is.

    :raises OSError: the text begins like UTF-16 or UTF-32, but does not go on so.
    """
    encoding = json.detect_encoding(raw)
    try:
        text = raw if encoding.startswith("utf-8") else raw.decode(encoding).encode()
    except UnicodeDecodeError as error:
        reason = f"the text begins in the encoding {encoding}, but byte {error.start} is invalid"
        raise OSError(errno.EILSEQ, reason) from None
    # iconv keeps the mark of UTF-8 behind that of UTF-16
    return text.removeprefix(codecs.BOM_UTF8)
