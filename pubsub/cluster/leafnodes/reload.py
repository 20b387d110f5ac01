"""Applies a reload to leaf node links: changed remotes and users.

nats-server (leafNodeOption, since 2.14) identifies a remote by its account, credentials and URLs. A
reload there can add, remove or disable remotes and change their TLS, but nothing else. Here, all
options can change; if the change affects the existing link, the link is replaced.
"""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import replace
from typing import TYPE_CHECKING

from twisted.logger import Logger

from pubsub.client.login_changes import differing, is_named_by_certificate
from pubsub.client.reload import login_changes, update_each
from pubsub.cluster.authorization import begins_to_verify
from pubsub.cluster.leafnodes.accepting import AcceptedLeaf
from pubsub.cluster.leafnodes.domains import jetstream_side
from pubsub.cluster.leafnodes.remote import LeafRemote
from pubsub.config.blocks.leafnodes.options import DEFAULT_COMPRESSION
from pubsub.config.options import LeafRemoteOptions
from pubsub.errors import AuthorizationViolation, ClientFault, ClosedState, ProxyNotTrusted

if TYPE_CHECKING:
    from pubsub.cluster.leafnodes.protocol import LeafProtocol
    from pubsub.cluster.leafnodes.table import LeafTable
    from pubsub.config.options import Options
    from pubsub.interfaces import Identity

__all__ = ["change_remotes", "check_links", "reconsider"]

_log = Logger()


def change_remotes(
    table: LeafTable, remotes: Iterable[LeafRemote], configured: Iterable[LeafRemoteOptions]
) -> list[LeafRemote]:
    """Change ``remotes`` to match ``configured``; return all remotes in that order."""
    present = {remote.options.key: remote for remote in remotes}
    configured = tuple(configured)
    for key in present.keys() - {options.key for options in configured}:
        remote = present.pop(key)
        _stop(remote)
        _log_remote("{remote} removed", remote.options)
    kept = []
    for options in configured:
        known = present.get(options.key)
        if known is None:
            known = LeafRemote(table, options)
            _log_remote("{remote} added", options)
            known.start()
        elif options != known.options:
            _change(known, options)
        kept.append(known)
    return kept


def _change(remote: LeafRemote, options: LeafRemoteOptions) -> None:
    old, remote.options = remote.options, options
    if old.disabled != options.disabled:
        _log_remote(f"{{remote}} Disabled value is: {str(options.disabled).lower()}", options)
    else:
        _log_remote("{remote} changed", options)
    if options.disabled:
        _stop(remote)
    elif old.disabled:
        remote.start()
    elif remote.leaf is not None and (
        _agreed(_with_denials(old, options)) != _agreed(options)
        or begins_to_verify(old.tls, options.tls)
    ):
        # it reconnects by itself with the new options
        remote.leaf.close(ClosedState.CLIENT_CLOSED)
    elif remote.leaf is not None:
        if _with_denials(old, options) != old:
            remote.leaf.update_permissions()
        if old.compression != options.compression:
            remote.leaf.compression_changed()


def _with_denials(old: LeafRemoteOptions, new: LeafRemoteOptions) -> LeafRemoteOptions:
    """Return the old options with those new deny lists that an open link can apply.

    These may only grow: the link has dropped the interest in denied subjects, and CONNECT has told
    the other end not to send them. A hub reports each denied message that it still gets.
    """
    if {*old.deny_exports} <= {*new.deny_exports}:
        old = replace(old, deny_exports=new.deny_exports)
    if {*old.deny_imports} <= {*new.deny_imports} and not new.hub:
        old = replace(old, deny_imports=new.deny_imports)
    return old


def _stop(remote: LeafRemote) -> None:
    leaf = remote.stop()
    if leaf is not None:
        leaf.close(ClosedState.CLIENT_CLOSED)


def _agreed(options: LeafRemoteOptions) -> LeafRemoteOptions:
    """Return the options without those that only affect later attempts to connect."""
    return replace(
        options,
        tls=None,
        proxy=None,
        no_randomize=False,
        first_info_timeout=0.0,
        dial_timeout=0.0,
        ignore_discovered_servers=False,
        compression=DEFAULT_COMPRESSION,
        jetstream_cluster_migrate=False,
        leader_migrate_delay=0.0,
    )


def _log_remote(text: str, options: LeafRemoteOptions) -> None:
    _log.info(f"Reloaded: LeafNode Remote {text}", remote=options.shown)


def check_links(table: LeafTable, old: Options) -> None:
    """Close links that the new options would refuse; ``old`` are the previous options.

    nats-server checks only ``pinned_certs``, and refuses to reload users of ``leafnodes``.
    """
    new = table.context.options
    changes = login_changes(table.context.client, old)
    own_users = differing(*({each.user: each for each in of.leafnodes.users} for of in (old, new)))
    everyone = _admission(old) != _admission(new)
    streams_changed = jetstream_side(old) != jetstream_side(new)

    def check_login(leaf: AcceptedLeaf) -> None:
        has_own_users = table.context.authenticator is not None
        is_named = _is_one_of(leaf, own_users) if has_own_users else changes.name(leaf)
        concern = changes.concern_keys if has_own_users else changes.concern
        if is_named or everyone or concern(leaf):
            reconsider(leaf, is_named, not has_own_users and changes.replace_secret(leaf))

    def check(leaf: LeafProtocol) -> None:
        if leaf.closed_state is not None or leaf.link is None or not leaf.check_tls():
            # The link is closed, or in its handshake, at whose end the new options are checked.
            return
        leaf.watch_network()
        if leaf.remote is None and old.leafnodes.compression != new.leafnodes.compression:
            leaf.compression_changed()
        if old.max_payload != new.max_payload and leaf.closed_state is None:
            leaf.configure_link(leaf.link)
        if isinstance(leaf, AcceptedLeaf) and leaf.linked:
            key = leaf.identity.proxy_key
            if key and key not in table.context.options.trusted_proxies:
                leaf.fault(ProxyNotTrusted())
            elif not leaf.refuse_old_version():
                check_login(leaf)

    if streams_changed:
        # The new link denies other subjects: each JetStream answers only its own requests.
        for leaf in list(table.open.values()):
            if leaf.link is not None:
                leaf.close(ClosedState.CLIENT_CLOSED)
    update_each(table.context.client, check, list(table.open.values()))


def _is_one_of(leaf: AcceptedLeaf, users: set[str]) -> bool:
    """Whether one of these users of ``leafnodes`` is that of a leaf node, or might be now."""
    return leaf.identity.user in users or (bool(users) and is_named_by_certificate(leaf, users))


def _admission(options: Options) -> tuple[object, ...]:
    """Return the options that take part in the login of every leaf node."""
    leafnodes, tls = options.leafnodes, options.leafnodes.tls
    return (
        (leafnodes.user, leafnodes.password, leafnodes.nkey, leafnodes.account),
        (bool(leafnodes.users), leafnodes.proxy_required),
        tls is not None and tls.verify_and_map,
    )


def reconsider(leaf: AcceptedLeaf, is_urgent: bool = True, has_new_secret: bool = False) -> None:
    """Authenticate a linked leaf node again.

    The link is closed if it is refused, and also if its user, account or limits have changed. New
    permissions apply to the open link.
    """

    def decided(identity: Identity | None, fault: ClientFault | None) -> None:
        if identity is None:
            leaf.fault(fault or AuthorizationViolation())
        elif _rights(identity) != _rights(leaf.identity):
            leaf.close(ClosedState.CLIENT_CLOSED)
        else:
            leaf.identity, leaf.listed = identity, leaf.entry_of(identity)
            leaf.update_permissions(leaf.context.client.accounts.find(leaf.account))
            leaf.expire_at(identity.expires)

    has_own_users = leaf.context.authenticator is not None
    if not has_own_users and leaf.listed is not None and leaf.entry_of(leaf.identity) is None:
        # Its user was removed or moved, so it must not stay while a service is down.
        leaf.close(ClosedState.CLIENT_CLOSED)
    else:
        leaf.context.client.reauthentication.add(leaf, decided, is_urgent, has_new_secret)


def _rights(identity: Identity) -> tuple[object, ...]:
    """Return the parts of an identity that need a new link. Others can differ at each call of an
    auth callout."""
    return identity.user, identity.account, identity.limits
