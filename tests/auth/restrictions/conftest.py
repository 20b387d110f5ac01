"""Runs each test with this server, and with nats-server as the oracle."""

import pytest

from pubsub.testing.child import OWN_COMMAND
from tests.support.needs.programs import followed_server  # noqa: F401


@pytest.fixture(
    params=["pubsub", pytest.param("nats-server", marks=[pytest.mark.slow, pytest.mark.gate])]
)
def command(request):
    if request.param == "pubsub":
        return OWN_COMMAND
    return (request.getfixturevalue("followed_server"),)
