"""Packets from exact bytes; ``test_independent_codec`` has the valid ones of MQTT 5."""

from __future__ import annotations

import pytest

from pubsub.steps import complete
from pubsub.wire.mqtt import packets
from pubsub.wire.mqtt.fields import prefixed
from pubsub.wire.mqtt.reasons import MqttFault, Reason

CONNECT = b"\0\4MQTT\4\xee\0\x3c\0\2id\0\1t\0\1w\0\1u\0\1\xff"


def test_connect_is_parsed_in_the_old_versions() -> None:
    will = (b"t", b"w", 1, True, {})
    assert packets.parse_connect(CONNECT) == packets.Connect(
        4, b"id", True, 60, b"u", b"\xff", will, {}
    )
    oldest = packets.parse_connect(b"\0\6MQIsdp\3\x80\0\0\0\1i")
    assert oldest == (3, b"i", False, 0, None, None, None, {}, False)


def test_a_connect_of_another_length_is_malformed() -> None:
    for body in (*(CONNECT[:size] for size in range(len(CONNECT))), CONNECT + b"\0"):
        with pytest.raises(MqttFault) as raised:
            packets.parse_connect(body)
        assert raised.value.reason == Reason.MALFORMED_PACKET


@pytest.mark.parametrize(
    ("rest", "reason"),
    [
        (b"\6\2\0\0\0\0", 0x84),
        (b"\4\3\0\0\0\0", 0x81),
        (b"\4\x22\0\0\0\0", 0x81),
        (b"\4\x42\0\0\0\0\0\0", 0x81),
        (b"\4\6\0\0\0\0\0\1#\0\0", 0x90),
        (b"\5\2\0\0\3\x21\0\0\0\0", 0x82),
        (b"\5\2\0\0\3\x16\0\0\0\0", 0x82),
        (b"\5\2\0\0\2\1\1\0\0", 0x81),
        (b"\5\2\0\0\x80\0\0\0", 0x81),
    ],
)
def test_an_invalid_connect_has_its_reason(rest: bytes, reason: int) -> None:
    with pytest.raises(MqttFault) as raised:
        packets.parse_connect(b"\0\4MQTT" + rest)
    assert raised.value.reason == reason


def test_an_unknown_version_is_answered_in_the_nearest_one() -> None:
    assert [packets.connect_version(b"\0\4MQTT" + level) for level in (b"", b"\2", b"\6")] == [
        4,
        4,
        5,
    ]


def test_the_filters_of_a_packet_are_limited() -> None:
    body = b"\0\1" + prefixed(b"a") * packets.MAX_FILTERS
    assert len(complete(packets.parse_unsubscribe(body, 4)).filters) == packets.MAX_FILTERS
    with pytest.raises(MqttFault, match="more than 10000 filters"):
        complete(packets.parse_unsubscribe(body + prefixed(b"a"), 4))


def test_old_versions_get_their_own_codes() -> None:
    assert packets.connack(4, Reason.SUCCESS, True) == b"\x20\2\1\0"
    assert packets.connack(3, Reason.SUCCESS, True) == b"\x20\2\0\0"
    assert packets.connack(4, Reason.NOT_AUTHORIZED) == b"\x20\2\0\5"
    assert packets.connack(4, Reason.MALFORMED_PACKET) == b""
    assert packets.suback(4, 1, [2, Reason.NOT_AUTHORIZED]) == b"\x90\4\0\1\2\x80"
    assert packets.unsuback(4, 1, [0]) == b"\xb0\2\0\1"
