"""Reads a ``jwks_file``, for the check of the configuration and for the running server."""

from __future__ import annotations

import json
from typing import Any

from pubsub.errors import CredentialsError
from pubsub.runtime.text_files import read_file

__all__ = ["MAX_DOCUMENT_BYTES", "read_key_file"]

#: A key with its certificate has about 2 kB.
MAX_DOCUMENT_BYTES = 256 * 1024


def read_key_file(path: str) -> list[Any]:
    """Return the entries of a key set.

    :raises pubsub.errors.CredentialsError: the file cannot be read, or is not a key set.
    """
    try:
        document = json.loads(read_file(path, MAX_DOCUMENT_BYTES))
    except OSError as error:
        raise CredentialsError(f"cannot read jwks_file {path}: {error.strerror}") from None
    except (ValueError, RecursionError) as error:
        raise CredentialsError(f"jwks_file {path} is not JSON: {error}") from None
    keys = document.get("keys") if isinstance(document, dict) else None
    if not isinstance(keys, list):
        raise CredentialsError(f'jwks_file {path} is not a key set, {{"keys": [...]}}')
    return keys
