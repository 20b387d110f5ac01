"""Lets Django's users connect to the server, each to hear of their own orders."""

import asyncio
import os
import time

import django
from django.apps import apps
from django.contrib import auth
from django.db import connections
from zope.interface import implementer

from pubsub.errors import AuthenticationFailed
from pubsub.interfaces import (
    ConnectionAttempt,
    IAuthenticator,
    IAuthenticatorPlugin,
    Identity,
    Permissions,
)

#: seconds after which a client has to log in again, so that a deactivated user loses access
LIFETIME = 3600


@implementer(IAuthenticator)
class DjangoAuthenticator:
    """Checks a name and a password with the project's authentication backends."""

    required = True

    async def authenticate(self, attempt: ConnectionAttempt) -> Identity | None:
        name, password = attempt.connect.get("user"), attempt.connect.get("pass")
        if not name or not password:
            return None  # The server then checks the application's token.
        return await asyncio.to_thread(_log_in, name, password)


def _log_in(name: str, password: str) -> Identity:
    try:
        user = auth.authenticate(username=name, password=password)
    finally:
        connections.close_all()  # No request ends in this thread, so Django would not close them.
    if user is None:
        raise AuthenticationFailed("wrong name or password")
    # The subject has the key, since a name may contain dots.
    own = Permissions(publish_deny=(">",), subscribe_allow=(f"customers.{user.pk}.>",))
    return Identity(user.get_username(), permissions=own, expires=time.time() + LIFETIME)


@implementer(IAuthenticatorPlugin)
class DjangoPlugin:
    """Creates the authenticator, and sets Django up if the server has a process of its own."""

    name = "django"
    order = 50

    def create(self, options: object) -> DjangoAuthenticator:
        if not apps.ready:
            os.environ.setdefault("DJANGO_SETTINGS_MODULE", "mysite.settings")
            django.setup()
        return DjangoAuthenticator()
