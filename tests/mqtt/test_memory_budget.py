"""Each topic that waits for a session, or has a retained message, is a key in memory."""

import pytest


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
