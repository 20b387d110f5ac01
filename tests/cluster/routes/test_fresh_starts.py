"""Real processes whose ``routes`` have one name for all of them."""

from __future__ import annotations

import json
import subprocess
import sys
from contextlib import ExitStack, contextmanager
from urllib.request import urlopen

import pytest

from tests.support.certs import Authority
from tests.support.needs.engine import needs_engine
from tests.support.patience import PATIENCE, wait_for
from tests.support.ports import free_port
from tests.support.thorough import rounds

pytestmark = [
    needs_engine,
    pytest.mark.slow,
    pytest.mark.skipif(sys.platform != "linux", reason="needs several loopback addresses"),
]

ADDRESSES = ["127.0.0.1", "127.0.0.2", "127.0.0.3"]
#: a server with a resolver of its own
PROGRAM = f"""
import random, runpy
from pubsub.runtime import lookups
lookups._addresses = lambda host: random.sample({ADDRESSES}, 3)
runpy.run_module("pubsub", run_name="__main__")
"""
CONFIG = """
server_name: n{number}
listen: "{address}:-1"
http: "{address}:{http}"
log_file: "{folder}.log"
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

    def page(address, path):
        with urlopen(f"http://{address}:{values['http']}/{path}", timeout=PATIENCE) as answer:
            return json.load(answer)

    def pages(path):
        try:
            return [page(address, path) for address in ADDRESSES]
        except OSError:
            return []

    values = {"port": free_port(), "http": free_port(), "tls": ""}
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
    with ExitStack() as stack:
        for number, address in enumerate(ADDRESSES):
            path, folder = directory / f"{number}.conf", directory / str(number)
            path.write_text(CONFIG.format(number=number, address=address, folder=folder, **values))
            # not in the checkout, which would hide an installed package
            process = subprocess.Popen([sys.executable, "-c", PROGRAM, "-c", path], cwd=directory)
            stack.callback(stack.enter_context(process).kill)
        yield pages


def logs(directory):
    return "".join(path.read_text() for path in directory.glob("*.log"))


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
