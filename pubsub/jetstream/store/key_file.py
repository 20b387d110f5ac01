"""Reads encryption keys from files, such as the secrets of a container or of systemd."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from twisted.plugin import IPlugin
from zope.interface import implementer

from pubsub.errors import ConfigError
from pubsub.runtime.text_files import as_utf8, read_as_saved
from pubsub.store_interfaces import IEncryptionKeyPlugin

__all__ = ["KeyFilePlugin"]

_OPTIONS = ("path", "previous_path")


@implementer(IPlugin, IEncryptionKeyPlugin)
class KeyFilePlugin:
    """The plugin for ``key_source { plugin: file }``."""

    name = "file"

    def keys(self, options: Mapping[str, Any]) -> tuple[str, str]:
        """Read the keys from the files ``path`` and ``previous_path``.

        :raises ConfigError: a file cannot be read, or is empty.
        """
        if "path" not in options or not options.keys() <= {*_OPTIONS}:
            raise ConfigError("the key source 'file' needs path and also accepts previous_path")
        current, previous = (_read(options[name]) if name in options else "" for name in _OPTIONS)
        return current, previous


def _read(path: object) -> str:
    try:
        key = _decode(read_as_saved(str(path))).replace("\r\n", "\n").replace("\r", "\n").strip()
    except (OSError, ValueError) as error:
        raise ConfigError(f"cannot read the encryption key in {path}: {error}") from None
    if not key:
        raise ConfigError(f"there is no encryption key in {path}")
    return key


def _decode(raw: bytes) -> str:
    """Valid UTF-8 stays as it is, even with a byte order mark: stores are encrypted with such keys.
    See :meth:`~pubsub.store_interfaces.EncryptionKeys.spellings`."""
    try:
        return raw.decode()
    except UnicodeDecodeError:
        return as_utf8(raw).decode()
