"""URLs that are announced to servers and clients."""

from __future__ import annotations

import pytest

from pubsub.cluster.urls import ClientUrls, certificate_names


def test_without_other_servers_clients_get_no_urls() -> None:
    urls = ClientUrls()
    urls.own = ("a:1",)
    assert urls.all() == ()
    assert urls.add(["b:1", "c:1"])
    assert urls.all() == ("a:1", "b:1", "c:1")
    urls.own = ()
    assert urls.all() == ("b:1", "c:1")


def test_url_shared_by_two_servers_is_removed_with_the_last() -> None:
    urls = ClientUrls()
    urls.own = ("a:1",)
    assert urls.add(["b:1"])
    assert not urls.add(["b:1"])
    assert not urls.remove(["b:1"])
    assert urls.remove(["b:1"])
    assert not urls.remove(["b:1"])
    assert urls.all() == ("a:1",)


@pytest.mark.parametrize(
    ("host", "known", "names"),
    [
        ("a.example", ["b.example"], ("a.example",)),
        ("10.0.0.1", ["10.0.0.2", "b.example", "c.example"], ("b.example", "10.0.0.1")),
        ("10.0.0.1", ["10.0.0.2"], ("10.0.0.1",)),
        ("::1", [], ("::1",)),
    ],
)
def test_certificate_names_are_the_host_or_known_names(
    host: str, known: list[str], names: tuple[str, ...]
) -> None:
    """An address may come from gossip; any known name of the cluster is valid there."""
    assert certificate_names(host, known) == names
