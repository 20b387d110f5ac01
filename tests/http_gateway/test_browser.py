"""An EventSource in Chromium, while the leader of its stream dies."""

from __future__ import annotations

import re
from functools import partial
from http.server import SimpleHTTPRequestHandler, ThreadingHTTPServer
from threading import Thread
from urllib.parse import urlsplit

import pytest

from pubsub.testing.cluster import ChildCluster
from tests.http_gateway.caller import GATEWAY
from tests.support.chromium import PROGRAM, Chromium
from tests.support.needs.engine import needs_engine
from tests.support.paths import ROOT
from tests.support.patience import wait_for
from tests.support.relay import Relay

CONFIG = """
authorization { token: s3cr3t }
streams { ORDERS { subjects: ["orders.>"], num_replicas: 3 }
          JOBS { retention: interest, num_replicas: 3 } }
"""


def listen(lab, handler):
    server = ThreadingHTTPServer(("127.0.0.1", 0), handler)
    server.url = f"http://127.0.0.1:{server.server_port}"
    Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
    lab.stack.callback(server.server_close)
    lab.stack.callback(server.shutdown)
    return server


@needs_engine
@pytest.mark.skipif(PROGRAM is None, reason="Chromium was not found: apt-get install chromium")
def test_a_page_misses_no_event_when_the_leader_dies(lab, tmp_path):
    def store(server, numbers):
        caller = lab.caller("", "Bearer s3cr3t", server=server)
        for number in numbers:
            call = partial(caller, "POST store/orders.new?timeout=1", str(number))
            wait_for(lambda: call(Idempotency_Key=str(number)).status == 200, "a leader")  # noqa: B023

    manual = (ROOT / "docs/howto/http-gateway.rst").read_text(encoding="utf-8")
    script = re.search(r"(?s)code-block:: javascript\n(.*?)\n\n\S", manual)[1]
    origin, unlisted = (
        listen(lab, partial(SimpleHTTPRequestHandler, directory=tmp_path)).url for _ in "12"
    )
    config = GATEWAY.replace("https://a.test", origin) + CONFIG
    cluster = lab.stack.enter_context(ChildCluster(tmp_path, config))
    store(cluster.servers[0], range(1, 4))
    caller = partial(lab.caller, "", "Bearer s3cr3t", server=cluster.servers[1])
    wait_for(lambda: caller()("POST store/JOBS").status == 200, "the interest stream")
    jobs = caller().follow("JOBS/events?timeout=30")
    stored = caller()("POST store/JOBS?timeout=30").json()
    assert next(jobs)["id"] == str(stored["seq"])
    leader = cluster.leader("ORDERS")
    other = next(each for each in cluster.servers if each is not leader)
    balancer = lab.stack.enter_context(Relay(urlsplit(leader.http_gateway_url).port))
    balanced = f"http://127.0.0.1:{balancer.port}"
    with Chromium() as browser:
        browser.open(origin)
        browser.wait(f"location.origin === '{origin}'")
        for name, url in ("moved", balanced), ("stayed", other.http_gateway_url):
            own = script.replace("http://localhost:8080", url)
            browser.run(f"window.{name} = []; (show => {{ {own} }})(text => {name}.push(+text))")
        browser.wait("moved.length === 3 && stayed.length === 3")
        balancer.target = urlsplit(other.http_gateway_url).port
        leader.kill()
        store(other, range(4, 31))
        browser.wait("moved.includes(30) && stayed.includes(30)")
        assert browser.run("[moved, stayed]") == [[*range(1, 31)]] * 2
        browser.open(unlisted)
        browser.wait(f"location.origin === '{unlisted}'")
        call = f"'{other.http_gateway_url}/v1/streams/ORDERS/events?access_token=s3cr3t'"
        browser.run(f"window.refused = new EventSource({call}); 0")
        browser.wait("refused.readyState === EventSource.CLOSED")
