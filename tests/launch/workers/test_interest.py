"""Subscriptions that other workers may not know yet."""

from __future__ import annotations

from pubsub.interfaces import PeerKind, ServerPeer
from pubsub.launch.workers.interest import OutsideInterest, WorkerInterest
from pubsub.launch.workers.place import ACCOUNT
from pubsub.router.python.backend import PythonBackend
from tests.router.recording import World


def test_new_interest_and_remote_subscriptions_are_counted() -> None:
    world = World(PythonBackend())
    interest = WorkerInterest()
    world.router.add_subscription_listener(interest)
    world.attach("a")
    world.attach("b")
    world.feed("a", b"SUB news 1\r\n")
    assert interest.changes == 1
    # the subject is known already, and the end of a subscription is not urgent
    world.feed("b", b"SUB news 1\r\nUNSUB 1\r\n")
    world.feed("a", b"UNSUB 1\r\nSUB jobs workers 2\r\n")
    assert interest.changes == 2
    assert interest.clients["$G"] == 1
    route = world.attach("r", kind=PeerKind.ROUTE)
    route.peer = ServerPeer(worker=True)
    route.add_interest("$G", b"news", b"", 0, b"")
    route.add_interest("$G", b"jobs", b"workers", 3, b"")
    route.add_interest("$G", b"jobs", b"workers", 5, b"")
    assert interest.remote["$G"] == 2
    route.close()
    assert interest.remote["$G"] == 0


def test_other_servers_do_not_learn_of_messages_between_workers() -> None:
    world = World(PythonBackend())
    interest = OutsideInterest()
    world.router.add_subscription_listener(interest)
    for account in ("$G", ACCOUNT):
        world.attach(account, kind=PeerKind.INTERNAL, account=account).subscribe(b"a", b"", b"1")
    assert interest.accounts() == ["$G"]
