"""Declares plugins, finds them, and creates those that a configuration lists.

The ``Lazy`` classes have a name immediately, but import their code only at the first use.
``twisted/plugins/pubsub_plugin.py`` uses them for the built-in plugins, because Twisted imports all
plugin files whenever it looks for plugins, even for ``twistd --help``. Other plugins may use them
too, or be instances of their own classes.

:func:`installed` finds all of them.
"""

from __future__ import annotations

import importlib
import os
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from typing import TYPE_CHECKING, Any

from twisted.plugin import IPlugin
from zope.interface import implementer

from pubsub.errors import BackendUnavailable, ConfigError, NotConfigured
from pubsub.interfaces import (
    IAuthenticator,
    IAuthenticatorPlugin,
    IMessageHookPlugin,
    IRouter,
    IRouterBackend,
    IServerAccess,
    RouterSettings,
)
from pubsub.part_interfaces import IServerPart, IServerPartPlugin
from pubsub.plugin_support.advice import advice_for_skipped, advice_to_declare
from pubsub.runtime.extensions import advice_for_extra
from pubsub.store_interfaces import (
    IEncryptionKeyPlugin,
    IExtendedStoreBackend,
    ISegmentArchive,
    ISegmentArchivePlugin,
    ISharedStore,
    ISharedStoreBackend,
    IStore,
    IStoreBackend,
    StoreExtras,
)
from pubsub.values.places import concerning

if TYPE_CHECKING:
    from importlib.metadata import EntryPoint

    from pubsub.config.options import PluginOptions

__all__ = [
    "LazyAuthenticatorPlugin",
    "LazyEncryptionKeyPlugin",
    "LazyMessageHookPlugin",
    "LazyRouterBackend",
    "LazySegmentArchivePlugin",
    "LazyServerPartPlugin",
    "LazySharedStoreBackend",
    "LazyStoreBackend",
    "NamedPlugins",
    "installed",
]

#: the plugin files of Twisted and of this package
_KNOWN = frozenset(
    [
        "__init__", "cred_anonymous", "cred_file", "cred_memory", "cred_sshkeys", "cred_unix",
        "twisted_conch", "twisted_core", "twisted_ftp", "twisted_inet", "twisted_mail",
        "twisted_names", "twisted_portforward", "twisted_reactors", "twisted_runner",
        "twisted_socks", "twisted_trial", "twisted_web", "twisted_words",
        "pubsub_plugin", "pubsub_twistd",
    ]
)  # fmt: skip


def installed(interface: Any) -> Iterator[Any]:
    """Return the plugins with that interface along ``sys.path``, faster than
    ``twisted.plugin.getPlugins``.

    Twisted's cache imports the interfaces of all plugins, including that of trial, which imports
    unittest. This takes a tenth of the start time, so the cache is only used if there are plugin
    files of other packages.
    """
    from twisted import plugins

    if any(map(_has_others, plugins.__path__)):
        from twisted.plugin import getPlugins

        yield from getPlugins(interface)
        return
    try:
        ours = importlib.import_module("twisted.plugins.pubsub_plugin")
    except ImportError:
        return
    for value in list(vars(ours).values()):
        if IPlugin.providedBy(value) and interface.providedBy(value):
            yield value


def remedy_for_unknown(name: str, interface: Any) -> str:
    """Return a sentence to append to the error about an unknown name, if a plugin file has an
    object of that name that :func:`installed` does not find, or if it skips the plugin files of the
    current directory; otherwise ``""``."""
    # imported here, since only this error needs it
    import pkgutil

    from twisted import plugins

    files = []
    for found in pkgutil.iter_modules(plugins.__path__):
        if found.name not in _KNOWN:
            # Twisted's search has logged the failure.
            with suppress(Exception):
                files.append(importlib.import_module(f"twisted.plugins.{found.name}"))
    advice = advice_for_skipped(name, interface, files)
    here = os.path.join("twisted", "plugins")
    has_files = os.path.isdir(here) and _has_others(here)
    if has_files and os.path.realpath(here) not in map(os.path.realpath, plugins.__path__):
        advice = advice or f"To use the plugins in {here}, set PYTHONPATH={os.getcwd()}"
    return advice and f". {advice}"


def _has_others(folder: str) -> bool:
    """Whether a folder contains, or may contain, a plugin file of another package."""
    try:
        names = os.listdir(folder)
    except FileNotFoundError:
        return False
    except OSError:
        # the folder may be in an archive
        return True
    return any(name.endswith(".py") and name[:-3] not in _KNOWN for name in names)


def options_for(plugin: Any, written: Mapping[str, object], *path: str) -> Any:
    """Return the options as the plugin has declared them, or else as they were written.

    :param path: leads to their block.
    :raises pubsub.errors.ConfigError: they do not fit the declaration.
    """
    kind = getattr(plugin, "options_type", None)
    if kind is None:
        return written
    # imported here, since only such plugins need it
    from pubsub.config.plugin_options import read_declared_options

    with concerning(*path):
        return read_declared_options(kind, written, plugin.name)


def options_keyword(
    plugin: Any, noun: str, written: Mapping[str, object], *path: str
) -> dict[str, Any]:
    """Return the keyword ``options`` for a store or a router, if it has declared any.

    :raises pubsub.errors.ConfigError: they do not fit the declaration, or there is none.
    """
    if getattr(plugin, "options_type", None) is not None:
        return {"options": options_for(plugin, written, *path)}
    if written:
        with concerning(*path):
            raise ConfigError(f"{path[0]}: the {noun} {plugin.name!r} has no options")
    return {}


def _class(path: str) -> Any:
    """Import the class at ``package.module:Class``."""
    module, _, name = path.partition(":")
    return getattr(importlib.import_module(module), name)


def _instance(path: str) -> Any:
    return _class(path)()


class _Lazy:
    path: str

    @property
    def options_type(self) -> object:
        """That of the class. If it cannot be imported, any options pass, and its first use
        reports the cause."""
        try:
            return getattr(_class(self.path), "options_type", None)
        except ImportError:
            return dict


@implementer(IPlugin, IRouterBackend)
class LazyRouterBackend(_Lazy):
    """A router backend whose module is imported when it is used.

    :param name: its name for ``router:`` and ``--router``.
    :param priority: ``router: auto`` selects the available one with the highest priority.
    :param path: ``package.module:Class``, a class providing
        :class:`~pubsub.interfaces.IRouterBackend` that is called without arguments.
    """

    def __init__(self, name: str, priority: int, path: str) -> None:
        self.name = name
        self.priority = priority
        self.path = path

    def unavailable(self) -> str:
        """Return why the backend cannot be used here, including an import error of its module."""
        try:
            backend: IRouterBackend = _instance(self.path)
        except ImportError as error:
            return f"router {self.name!r} cannot be loaded: {error}"
        return backend.unavailable()

    def create(self, settings: RouterSettings, **keywords: Any) -> IRouter:
        """Create a router.

        :raises pubsub.errors.BackendUnavailable: the backend cannot be used here.
        """
        reason = self.unavailable()
        if reason:
            raise BackendUnavailable(reason)
        backend: IRouterBackend = _instance(self.path)
        return backend.create(settings, **keywords)


@implementer(IPlugin, IAuthenticatorPlugin)
class LazyAuthenticatorPlugin(_Lazy):
    """An authenticator plugin whose module is imported when an authenticator is created.

    :param name: its name in ``authorization { plugin: … }``.
    :param order: built-in authenticators are called in ascending order.
    :param path: ``package.module:Class``, a class providing
        :class:`~pubsub.interfaces.IAuthenticatorPlugin` that is called without arguments.
    :param concerned: returns whether the options need it, if that can be decided without importing
        its module.
    """

    def __init__(
        self, name: str, order: int, path: str, concerned: Callable[[Any], Any] | None = None
    ) -> None:
        self.name = name
        self.order = order
        self.path = path
        self._concerned = concerned

    def create(self, options: Any) -> IAuthenticator:
        """Create the authenticator for ``options``.

        :raises pubsub.errors.NotConfigured: the options do not need it.
        """
        if self._concerned is not None and not self._concerned(options):
            raise NotConfigured(f"nothing is configured for {self.name}")
        plugin: IAuthenticatorPlugin = _instance(self.path)
        return plugin.create(options)


@implementer(IPlugin, IMessageHookPlugin)
class LazyMessageHookPlugin(_Lazy):
    """A message hook plugin whose module is imported when a hook is created.

    :param name: its name in ``hooks``.
    :param path: ``package.module:Class``, a class providing
        :class:`~pubsub.interfaces.IMessageHookPlugin` that is called without arguments.
    """

    def __init__(self, name: str, path: str) -> None:
        self.name = name
        self.path = path

    def create(self, options: Mapping[str, Any], server: IServerAccess) -> object:
        """Create the hook for these options.

        :raises pubsub.errors.ConfigError: the options are invalid.
        """
        plugin: IMessageHookPlugin = _instance(self.path)
        return plugin.create(options, server)


@implementer(IPlugin, IServerPartPlugin)
class LazyServerPartPlugin(_Lazy):
    """A server part plugin whose module is imported when a part is created.

    :param name: its name in ``parts``.
    :param path: ``package.module:Class``, a class providing
        :class:`~pubsub.part_interfaces.IServerPartPlugin` that is called without arguments.
    """

    def __init__(self, name: str, path: str) -> None:
        self.name = name
        self.path = path

    def create(self, options: Mapping[str, Any], server: IServerAccess) -> IServerPart:
        """Create the part for these options.

        :raises pubsub.errors.ConfigError: the options are invalid.
        """
        plugin: IServerPartPlugin = _instance(self.path)
        return plugin.create(options, server)


@implementer(IPlugin, IStoreBackend)
class LazyStoreBackend(_Lazy):
    """A store of streams whose module is imported when it is opened.

    :param name: its name in ``jetstream { backend: … }``.
    :param path: ``package.module:Class``, a class providing
        :class:`~pubsub.store_interfaces.IStoreBackend` that is called without arguments.
    """

    def __init__(self, name: str, path: str) -> None:
        self.name = name
        self.path = path

    def open(
        self,
        directory: str,
        clock: Any,
        in_thread: Any,
        sync_interval: float = 0.0,
        **keywords: Any,
    ) -> IStore:
        """Open the store.

        :raises pubsub.store_interfaces.StoreFailed: it cannot be opened.
        """
        backend: IStoreBackend = _instance(self.path)
        return backend.open(directory, clock, in_thread, sync_interval, **keywords)

    def __conform__(self, interface: object) -> object:
        """Return the store's own plugin for an optional interface, or ``None``."""
        if interface is not IExtendedStoreBackend:
            return None
        backend = _instance(self.path)
        return backend if IExtendedStoreBackend.providedBy(backend) else None


@implementer(IPlugin, ISharedStoreBackend)
class LazySharedStoreBackend(_Lazy):
    """A store that several servers share, whose module is imported when it is opened.

    :param name: its name in ``jetstream { backend: … }``.
    :param path: ``package.module:Class``, a class providing
        :class:`~pubsub.store_interfaces.ISharedStoreBackend` that is called without arguments.
    :param extra: the extra of this package that installs the libraries of the module.
    """

    def __init__(self, name: str, path: str, extra: str) -> None:
        self.name = name
        self.path = path
        self._extra = extra

    def open_shared(
        self,
        directory: str,
        clock: Any,
        server: str,
        sync_interval: float,
        options: Mapping[str, Any],
        extras: StoreExtras,
    ) -> Sequence[ISharedStore]:
        """Open the store.

        :raises pubsub.errors.ConfigError: an option is invalid, or a library is missing.
        """
        try:
            backend: ISharedStoreBackend = _instance(self.path)
        except ImportError as error:
            text = f"jetstream: the store {self.name!r} needs another library ({error}): "
            raise ConfigError(text + advice_for_extra(self._extra)) from None
        stores: Sequence[ISharedStore] = backend.open_shared(
            directory, clock, server, sync_interval, options, extras
        )
        return stores


@implementer(IPlugin, ISegmentArchivePlugin)
class LazySegmentArchivePlugin(_Lazy):
    """An archive for older parts of streams whose module is imported when it is opened.

    :param name: its name in ``jetstream { archive { plugin: … } }``.
    :param path: ``package.module:Class``, a class providing
        :class:`~pubsub.store_interfaces.ISegmentArchivePlugin` that is called without arguments.
    """

    def __init__(self, name: str, path: str) -> None:
        self.name = name
        self.path = path

    def open(self, options: Mapping[str, Any]) -> ISegmentArchive:
        """Open the archive.

        :raises pubsub.errors.ConfigError: the options are invalid, or the archive is not usable.
        """
        plugin: ISegmentArchivePlugin = _instance(self.path)
        return plugin.open(options)


@implementer(IPlugin, IEncryptionKeyPlugin)
class LazyEncryptionKeyPlugin(_Lazy):
    """A source of encryption keys whose module is imported when it is used.

    :param name: its name in ``jetstream { key_source { plugin: … } }``.
    :param path: ``package.module:Class``, a class providing
        :class:`~pubsub.store_interfaces.IEncryptionKeyPlugin` that is called without arguments.
    """

    def __init__(self, name: str, path: str) -> None:
        self.name = name
        self.path = path

    def keys(self, options: Mapping[str, Any]) -> tuple[str, str]:
        """Return the key, and the previous one or ``""``.

        :raises pubsub.errors.ConfigError: the options are invalid, or there is no key.
        """
        plugin: IEncryptionKeyPlugin = _instance(self.path)
        return plugin.keys(options)


def access_for(server: IServerAccess, name: str) -> IServerAccess:
    """Return the server as one plugin sees it. A test's stand-in has no such views."""
    view: IServerAccess = server.for_plugin(name) if hasattr(server, "for_plugin") else server
    return view


def show_failure(server: IServerAccess | None, text: str) -> None:
    """Warn in ``/healthz`` that a plugin has failed. A test's stand-in has no such page."""
    if (show := getattr(server, "show_failure", None)) is not None:
        show(text)


class NamedPlugins:
    """The plugins of one kind that a configuration lists with their options: ``hooks``, ``parts``.

    They are found in ``twisted/plugins/`` along ``sys.path``, and under an entry point group, where
    each name refers to such a plugin or to a class that creates one. An entry point is loaded only
    if the configuration contains its name.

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
            # a PluginInstance has its object already
            made = getattr(entry, "instance", None)
            if made is None:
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
        raise BackendUnavailable(
            f"no {self._noun} plugin is called {name!r}; installed: {names}"
            + remedy_for_unknown(name, self._interface)
        )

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
                f"{noun} {point.name!r}: {point.value} is no {interface.__name__}; "
                + advice_to_declare(plugin, interface)
            )
        return plugin

    def _create(self, plugin: Any, entry: PluginOptions, server: IServerAccess) -> Any:
        try:
            options = options_for(plugin, entry.options, "options")
            return plugin.create(options, access_for(server, entry.name))
        except BackendUnavailable, ConfigError:
            raise
        except Exception as error:
            raise BackendUnavailable(
                f"{self._noun} {entry.name!r} cannot be created: {type(error).__name__}: {error}"
            ) from error
