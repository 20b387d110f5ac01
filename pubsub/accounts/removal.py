"""Frees the accounts that only the router still has.

The router creates an account for each name that a client, an import or another server uses. These
users can outlast the account, and some names never belong to an account of this server.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from pubsub.interfaces import IAccounts, IRouter
    from pubsub.steps import Steps

__all__ = ["remove_unknown_accounts"]


def remove_unknown_accounts(router: IRouter, accounts: IAccounts) -> Steps[None]:
    """Remove the unused accounts that the server does not know."""
    for name in {*router.accounts()}.difference(accounts.names()):
        if accounts.find(name) is None:
            router.remove_account(name)
        yield
