"""The context that routes share."""

from __future__ import annotations

from tests.cluster.network import Network


def test_a_context_without_listeners_accepts_everything() -> None:
    context = Network().node("a").context
    assert context.leafnode_url() == ""
    context.leafnode_urls_changed()
    assert context.gateways is None
