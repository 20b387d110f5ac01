"""A server with a full resolver, for the tests of resolvers."""

from __future__ import annotations

from pubsub.auth.jwt.lookup import AccountBook
from pubsub.auth.jwt.operators import TrustedOperators
from pubsub.auth.jwt.resolvers.directory import AccountDirectory, Deletion
from pubsub.auth.jwt.resolvers.full import FullResolver
from tests.auth.jwt.world import FakeServer, World


class Setting:
    """A server with a full resolver; several may share a router, as a cluster does."""

    def __init__(self, path, world=None, router=None):
        self.world = world or World()
        self.server = FakeServer(self.world.system.public_key, router)
        self.name = self.world.account.public_key
        self.directory = AccountDirectory(
            str(path), deletion=Deletion.RENAMED, wall=self.server.clock.seconds
        )
        self.resolver = FullResolver(self.directory, timeout=1.0, interval=60.0)
        self.book = AccountBook(
            self.server.accounts,
            TrustedOperators([self.world.operator_jwt()]),
            self.resolver,
            self.server.clock,
            self.server.clock.seconds,
        )

    def start(self):
        self.resolver.start(self.server, self.book)
        return self
