"""An authenticator whose options have the users of the rows."""

from __future__ import annotations

import json

from zope.interface import implementer

from pubsub.auth.jwt.account import permissions_of
from pubsub.credentials.claims import PermissionClaims
from pubsub.gojson import Fields
from pubsub.interfaces import IAuthenticatorPlugin, Identity


@implementer(IAuthenticatorPlugin)
class RowsPlugin:
    name, order = "rows", 50

    def create(self, options):
        self._users = options.authorization.options
        return self._authenticate

    def _authenticate(self, attempt):
        if (name := attempt.connect.get("user")) not in self._users:
            return None
        user = json.loads(self._users[name])
        limits = {"max_subscriptions": user.get("subs", -1), "max_payload": user.get("payload", -1)}
        permissions = permissions_of(PermissionClaims.read(Fields(user)))
        return Identity(name, f"A{name[1:]}", permissions, user.get("exp", 0), limits)
