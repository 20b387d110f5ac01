"""The warnings about declarations that are valid, but probably mistaken."""

from __future__ import annotations

import subprocess
import sys

from tests.simulation.cluster import Cluster

ENTRIES = """
streams {
  S { account: A, metadata { "pubsub.retry_delays": "1s" }, consumers {
    typo { metadata { "pubsub.retry_delay": "1s", "PubSub.dead_letter": "x" } }
    lost { metadata { "pubsub.dead_letter_subject": "faild.jobs" } }
    right { metadata { "pubsub.dead_letter_subject": "failed.jobs", owner: shop } }
  } }
  F { account: A, subjects: ["failed.*"], protected: true
      metadata { "pubsub.max_msgs_per_prefix": "9", "pubsub.prefix_tokens": "2" } }
  ONE { account: A, subjects: ["one.>"]
        metadata { "pubsub.max_msgs_per_prefix": "9", "pubsub.prefix_tokens": "1" } }
}
"""
HINT = "Did you mean pubsub.retry_delays?"


def test_the_check_warns_and_succeeds(tmp_path):
    head = f'jetstream {{ store_dir: "{tmp_path}" }}, accounts {{ A {{ jetstream: enabled }} }}'
    (tmp_path / "f").write_text(head + ENTRIES)
    command = [sys.executable, "-m", "pubsub", "-t", "-c", tmp_path / "f"]
    text = subprocess.run(command, capture_output=True, text=True, check=True).stderr
    misplaced, typo, one, lost = (line for line in text.splitlines() if ": warning: A > " in line)
    assert "A > ONE has one quota for all" in one
    assert misplaced.endswith("pubsub.retry_delays is for consumers.")
    assert f"{HINT} Did you mean pubsub.dead_letter_" in typo
    assert "S > lost has the dead-letter subject faild.jobs, which no declared stream" in lost


def test_each_start_warns_of_an_unknown_key():
    with Cluster(1, more=ENTRIES) as cluster:
        cluster.advance(1)
        cluster.log.clear()
        cluster["n1"].restart()
        cluster.advance(1)
        assert sum("A > S > typo" in line and HINT in line for line in cluster.log) == 1
        assert any("Stream A > ONE: pubsub.prefix_tokens is 1" in line for line in cluster.log)
        assert "error" not in cluster.client().publish("one.a")
