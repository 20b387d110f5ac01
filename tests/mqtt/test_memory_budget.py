"""Each topic that waits for a session, or has a retained message, is a key in memory."""

import pytest

from tests.support.patience import wait_for


@pytest.mark.parametrize("retain", [False, True])
def test_new_topics_stop_at_the_memory_budget(start, retain):
    site = start("memory_limit: 64MB")
    sender, nats = site.device(version=5), site.nats()
    if not retain:
        site.offline("forgotten", "t/#")
    nats.request("$JS.API.STREAM.CREATE.M", {"name": "M", "storage": "memory"})
    for _ in range(8):
        assert "error" not in nats.request("M", {"text": "x" * 515_000})
    codes = (sender.publish(f"t/{i:03000}", b"x", retain=retain) for i in range(300))
    assert next(filter(None, codes), 0) >= 0x80
    nats.request("$JS.API.STREAM.PURGE.M", {})
    assert sender.publish(f"t/{300:03000}", b"x", retain=retain) == 0


def test_a_budget_that_other_streams_have_used_up_is_not_blamed_on_sessions(start):
    site = start()
    sender, nats = site.device(version=5), site.nats()
    site.offline("innocent", "t/#")
    nats.request("$JS.API.STREAM.CREATE.M", {"name": "M", "storage": "memory"})
    for _ in range(10):
        assert "error" not in nats.request("M", {"text": "x" * 515_000})
    site.server.reload(site.config("memory_limit: 64MB"))
    assert sender.publish("t/1", b"x") >= 0x80
    wait_for(lambda: not site.is_healthy())
    wait_for(lambda: "has used up its memory budget: MQTT sessions" in site.server.log)
    assert "used up the memory budget of server" in site.server.log
    assert "Delete that session" not in site.server.log
    nats.request("$JS.API.STREAM.PURGE.M", {})
    assert sender.publish("t/1", b"x") == 0
    wait_for(site.is_healthy)
