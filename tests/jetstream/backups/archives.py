"""Archives as nats-server writes them."""

from __future__ import annotations

import io
import tarfile


def make_tar(files: dict[str, bytes], kind: bytes = tarfile.REGTYPE) -> bytes:
    """An archive with times that need additional fields, as nats-server writes it."""
    target = io.BytesIO()
    with tarfile.open(fileobj=target, mode="w", format=tarfile.PAX_FORMAT) as archive:
        for name, data in files.items():
            info = tarfile.TarInfo(name)
            info.size, info.mtime, info.type = len(data), 1.5, kind
            archive.addfile(info, io.BytesIO(data))
    return target.getvalue()
