"""An authenticator whose options have the users of the rows."""

from __future__ import annotations

import json
from dataclasses import replace

from zope.interface import implementer

from pubsub.auth.jwt.account import permissions_of
from pubsub.credentials.claims import PermissionClaims
from pubsub.interfaces import IAuthenticatorPlugin, Identity, Permissions
from pubsub.wire.gojson import Fields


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
        identity = Identity(name, f"A{name[1:]}", permissions, user.get("exp", 0), limits)
        if permissions is None or not permissions.publish_deny:
            return identity
        # the other logins have this list in their permissions
        denials = Permissions(publish_deny=permissions.publish_deny)
        return replace(identity, permissions=replace(permissions, publish_deny=()), denials=denials)
