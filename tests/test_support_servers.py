"""The launcher of the tests lets no failure of a server pass."""

from __future__ import annotations

from pathlib import Path

import pytest

from pubsub.testing.child import OWN_COMMAND, ServerFailed
from tests.support.servers import Processes


def test_a_logged_exception_fails_the_end_and_no_server_stays(tmp_path: Path) -> None:
    site = Processes(tmp_path)
    servers = [site.start(name, OWN_COMMAND, site.cluster(name, "ab")) for name in "ab"]
    with servers[1].log_path.open("a") as log:
        log.write("Traceback (most recent call last):\n")
    with pytest.raises(ServerFailed, match="logged an exception"):
        site.close()
    assert not any(server.running for server in servers)
