"""Real processes whose ``routes`` have one name for all of them."""

from __future__ import annotations

import sys
from contextlib import contextmanager

import pytest

from tests.support.certs import Authority
from tests.support.needs.engine import needs_engine
from tests.support.patience import wait_for
from tests.support.ports import free_port
from tests.support.servers import Processes
from tests.support.thorough import rounds

pytestmark = [
    needs_engine,
    pytest.mark.slow,
    pytest.mark.skipif(sys.platform != "linux", reason="needs several loopback addresses"),
]

ADDRESSES = ["127.0.0.1", "127.0.0.2", "127.0.0.3"]
#: a server with a resolver of its own
PROGRAM = f"""
import random, runpy, sys
# not the checkout, which would hide an installed package
del sys.path[0]
from pubsub.runtime import lookups
lookups._addresses = lambda host: random.sample({ADDRESSES}, 3)
runpy.run_module("pubsub", run_name="__main__")
"""
CONFIG = """
server_name: n{number}
http: "{address}:-1"
jetstream {{ store_dir: "{folder}" }}
cluster {{
  name: C, listen: "{address}:{port}", advertise: "{address}:{port}"
  routes: ["nats://members:{port}"]
  {tls}
}}
"""


@contextmanager
def started(directory, certified=""):
    """Yield a function that returns a monitoring page of each server, or ``[]``."""

    def pages(path):
        try:
            return [server.page(path) for server in site.servers.values()]
        except OSError:
            return []

    values = {"port": free_port(), "tls": ""}
    if certified:
        authority = Authority(directory)
        issued = authority.issue(
            "member",
            names=[certified],
            addresses=[] if certified == "members" else ADDRESSES,
            both=True,
        )
        files = f'cert_file: "{issued.cert_file}", key_file: "{issued.key_file}"'
        values["tls"] = f'tls {{ {files}, ca_file: "{authority.cert_file}" }}'
    with Processes(directory) as site:
        for number, address in enumerate(ADDRESSES):
            folder, command = directory / str(number), [sys.executable, "-c", PROGRAM]
            config = CONFIG.format(number=number, address=address, folder=folder, **values)
            site.add(folder.name, config, args=["-a", address], command=command, host=address)
        site.start_together()
        yield pages


def logs(directory):
    return "".join(path.read_text() for path in directory.glob("*/server.log"))


@pytest.mark.parametrize("start", range(rounds(4, 50)))
def test_fresh_start_gives_a_full_mesh_and_one_jetstream(start, tmp_path):
    """Every second start has TLS, with a certificate for the name only."""

    def sizes():
        return [each.get("meta_cluster", {}).get("cluster_size") for each in pages("jsz")]

    with started(tmp_path, "members" if start % 2 else "") as pages:
        wait_for(lambda: [each["num_routes"] for each in pages("routez")] == [8] * 3, "the mesh")
        wait_for(lambda: sizes() == [3] * 3 and pages("healthz"), "one JetStream")
        wait_for(lambda: logs(tmp_path).count("Bootstrapping") == 1, "one founder")


def test_certificate_for_the_addresses_but_not_the_name_is_refused(tmp_path):
    with started(tmp_path, "other") as pages:
        wait_for(lambda: logs(tmp_path).count("JetStream waits for one of") >= 3, "isolation")
        assert [each["num_routes"] for each in pages("routez")] == [0] * 3
        assert "certificate is not for members" in logs(tmp_path)
