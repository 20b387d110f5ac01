"""Changes of the ``jetstream`` block in a reload."""

from __future__ import annotations

import pytest

from pubsub.config.build import configure
from pubsub.config.options import Options
from pubsub.config.reload import diff
from pubsub.errors import ReloadRefused


def options(text: str) -> Options:
    return configure(text=text, path="f").options


@pytest.mark.parametrize(
    ("old", "new", "text"),
    [
        ("jetstream {}", "jetstream { domain: hub }", "jetstream.domain: old=, new=hub"),
        (
            "jetstream { store: /a }",
            "jetstream { store: /b }",
            "jetstream.store_dir: old=/a, new=/b",
        ),
        (
            "jetstream { key: one }",
            "jetstream { key: two }",
            "jetstream.encryption_key: old=[REDACTED], new=[REDACTED]",
        ),
        ("jetstream {}", "jetstream { sync: 5s }", "jetstream.sync_interval: old=0.0, new=5.0"),
        (
            "jetstream { election_timeout: 1s }",
            "jetstream { election_timeout: 5s }",
            "jetstream.election_timeout: old=1.0, new=5.0",
        ),
    ],
)
def test_change_that_needs_a_restart_is_refused(old: str, new: str, text: str) -> None:
    with pytest.raises(ReloadRefused) as caught:
        diff(options(old), options(new))
    assert str(caught.value) == f"config reload not supported for {text}"


def test_jetstream_may_be_turned_on_and_off_with_all_its_options() -> None:
    for old, new in (("", "jetstream { domain: hub, store: /a }"), ("jetstream { sync: 5s }", "")):
        (change,) = diff(options(old), options(new))
        assert change.path == "jetstream"


@pytest.mark.parametrize(
    "limits",
    [
        "max_mem: 1K, max_file: 1M",
        "limits { max_ack_pending: 5, max_request_batch: 6, duplicate_window: '1m' }",
        "limits { default_max_consumers: 7 }",
        "backup_format: 2.9",
        "limits { batch { max_inflight_per_stream: 8, max_msgs: 10, timeout: '2s' } }",
    ],
)
def test_limits_may_change(limits: str) -> None:
    for old, new in (("", limits), (limits, "")):
        (change,) = diff(options(f"jetstream {{ {old} }}"), options(f"jetstream {{ {new} }}"))
        assert change.path == "jetstream"
