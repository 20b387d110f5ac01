"""The C library reads what ``os.preadv`` would."""

import errno
import sys
from pathlib import Path

import pytest

from pubsub.jetstream.store.files.preadv2 import read_with_libc


@pytest.mark.skipif(sys.platform != "linux", reason="only Linux has RWF_NOWAIT")
def test_cached_bytes_and_errors(tmp_path: Path) -> None:
    with (tmp_path / "sparse").open("w+b", buffering=0) as file:
        file.seek(2**32)
        file.write(b"abcdef")
        try:
            got = [read_with_libc(file.fileno(), size, 2**32 + 1) for size in (0, 2, 9)]
        except OSError as error:
            if error.errno in (errno.EOPNOTSUPP, errno.ENOSYS):
                pytest.skip("the file system cannot report a cache miss")
            raise
    assert got == [b"", b"bc", b"bcdef"]
    with pytest.raises(OSError, match="Bad file descriptor"):
        read_with_libc(-1, 1, 0)
