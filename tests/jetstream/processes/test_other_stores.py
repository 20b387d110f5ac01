"""A server does not come up empty beside streams in its ``store_dir`` that it does not read."""

from __future__ import annotations

import subprocess
import sys

import pytest

from pubsub.testing.child import ServerFailed
from tests.jetstream.processes.clients import Site


def fill(site: Site, kind: str, more: str = "") -> None:
    server = site.start("a", kind, site.jetstream(more=more))
    site.client().create()
    site.client().request("S")
    server.stop()


@pytest.mark.interop
def test_streams_of_nats_server_have_to_be_imported(site: Site) -> None:
    fill(site, "newer")
    for _ in range(2):
        with pytest.raises(ServerFailed, match=r"streams of nats-server.*pubsub-admin import"):
            site.start("a", "native", site.jetstream())
    program = "import sys; from pubsub.admin.main import main; sys.exit(main())"
    config = str(site.directory / "a/server.conf")
    subprocess.run([sys.executable, "-c", program, "import", "-c", config], check=True)
    server = site.start("a", "native", site.jetstream())
    assert (site.client().stored(), site.health()) == (1, "")
    assert "streams of nats-server" in server.log


@pytest.mark.parametrize(("before", "after"), [("file", "sqlite"), ("sqlite", "file")])
def test_another_backend_is_refused_while_the_old_one_has_streams(
    site: Site, before: str, after: str
) -> None:
    fill(site, "native", f"backend: {before}")
    with pytest.raises(ServerFailed, match=f"streams of the backend '{before}'"):
        site.start("a", "native", site.jetstream(more=f"backend: {after}"))
    server = site.start("a", "native", site.jetstream(more=f"backend: {after}, enabled: false"))
    with pytest.raises(ServerFailed, match=f"streams of the backend '{before}'"):
        site.reload("a", "enabled: false", "enabled: true")
    site.reload("a", f"backend: {after}", f"backend: {before}")
    assert site.client().stored() == 1
    assert site.client().api("STREAM.DELETE.S")["success"]
    server.stop()
    site.start("a", "native", site.jetstream(more=f"backend: {after}"))
    assert site.client().create() == 0
