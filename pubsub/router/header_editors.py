"""The header editors of a router: which messages they get, and checks of their results.

Both routers use this class. The compiled one relies on the checks: it never gets a marker that is
empty, an invalid subject, or a result that is no header block.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import TYPE_CHECKING, Any

from twisted.logger import Logger

from pubsub.errors import (
    ClientFault,
    MaximumPayloadViolation,
    MessageRefused,
    UnfitPlugin,
    temporary,
)
from pubsub.router.subjects import is_valid, matches
from pubsub.values.links import PeerKind
from pubsub.wire.headers import END, PREAMBLE

if TYPE_CHECKING:
    from pubsub.interfaces import IHeaderEditor, ILink

__all__ = ["HeaderEditors", "with_editor"]

#: Bytes by which editors may take a consumer's delivery above ``max_payload``. Its stream has
#: accepted it, and a mirror or a source would request a dropped one for ever.
_DELIVERY_ALLOWANCE = 65_536


class HeaderEditors:
    """Calls the editors in order; each gets the result of the one before it.

    :ivar subjects: those of all editors. Like ``markers``, it never changes.
    :ivar has_failed: set when an editor fails; whoever shows that resets it.
    :raises pubsub.errors.UnfitPlugin: an editor has an invalid subject or marker.
    """

    _log = Logger()

    def __init__(self, editors: Mapping[str, IHeaderEditor]) -> None:
        self.editors = editors
        for name, editor in editors.items():
            texts = [*editor.subjects, *editor.markers]
            are_texts = all(type(each) is bytes and each and b"\0" not in each for each in texts)
            if not (are_texts and all(map(is_valid, editor.subjects))):
                raise UnfitPlugin(f"header editor {name} needs lists of valid subjects and markers")
        self.subjects = tuple({each for editor in editors.values() for each in editor.subjects})
        self.markers = tuple({each.lower() for one in editors.values() for each in one.markers})
        self._dropped, self.has_failed = 0, False

    def concern(self, subject: bytes, headers: bytes) -> bool:
        """Whether the editors get a message."""
        if any(matches(subject, each) for each in self.subjects):
            return True
        return bool(headers) and any(map(headers.lower().__contains__, self.markers))

    def edit(
        self,
        link: ILink,
        sender: Any,
        subject: bytes,
        headers: bytes,
        size: int,
        is_delivery: bool = False,
    ) -> bytes | None:
        """Return the new headers of a message, or ``None`` to drop it.

        :param sender: the handler of the link.
        :param size: that of the payload.
        :param is_delivery: a consumer behind a leaf node has sent it.
        """
        try:
            for editor in self.editors.values():
                edited = editor.edit(sender, subject, headers)
                if edited is not headers and not (
                    type(edited) is bytes and edited.startswith(PREAMBLE) and edited.endswith(END)
                ):
                    raise UnfitPlugin("the result of edit must be a whole header block")
                headers = edited
            # A larger message would end the connection of a leaf node that receives it.
            counted = size + len(headers) - _DELIVERY_ALLOWANCE * is_delivery
            if 0 <= (most := link.options.max_payload) < counted:
                raise MaximumPayloadViolation(f"{size + len(headers)} vs {most}, with all headers")
        except Exception as error:  # noqa: BLE001 (third-party code)
            self._drop(link, sender, subject, error)
            return None
        return headers

    def _drop(self, link: ILink, sender: Any, subject: bytes, error: Exception) -> None:
        # One client of a leaf node must not end the connection for all others.
        if isinstance(error, ClientFault) and link.kind == PeerKind.CLIENT:
            # The client has kept the limit that it knows. MQTT reports a size only by closing.
            if isinstance(error, MaximumPayloadViolation) and not getattr(sender, "client_id", ""):
                error = MessageRefused(subject, f"maximum payload exceeded: {error.detail}")
            sender.fault(error)
            return
        self.has_failed |= not isinstance(error, ClientFault)
        if link.kind == PeerKind.CLIENT:
            sender.fault(temporary(MessageRefused(subject, "a header editor failed")))
        self._dropped += 1
        # each message can cause this, so only powers of two are logged
        if not self._dropped & (self._dropped - 1):
            self._log.error(
                "A message of connection {cid} is dropped, since its headers cannot be edited:"
                " {error!r} ({count} so far)",
                cid=link.cid,
                error=error,
                count=self._dropped,
            )


def with_editor(
    current: HeaderEditors | None, name: str, editor: IHeaderEditor | None
) -> HeaderEditors | None:
    """Return the editors after :meth:`pubsub.interfaces.IRouter.set_header_editor`."""
    editors = {**(current.editors if current is not None else {}), name: editor}
    present = {name: each for name, each in editors.items() if each is not None}
    return HeaderEditors(present) if present else None
