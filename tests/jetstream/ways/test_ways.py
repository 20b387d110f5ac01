"""JetStream is the same by every way that leads to it.

The slow tests run the scenario without compiled modules, and against nats-server.
"""

from __future__ import annotations

import traceback
from collections.abc import Callable, Iterator, Mapping
from concurrent.futures import ThreadPoolExecutor, wait

import pytest

from pubsub.consensus import library
from pubsub.testing.child import OWN_COMMAND
from tests.jetstream.ways.features import FEATURES
from tests.jetstream.ways.restricted import use_grants
from tests.jetstream.ways.topology import WAYS, running
from tests.jetstream.ways.visit import Visit
from tests.oracle.servers import Server
from tests.support.needs.programs import followed_server
from tests.support.pages import response

__all__ = ["followed_server"]

_KINDS = [
    "compiled",
    pytest.param("python", marks=pytest.mark.slow),
    pytest.param("nats-server", marks=[pytest.mark.slow, pytest.mark.interop, pytest.mark.gate]),
]
#: Where nats-server fails, and this server does not.
_LOST_BY_NATS_SERVER = {
    # a leaf node's message for a domain reaches no queue group behind a gateway
    ("from-leaf-behind-gateway", "republishing_direct_gets_and_advisories"),
    # the answer to a new subscription crosses the gateway in the importing account
    ("import-behind-gateway", "flow_control_mirrors_and_sources"),
    # any subscription in another cluster holds a consumer
    *(
        (name, "catch_all_is_no_subscriber")
        for name in ("gateway", "import-behind-gateway", "from-leaf-behind-gateway")
    ),
    # it needs a subscription to exactly the deliver subject
    *((name, "own_wildcard_is_a_subscriber") for name in WAYS),
    # it takes the header about the requester for a part of each chunk
    *((name, "backup_and_restore") for name, way in WAYS.items() if way.account == "B"),
}
#: Seconds between two looks at all consumers.
_POLL = 0.5


@pytest.fixture(scope="module", params=_KINDS)
def servers(
    request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory
) -> Iterator[Mapping[str, Server]]:
    command = OWN_COMMAND
    if request.param == "nats-server":
        command = (request.getfixturevalue("followed_server"),)
    elif (missing := library.missing()) is not None:
        pytest.skip(missing)
    directory = tmp_path_factory.mktemp("ways")
    with running(directory, command, compiled=request.param != "python") as started:
        yield started


@pytest.mark.parametrize("way", WAYS)
def test_all_features_work_together_while_somebody_looks(
    servers: Mapping[str, Server], way: str, request: pytest.FixtureRequest
) -> None:
    is_peer = bool(request.node.get_closest_marker("interop"))
    left_out = _LOST_BY_NATS_SERVER if is_peer else ()
    features = [each for each in FEATURES if (way, each.__name__) not in left_out]

    def use(feature: Callable[[Visit], None]) -> str:
        try:
            with Visit(servers, WAYS[way], is_peer=is_peer) as visit:
                visit.settle()
                feature(visit)
                visit.api(f"STREAM.DELETE.{visit.name}")
        except Exception as error:  # noqa: BLE001 (all features that fail are reported)
            frames = traceback.extract_tb(error.__traceback__)[1:2]
            return f"{''.join(traceback.format_list(frames))}{error!r:.600}\n"
        return ""

    with ThreadPoolExecutor(len(FEATURES)) as pool, Visit(servers, WAYS[way]) as onlooker:
        uses = [pool.submit(use, feature) for feature in features]
        while wait(uses, _POLL).not_done:
            for name in WAYS[way].homes:
                response(servers[name], "jsz?consumers=1")
            for name in onlooker.api("STREAM.NAMES")["streams"] or ():
                # not awaited: nats-server is silent about what it creates or deletes just now
                onlooker.send(f"{WAYS[way].prefix}.CONSUMER.INFO.{name}.c")
            onlooker.client.flush()
    if failures := "".join(each.result() for each in uses):
        pytest.fail(failures, pytrace=False)


@pytest.mark.parametrize("way", ["leader", "follower", "without-jetstream", "worker", "gateway"])
def test_grants_apply(
    servers: Mapping[str, Server], way: str, request: pytest.FixtureRequest
) -> None:
    if request.node.get_closest_marker("interop"):
        pytest.skip("nats-server has no grants")
    use_grants(servers, WAYS[way])


@pytest.mark.parametrize("way", [each for each in WAYS if each != "leader"])
def test_a_reader_that_falls_behind_is_held(
    servers: Mapping[str, Server], way: str, request: pytest.FixtureRequest
) -> None:
    if request.node.get_closest_marker("interop"):
        pytest.skip("nats-server disconnects such a reader")
    with Visit(servers, WAYS[way]) as slow, Visit(servers, WAYS[way]) as other:
        slow.settle()
        slow.stream(storage="memory")
        slow.publish(bytes(900_000))
        # its redeliveries make a large batch of one message
        slow.consumer(ack_wait=10**7)
        inbox, other.name = slow.pull(batch=1000), slow.name
        slow.take(inbox)
        other.settle()

        def delivered() -> int:
            return int(other.info()["delivered"]["consumer_seq"])

        def is_passed_over() -> bool:
            before = delivered()
            other.payloads(other.pull(batch=2), 2)
            return delivered() == before + 2

        other.until(is_passed_over, True)
        assert all(slow.payloads(inbox, delivered()))
        other.api(f"STREAM.DELETE.{slow.name}")
