"""Creates the plugins that a configuration lists with their options: ``hooks``, ``parts``.

They are found in ``twisted/plugins/`` along ``sys.path``, and under an entry point group, where
each name refers to such a plugin or to a class that creates one. An entry point is loaded only if
the configuration contains its name.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import TYPE_CHECKING, Any

from pubsub.errors import BackendUnavailable, ConfigError
from pubsub.plugins import installed
from pubsub.values.places import concerning

if TYPE_CHECKING:
    from importlib.metadata import EntryPoint

    from pubsub.config.options import PluginOptions
    from pubsub.interfaces import IServerAccess

__all__ = ["NamedPlugins"]


class NamedPlugins:
    """The plugins of one kind.

    :param noun: the name of such a plugin in errors: ``"hook"``.
    :param option: the list in the configuration: ``"hooks"``.
    :param interface: their interface, which has ``create(options, server)``.
    :param group: the group of entry points.
    :param plugins: replace the installed ones.
    """

    def __init__(
        self,
        noun: str,
        option: str,
        interface: Any,
        group: str,
        plugins: Iterable[Any] | None = None,
    ) -> None:
        self._noun = noun
        self._option = option
        self._interface = interface
        self._group = group
        self._search_installed = plugins is None
        self._found: dict[str, Any] = {}
        for plugin in installed(interface) if plugins is None else plugins:
            self._found.setdefault(plugin.name, plugin)

    def make(
        self, entries: Iterable[PluginOptions], server: IServerAccess
    ) -> Iterator[tuple[PluginOptions, Any]]:
        """Yield the object that the plugin creates for each entry of the list.

        :raises pubsub.errors.BackendUnavailable: a plugin is not installed, or fails.
        :raises pubsub.errors.ConfigError: a plugin cannot use its options.
        """
        for index, entry in enumerate(entries):
            with concerning(self._option, index):
                made = self._create(self._find(entry.name), entry, server)
            yield entry, made

    def _find(self, name: str) -> Any:
        if name in self._found:
            return self._found[name]
        points = self._entry_points() if self._search_installed else {}
        if name in points:
            return self._load(points[name])
        names = ", ".join(sorted({*self._found, *points})) or "none"
        raise BackendUnavailable(f"no {self._noun} plugin is called {name!r}; installed: {names}")

    def _entry_points(self) -> dict[str, EntryPoint]:
        # imported here, because searching the installed packages takes as long as starting the
        # server
        from importlib.metadata import entry_points

        return {point.name: point for point in entry_points(group=self._group)}

    def _load(self, point: EntryPoint) -> Any:
        """Load the plugin of an entry point, which is an instance or a class."""
        noun, interface = self._noun, self._interface
        try:
            loaded = point.load()
            plugin: Any = loaded if interface.providedBy(loaded) else loaded()
        except Exception as error:
            raise BackendUnavailable(
                f"{noun} {point.name!r} ({point.value}) cannot be loaded:"
                f" {type(error).__name__}: {error}"
            ) from error
        if not interface.providedBy(plugin):
            raise BackendUnavailable(
                f"{noun} {point.name!r}: {point.value} is no {interface.__name__}"
            )
        return plugin

    def _create(self, plugin: Any, entry: PluginOptions, server: IServerAccess) -> Any:
        try:
            return plugin.create(entry.options, server)
        except (BackendUnavailable, ConfigError):
            raise
        except Exception as error:
            raise BackendUnavailable(
                f"{self._noun} {entry.name!r} cannot be created: {type(error).__name__}: {error}"
            ) from error
