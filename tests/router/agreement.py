"""The settings for comparing the routers in random conversations."""

from __future__ import annotations

import os

from hypothesis import HealthCheck, settings

from tests.support.thorough import rounds

EXAMPLES = int(os.environ.get("PUBSUB_AGREE_EXAMPLES", rounds(40, 200)))
CONVERSATIONS = settings(
    max_examples=EXAMPLES,
    deadline=None,
    derandomize="PUBSUB_AGREE_EXAMPLES" not in os.environ,
    suppress_health_check=[HealthCheck.function_scoped_fixture, HealthCheck.too_slow],
)
