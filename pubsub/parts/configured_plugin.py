"""A plugin that a block of the configuration switches on, also by a reload."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING, Any

from zope.interface import implementer

from pubsub.config.options import PluginOptions
from pubsub.part_interfaces import IReportingPart, IServerPart
from pubsub.parts.part import ServerPart
from pubsub.parts.plugins import make_parts

if TYPE_CHECKING:
    from pubsub.config.options import Options
    from pubsub.interfaces import IServerAccess
    from pubsub.part_interfaces import Reload
    from pubsub.store_interfaces import StoreProblem

__all__ = ["ConfiguredPlugin"]


@implementer(IReportingPart)
class ConfiguredPlugin(ServerPart):
    """Loads the plugin ``name`` when the options first need it. Its part must have nothing to open
    or to wait for, since a reload can do neither.

    :param is_needed: whether options have its block.
    """

    def __init__(
        self,
        name: str,
        is_needed: Callable[[Options], object],
        options: Options,
        server: IServerAccess,
    ) -> None:
        self.name, self._is_needed, self._server = name, is_needed, server
        self._part = self._create(options)

    def _create(self, options: Options) -> IServerPart | None:
        if not self._is_needed(options):
            return None
        return make_parts([PluginOptions(self.name, {"configuration": options})], self._server)[0]

    @property
    def is_busy(self) -> bool:
        """That of the part."""
        return bool(getattr(self._part, "is_busy", False))

    def problems(self) -> Sequence[StoreProblem]:
        """Those of the part."""
        reporting = IReportingPart(self._part, None)
        return reporting.problems() if reporting is not None else ()

    def start(self) -> None:
        """Start the part."""
        if self._part is not None:
            self._part.start()

    def prepare(self, options: Options) -> Any:
        """Prepare the part, or create it."""
        return self._create(options) if self._part is None else self._part.prepare(options)

    def apply(self, reload: Reload, prepared: Any) -> None:
        """Pass the reload on, or start the new part."""
        if self._part is not None:
            self._part.apply(reload, prepared)
        elif prepared is not None:
            self._part = prepared
            reload.afterwards.append(self.start)

    def stop(self) -> None:
        """Stop the part."""
        if self._part is not None:
            self._part.stop()
