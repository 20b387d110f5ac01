"""The message hooks of a server: created from the configuration, and replaced by a reload."""

from __future__ import annotations

from typing import TYPE_CHECKING

from pubsub.interfaces import IHeaderEditor
from pubsub.parts.part import ServerPart
from pubsub.plugin_support.objects import original

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable

    from pubsub.client.context import ClientContext
    from pubsub.config.options import Options, PluginOptions
    from pubsub.hooks.chain import HookChain
    from pubsub.interfaces import IServerAccess, IStreamHook
    from pubsub.part_interfaces import Reload

__all__ = ["ServerHooks"]


class ServerHooks(ServerPart):
    """The message hooks of one server, if there are any.

    :param access: the interface of the server for hooks.
    :param context: shared by the client connections.
    :param with_parts: puts the objects of server parts in the place of their names.
    :raises pubsub.errors.PubSubError: a hook cannot be created.
    """

    name = "hooks"

    def __init__(
        self,
        options: Options,
        access: IServerAccess,
        context: ClientContext,
        with_parts: Callable[[Options], Options] = lambda options: options,
    ) -> None:
        self._access, self._with_parts = access, with_parts
        self._context = context
        self._entries: tuple[PluginOptions, ...] = ()
        self._chain: HookChain | None = None
        self._editors: list[str] = []
        self._use(options, self.prepare(options))

    def for_messages(self) -> HookChain | None:
        """Return the current hooks."""
        return self._chain

    def for_streams(self) -> IStreamHook | None:
        """Return the current hooks if one of them checks the messages for streams."""
        return self._chain if self._chain is not None and self._chain.checks_streams else None

    def prepare(self, options: Options) -> HookChain | None:
        """Create the hooks in ``options``, or return the current ones if nothing changed.

        :raises pubsub.errors.PubSubError: a hook cannot be created.
        """
        if options.hooks == self._entries:
            return self._chain
        if not options.hooks:
            return None
        # imported here, so that a server without hooks does not load it
        from pubsub.hooks.discovery import make_hooks

        return make_hooks(self._with_parts(options).hooks, self._access)

    def apply(self, reload: Reload, prepared: HookChain | None) -> None:
        """Pass messages to the new hooks, and stop the old ones."""
        self._use(reload.new, prepared)

    def _use(self, options: Options, chain: HookChain | None) -> None:
        before, self._chain, self._entries = self._chain, chain, options.hooks
        if chain is before:
            return
        self._context.router.set_hook(chain if chain and chain.checks_messages else None, self.name)
        self._context.admission = chain if chain and chain.checks_connections else None
        if before is not None:
            before.stop()
        self._use_editors(chain.objects if chain is not None else ())

    def _use_editors(self, hooks: Iterable[tuple[str, object]]) -> None:
        router = self._context.router
        while self._editors:
            router.set_header_editor(self._editors.pop(), None)
        # a hook may have set itself as an editor
        present = [*router.header_editors.editors.values()] if router.header_editors else []
        for name, hook in hooks:
            if IHeaderEditor.providedBy(hook) and original(hook) not in present:
                self._editors.append(f"hook {name} #{len(self._editors) + 1}")
                router.set_header_editor(self._editors[-1], IHeaderEditor(hook))

    def discard(self, prepared: HookChain | None) -> None:
        """Stop new hooks that will not be used."""
        if prepared is not None and prepared is not self._chain:
            prepared.stop()

    def close(self) -> None:
        """Stop the hooks, after the last message."""
        if self._chain is not None:
            self._chain.stop()
