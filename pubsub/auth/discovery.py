"""Finds and creates the authenticators that a configuration requires.

Plugins (:class:`pubsub.interfaces.IAuthenticatorPlugin`) are found in ``twisted/plugins/`` along
``sys.path``, and under the entry point group ``pubsub.authenticators``, where each name refers to
such a plugin or to a class that creates one. An entry point is loaded only if the configuration
contains its name.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from contextlib import suppress
from dataclasses import replace
from typing import TYPE_CHECKING, Any, NamedTuple

from pubsub.config.blocks.authorization.options import PluginInstance
from pubsub.config.options import Options
from pubsub.errors import BackendUnavailable, ConfigError, NotConfigured
from pubsub.interfaces import IAuthenticator, IAuthenticatorPlugin
from pubsub.plugin_support.advice import advice_to_declare
from pubsub.plugins import installed, options_for, remedy_for_unknown
from pubsub.values.places import Path, concerning

if TYPE_CHECKING:
    from importlib.metadata import EntryPoint

__all__ = ["BUILT_IN", "ENTRY_POINTS", "Made", "make_authenticators"]

#: authenticators that are used without being named
BUILT_IN = frozenset(
    {"callout", "jwt", "nkeys", "tlsmap", "oidc_issuers", "users", "token", "userpass", "anonymous"}
)
ENTRY_POINTS = "pubsub.authenticators"
#: the options that the built-in authenticators read, for error messages
_ABOUT: dict[str, Path] = {
    "callout": ("authorization", "auth_callout"),
    "oidc_issuers": ("authorization", "oidc"),
    "token": ("authorization", "token"),
    "userpass": ("authorization", "password"),
}


class Made(NamedTuple):
    """An authenticator and its name in the log."""

    name: str
    authenticator: IAuthenticator
    #: whether it belongs to this package
    built_in: bool


def make_authenticators(
    options: Options, plugins: Iterable[IAuthenticatorPlugin] | None = None
) -> list[Made]:
    """Create the authenticators that ``options`` name, in that order, then those of this package.

    :param options: :class:`pubsub.config.options.Options`.
    :param plugins: replace the installed ones.
    :raises pubsub.errors.BackendUnavailable: a named plugin is not installed, or fails.
    :raises pubsub.errors.ConfigError: an authenticator cannot use its options.
    """
    found = _by_name(plugins)
    search_installed = plugins is None
    made: list[Made] = []
    named = set()
    for name, path, of_its_own, instance in _named(options):
        if instance is not None:
            made.append(Made(name, _adapted(name, instance, made), False))
            continue
        named.add(name)
        with concerning("authorization", *path):
            plugin = _find(name, found, search_installed)
        # The options of a single plugin stand beside its name.
        with concerning("authorization", *(path if len(path) > 1 else ())):
            given = _argument(plugin, name, of_its_own)
        with concerning("authorization", *path):
            authenticator = _create(plugin, name, given)
            if name not in BUILT_IN:
                authenticator = _adapted(name, authenticator, made)
        made.append(Made(name, authenticator, name in BUILT_IN))
    rest = [plugin for name, plugin in found.items() if name in BUILT_IN - named]
    for plugin in sorted(rest, key=lambda plugin: (plugin.order, plugin.name)):
        with suppress(NotConfigured), concerning(*_ABOUT.get(plugin.name, ())):
            made.append(Made(plugin.name, _make(plugin, plugin.name, options), True))
    return made


def _argument(plugin: IAuthenticatorPlugin, name: str, options: Options) -> Any:
    """Return the plugin's own options if it declares them, and otherwise those of the server."""
    try:
        if getattr(plugin, "options_type", None) is None:
            return options
    except Exception as error:
        raise _failed(name, error) from error
    return options_for(plugin, options.authorization.options, "options")


def _adapted(name: str, given: object, earlier: list[Made]) -> IAuthenticator:
    # imported here, since only plugins need it
    from pubsub.auth.foreign import ForeignAuthenticator

    if not isinstance(given, ForeignAuthenticator):
        given = ForeignAuthenticator(name, given)
    # One plugin can be listed several times, each with its own directory of users.
    given.issuer = f"{name}#{1 + sum(each.name == name for each in earlier)}"
    return given


def _by_name(plugins: Iterable[IAuthenticatorPlugin] | None) -> dict[str, IAuthenticatorPlugin]:
    found: dict[str, IAuthenticatorPlugin] = {}
    for plugin in installed(IAuthenticatorPlugin) if plugins is None else plugins:
        found.setdefault(plugin.name, plugin)
    return found


def _named(options: Options) -> Iterator[tuple[str, Path, Options, Any]]:
    """Yield each name in the configuration, its position in ``authorization``, the plugin's
    options, and the authenticator if a program has made it."""
    authorization = options.authorization
    if authorization.plugin:
        yield authorization.plugin, ("plugin",), options, None
    for index, entry in enumerate(authorization.plugins):
        own = replace(authorization, plugin=entry.name, options=entry.options)
        instance = entry.instance if isinstance(entry, PluginInstance) else None
        yield entry.name, ("plugins", index), replace(options, authorization=own), instance


def _find(
    name: str, found: dict[str, IAuthenticatorPlugin], search_installed: bool
) -> IAuthenticatorPlugin:
    if name in found:
        return found[name]
    points = _entry_points() if search_installed else {}
    if name in points:
        return _load(points[name])
    names = ", ".join(sorted({*found, *points})) or "none"
    raise BackendUnavailable(
        f"no authenticator plugin is called {name!r}; installed: {names}"
        + remedy_for_unknown(name, IAuthenticatorPlugin)
    )


def _entry_points() -> dict[str, EntryPoint]:
    # imported here, because listing the installed packages takes as long as starting the server
    from importlib.metadata import entry_points

    return {point.name: point for point in entry_points(group=ENTRY_POINTS)}


def _load(point: EntryPoint) -> IAuthenticatorPlugin:
    """Load the plugin of an entry point: the object itself, or the result of calling it."""
    try:
        loaded = point.load()
        plugin = loaded if IAuthenticatorPlugin.providedBy(loaded) else loaded()
    except Exception as error:
        raise BackendUnavailable(
            f"authenticator {point.name!r} ({point.value}) cannot be loaded: "
            f"{type(error).__name__}: {error}"
        ) from error
    if not IAuthenticatorPlugin.providedBy(plugin):
        raise BackendUnavailable(
            f"authenticator {point.name!r}: {point.value} does not provide IAuthenticatorPlugin; "
            + advice_to_declare(plugin, IAuthenticatorPlugin)
        )
    return plugin


def _create(plugin: IAuthenticatorPlugin, name: str, options: Options) -> IAuthenticator:
    """Create an authenticator that the configuration names; failing is an error."""
    try:
        return _make(plugin, name, options)
    except NotConfigured as reason:
        raise BackendUnavailable(f"authenticator {name!r}: {reason}") from reason


def _make(plugin: IAuthenticatorPlugin, name: str, options: Options) -> IAuthenticator:
    try:
        return plugin.create(options)
    except NotConfigured, BackendUnavailable, ConfigError:
        raise
    except Exception as error:
        raise _failed(name, error) from error


def _failed(name: str, error: Exception) -> BackendUnavailable:
    text = f"authenticator {name!r} cannot be created: {type(error).__name__}: {error}"
    return BackendUnavailable(text)
