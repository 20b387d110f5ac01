"""The compiled units of the router: their order, their tests, and constants shared with Python."""

from __future__ import annotations

import re
from pathlib import Path

import pytest

from pubsub.interfaces import PeerKind
from pubsub.values import links

#: the sources: an installed package does not contain all of them
FOLDER = Path(__file__).parents[3] / "pubsub" / "router" / "native"
TESTS = Path(__file__).parents[2]

#: From the bottom up, with the test that covers each unit. A unit may use only those above it in
#: this table, so that it can be read, changed and tested without the ones below.
COVERS = {
    "text": "router/test_parsing.py",
    "reserved": "router/test_reserved.py",
    "hashing": "router/native/test_hashing.py",
    "large_dicts": "router/test_large_dicts.py",
    "types": "router/native/test_units.py",
    "message": "router/test_parsing.py",
    "batches": "router/native/test_batches.py",
    "deferred_free": "router/test_reentrancy.py",
    "threads": "router/native/test_closing.py",
    "sending": "router/native/test_sending.py",
    "tls_records": "transport/test_tls_records.py",
    "output": "router/test_output.py",
    "turns": "router/test_turns.py",
    "faults": "router/test_disturbances.py",
    "prefixes": "router/test_gateway_replies.py",
    "headers": "router/test_message_traces.py",
    "trace_hops": "router/test_message_traces.py",
    "random_choice": "router/test_delivering.py",
    "imports": "router/test_stream_imports.py",
    "literal_index": "router/test_subscribing.py",
    "trie": "router/test_delivering.py",
    "index": "router/test_subscribing.py",
    "grouping": "router/test_delivering.py",
    "group_names": "router/test_gateway_sending.py",
    "permissions": "router/test_response_permissions.py",
    "restrictions": "client/test_restriction.py",
    "guards": "client/test_guard.py",
    "on_behalf": "router/test_on_behalf.py",
    "latency_tracking": "router/test_tracking.py",
    "gateway_matching": "router/native/test_gateway_memory.py",
    "matching": "router/test_figures.py",
    "long_matching": "router/test_long_deliveries.py",
    "descriptions": "router/test_figures.py",
    "no_responders": "router/test_publishing.py",
    "reach": "router/test_reach.py",
    "pending_requests": "router/test_service_imports.py",
    "interest": "router/test_subscription_listener.py",
    "shadows": "router/test_stream_imports.py",
    "unsubscribe_all": "router/test_turns.py",
    "subscribing": "router/test_subscribing.py",
    "backpressure": "router/test_backpressure.py",
    "delivery": "router/test_delivering.py",
    "forwarding": "router/test_leaf_links.py",
    "server_delivery": "router/test_routed_groups.py",
    "long_delivery": "router/test_long_deliveries.py",
    "backlog": "router/test_backlog.py",
    "gateway_delivery": "router/test_gateway_sending.py",
    "server_publish": "router/test_gateway_receiving.py",
    "message_traces": "router/test_message_traces.py",
    "services": "router/test_service_imports.py",
    "verbs": "router/test_parsing.py",
    "line_cache": "router/test_publishing.py",
    "server_lines": "router/test_routed.py",
    "parser": "router/test_parsing.py",
    "sockets": "router/native/test_sockets.py",
    "scheduler": "router/test_turns.py",
    "mqtt_codec": "wire/mqtt/test_independent_codec.py",
    "mqtt_delivery": "router/test_mqtt.py",
    "mqtt_tickets": "router/test_mqtt.py",
    "mqtt_parser": "router/test_mqtt_backends_agree.py",
    "accounts": "router/test_figures.py",
    "gateways": "router/test_gateway_answers.py",
    "engine": "router/native/test_memory.py",
    "closing": "router/native/test_closing.py",
    "poller": "router/native/test_poller.py",
    "accepting": "router/native/test_accepting.py",
}
ORDER = list(COVERS)


def units() -> set[str]:
    return {path.stem for path in FOLDER.glob("*.p[xy][xd]")}


def test_each_unit_has_its_place_and_its_test() -> None:
    assert units() == COVERS.keys()
    assert [name for name in COVERS.values() if not (TESTS / name).exists()] == []


@pytest.mark.parametrize("unit", ORDER)
def test_a_unit_uses_only_units_before_it(unit: str) -> None:
    texts = [path.read_text(encoding="utf-8") for path in FOLDER.glob(f"{unit}.p[xy][xd]")]
    used = re.findall(r"^from pubsub\.router\.native\.(\w+) c?import", "\n".join(texts), re.M)
    before = ORDER[: ORDER.index(unit) + 1]
    assert [name for name in used if name not in before] == []


def numbers(enum: str) -> dict[str, int]:
    """The constants of an enumeration in ``types.pxd``."""
    text = (FOLDER / "types.pxd").read_text(encoding="utf-8")
    (body,) = re.findall(rf"^cdef enum {enum}:\n((?:    .*\n)+)", text, re.M)
    return {name: int(value) for name, value in re.findall(r"(\w+) = (\d+)", body)}


def test_kinds_and_capabilities_have_the_numbers_of_python() -> None:
    assert numbers("Kind") == {f"{kind.name}_KIND": kind.value for kind in PeerKind}
    for name, value in numbers("Capability").items():
        assert getattr(links, name) == value
    every = sum(numbers("Capability").values())
    assert [kind for kind in PeerKind if kind.capabilities & ~every] == []
