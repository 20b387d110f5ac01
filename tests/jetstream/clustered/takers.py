"""Streams whose messages arrive from outside of the cluster, and the fence for late ones."""

from __future__ import annotations

from types import SimpleNamespace

import pytest

from pubsub.jetstream.catalog.meta import MetaGroup
from pubsub.jetstream.lifecycle.fence import Fence
from tests.jetstream.clustered.looking import clustered
from tests.monitor.clustered.pages import get

fenced = pytest.mark.parametrize("is_fenced", [True, False])


def no_fence(cluster):
    links = SimpleNamespace(sources=lambda is_far: (), relay=SimpleNamespace(fences=set()))
    return Fence(cluster.scheduler, links, id, bool)


def create_at(remote, machine, replicas):
    """Create S with one message, so that a certain server is its first leader."""
    with pytest.MonkeyPatch.context() as patch:
        place = MetaGroup.place
        patch.setattr(
            MetaGroup, "place", lambda meta, it, *_, **__: place(meta, it, keep=[meta.server])
        )
        patch.setattr(clustered(machine).homes, "first", lambda servers, _: servers[0])
        client = remote.cluster.client(machine)
        client.stream(num_replicas=replicas)
    assert remote.cluster.leader_of() is machine
    client.publish("S.a")
    return client


def catch_up(remote):
    remote.cluster.heal()
    remote.cluster.advance(2)


def is_reported(remote):
    is_logged = any("before this server began to take" in line for line in remote.cluster.log)
    pages = [get(each, "/healthz")[1] for each in remote.members if each.is_up]
    return is_logged and "dropped 1 late message" in str(pages)
