"""A router plugin that has exactly the members of the first release."""

from __future__ import annotations

from collections import defaultdict
from pathlib import Path

from twisted.plugin import IPlugin
from zope.interface import implementer

from pubsub.interfaces import ILink, IRouter, IRouterBackend
from pubsub.router.python.backend import PythonBackend
from pubsub.steps import complete

MEMBERS = defaultdict(set)
for line in Path(__file__).with_name("480bba1f.txt").read_text().splitlines():
    owner, _, member = line.removeprefix("interfaces:").partition("(")[0].partition(".")
    MEMBERS[owner].add(member)


class Limited:
    def __init__(self, inner) -> None:
        vars(self)["_inner"] = inner

    def __getattr__(self, name):
        if name not in MEMBERS[self.interface]:
            raise AttributeError(name)
        return getattr(self._inner, name)

    def __setattr__(self, name, value) -> None:
        setattr(self._inner, name, value)


@implementer(ILink)
class FirstLink(Limited):
    interface = "ILink"

    def subscriptions(self):
        return self._inner.subscriptions()

    def hear(self, account, subject, queue, weight, origin):
        return self._inner.add_interest(account, subject, queue, weight, origin)

    def unhear(self, account, subject, queue, origin):
        self._inner.remove_interest(account, subject, queue, origin)


@implementer(IRouter)
class FirstRouter(Limited):
    interface = "IRouter"

    def attach(self, handler, kind, cid, account):
        return FirstLink(self._inner.attach(handler, kind, cid, account))

    def expire_responses(self):
        return complete(self._inner.expire_responses())


@implementer(IPlugin, IRouterBackend)
class FirstBackend:
    name = "first"
    priority = -1

    def unavailable(self):
        return ""

    def create(self, settings):
        return FirstRouter(PythonBackend().create(settings))
