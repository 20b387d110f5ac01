"""The session store from inside: its formats, bad input, and what it leaves behind."""

from __future__ import annotations

import gc
from contextlib import closing
from pathlib import Path
from random import Random
from typing import Any

import pytest
from zope.interface.verify import verifyObject

from pubsub.embed import serve
from pubsub.interfaces import ConnectionAttempt, Identity, Permissions
from pubsub.jetstream.interfaces import IStreamService
from pubsub.jetstream.store.files.backlog import WriteBacklog
from pubsub.mqtt.channel import TO_STORE
from pubsub.mqtt.clients import leftovers
from pubsub.mqtt.clients.protocol import MqttProtocol
from pubsub.mqtt.clients.retained import RetainedReader
from pubsub.mqtt.encoding import encode
from pubsub.mqtt.pieces import Pieces, cut
from pubsub.mqtt.store import queues, sweeper
from pubsub.mqtt.store.reading import load_first
from pubsub.router.mqtt_interfaces import IMqttHandler
from pubsub.state.interfaces import IMqttState
from tests.mqtt.device import PUBREC, PUBREL, LastWill, Nats, sized, text
from tests.mqtt.inside import Inside, _running
from tests.support.patience import PATIENCE, wait_for

_ONE, _TWO = b"NATS/1.0\r\nNmqtt-Pub:1\r\n\r\n", b"NATS/1.0\r\nNmqtt-Pub:2\r\n\r\n"

#: Version 1, which later servers have to read. The session ``a`` has the filters ``t`` and
#: ``$share/g/u``, message 1 in flight as packet 5, packet 6 released, and holds packet 9.
_STORED = [
    (b"m.t", _TWO, b"in flight"),
    (b"m.t", _ONE, b"queued"),
    (b"d.n.3.0.r", _ONE, b"retained"),
    (b"m.u", _ONE, b"returned"),
    (
        b"s.n",
        b"",
        bytes.fromhex(
            "01 00000000ffffffff 0000000000000000 00000001 00000000 00000000 61"
            "02 00000000 0000000000000000 00000001 00000000 74"
            "01 00000000 0000000000000000 00000001 00000003 75 672f75"
        ),
    ),
    (
        b"p.n",
        b"",
        bytes.fromhex(
            "01 0000000000000001 0000000000000001 0000000000000001 0000000000000001"
            "0000000000000000 0000001e"
            "0005 0000000000000001 04 10000000  0006 0000000000000000 00 00000000  0009"
        ),
    ),
    (b"w.w", b"", b'\x01[{"":1},7,{"":1},[{"":1},{"":0},{"":4},0,0]]\nxawgone'),
    (b"g.m", b"", b'\x01[{"":1},{"":3},4,[4]]\nug/u'),
]
_SHARED = {b"s.n": b"s.s", b"p.n": b"p.p"}
_STORED_2 = [
    (_SHARED[each[0]], b"", b"\x02n." + each[2]) if each[0] in _SHARED else each for each in _STORED
]
#: Packet 10 has a reservation with the number 77.
_RESERVED = bytes.fromhex("04 00000001 000a 000000000000004d")
_STORED_4 = [
    (b"p.p", b"", b"\x02n." + _RESERVED + each[2][3:]) if each[0] == b"p.p" else each
    for each in _STORED_2
]


def _write(directory: Path, records: list[tuple[bytes, bytes, bytes]]) -> None:
    with _running(directory) as inside, inside.device():
        store = inside.stream().stream.store
        inside.call(lambda server: [store.append(1, *each) for each in records])


def _listening(inside: Inside) -> closing[Nats]:
    nats = Nats(inside.server.port)
    nats.subscribe("w")
    return closing(nats)


@pytest.mark.parametrize("stored", [_STORED, _STORED_2, _STORED_4], ids=["1", "2", "4"])
def test_records_of_each_version_are_read(tmp_path: Path, stored: Any) -> None:
    _write(tmp_path, stored)
    with (
        _running(tmp_path) as inside,
        _listening(inside) as nats,
        inside.device(clean=False) as device,
    ):
        assert nats.receive()[:4] == ("w", "", b"", b"gone")
        assert device.expect(PUBREL) == b"\x00\x06"
        assert device.receive()[:6] == ("t", b"in flight", 2, False, True, 5)
        assert device.payloads(3) == [b"queued", b"retained", b"returned"]
        device.offer("t", b"repeated", 12, 9)
        assert (device.expect(PUBREC), device.unread()) == (b"\x00\x09", 0)
        assert "error" not in nats.request("$JS.API.STREAM.CREATE.w", {"name": "w"})
        assert device.publish("w", qos=2, packet_id=10) == 0
        assert (b"$MQTT.n.10.77\r" in nats.receive()[2]) == (stored is _STORED_4)


def test_records_of_a_later_version_are_refused_untouched(tmp_path: Path) -> None:
    _write(tmp_path, [*_STORED, (b"s.n", b"", b"\x09")])
    with _running(tmp_path) as inside:
        wait_for(lambda: inside.stream().service.problem)
        (problem,) = inside.call(lambda server: server.jetstream_problems())
        assert "has version 9, this server reads 4" in problem.text
        store = inside.stream().stream.store
        assert store.messages == store.last_seq == len(_STORED) + 1


def _random(chance: Random, shape: Any) -> Any:
    if isinstance(shape, dict):
        name = chance.choice([each for each in shape if each != "bye"])
        return name, chance.randrange(3), *_random(chance, shape[name][1:])
    if isinstance(shape, (tuple, list)):
        count = 1 if isinstance(shape, tuple) else chance.randrange(4)
        return [_random(chance, each) for each in shape * count]
    texts = [b"", b"", b"t", b"t", b">", b"\x00\x01", b"\x00\x02\x00\x03", b"\xff .", _TWO]
    values = {int: [0, 1, 2, 3, 5, 1 << 62], bytes: texts, str: ["", "\ud800"], bool: [False, True]}
    return chance.choice(values[shape])


def test_nonsense_on_the_subjects_of_the_store_harms_no_session(tmp_path: Path) -> None:
    chance = Random(1)
    with (
        _running(tmp_path) as inside,
        inside.device(clean=False) as device,
        Nats(inside.server.port) as nats,
    ):
        device.subscribe("own")
        store, retained = (
            inside.stream(name).service.address.decode() for name in ("state", "rmsgs")
        )
        for number in range(1, 2000):
            data = encode((b"$MQTT.JSA.x", number, _random(chance, TO_STORE[2])))
            inside.publish(store, data)
            inside.publish(
                chance.choice([store, retained]), data[: chance.randrange(len(data))], "r"
            )
            inside.publish(
                "$MQTT.msgs.t", b"", headers=f"Nmqtt-Pub:{number % 4}\r\nNmqtt-Session:x"
            )
        assert nats.request("$MQTT.pub.own", 1)["seq"]
    with _running(tmp_path) as inside, inside.device(clean=False) as device:
        assert device.payloads(1) == [b"1"]


def test_expired_messages_and_deletions_leave_the_streams(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(sweeper, "_PAUSE", 0)
    with _running(tmp_path) as inside, inside.device(version=5, clean=False) as device:
        device.subscribe("brief")
        device.publish("brief", retain=True, properties=b"\x02\x00\x00\x00\x3c")
        device.publish("deleted", b"", retain=True)
        device.publish("kept", retain=True)
        state, retained = (inside.stream(name).stream.context for name in ("state", "rmsgs"))
        later = state.now() + 100 * 10**9
        state.now = retained.now = lambda: later
        wait_for(lambda: (state.store.messages, retained.store.messages) == (2, 1))
        assert retained.store.subject_state(b"$MQTT.rmsgs.kept")


def test_authenticators_see_the_client_id_and_hooks_the_will(tmp_path: Path) -> None:
    async def own_topics(attempt: ConnectionAttempt) -> Identity:
        return Identity(permissions=Permissions((f"{attempt.connect['client_id']}.>",)))

    def is_polite(link: object, subject: bytes, reply: bytes, head: bytes, payload: bytes) -> bool:
        return payload != b"rude"

    with _running(tmp_path, authenticators=[own_topics], hooks=[is_polite]) as inside:
        with inside.device("a", 5, will=LastWill("a/will", b"rude")) as device:
            assert device.code == 0x87
        with inside.device("a", 5, will=LastWill("a/will")) as device:
            codes = device.publish("a/1"), device.publish("b/1"), device.publish("a/1", b"rude")
            assert codes == (0, 0x87, 0x87)


def test_closed_clients_are_freed_without_the_garbage_collector(tmp_path: Path) -> None:
    def alive() -> int:
        return sum(type(each) is MqttProtocol for each in gc.get_objects())

    gc.collect()
    gc.disable()
    try:
        before = alive()
        with _running(tmp_path) as inside:
            with inside.device(version=5, clean=False, keepalive=60, will=LastWill("t")) as device:
                device.publish("t", qos=2, retain=True)
                device.subscribe("t", "$share/g/t")
                server = inside.call(lambda server: server)
                assert verifyObject(IMqttHandler, *server.registry.open.values())
                assert verifyObject(IMqttState, server.mqtt)
                for name in ("state", "rmsgs"):
                    assert verifyObject(IStreamService, inside.stream(name).service)
            wait_for(lambda: alive() == before, "the end of the protocol")
    finally:
        gc.enable()


def test_a_message_with_a_missing_piece_is_dropped() -> None:
    data, pieces = bytes(range(1, 200)), Pieces()
    whole, broken = cut(data, 100), cut(data, 100)
    assert max(map(len, whole)) == 100
    mixed = [broken[0], *whole[:2], *broken[2:], *whole[2:]]
    assert [*filter(None, map(pieces.join, mixed))] == [data]


@pytest.mark.parametrize("router", [{}, {"router": "python"}], ids=["default", "python"])
@pytest.mark.parametrize(("memory", "written"), [(1000, 0), (0, 20)], ids=["promise", "control"])
def test_clean_sessions_write_nothing_but_their_wills(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, router: Any, memory: int, written: int
) -> None:
    """Without the memory for them, the messages of a shared subscription go to the stream."""
    monkeypatch.setattr(queues, "_UNSTORED_BYTES", memory)
    with _running(tmp_path, **router) as inside, inside.device(will=LastWill("w", qos=1)) as device:
        assert inside.stream().stream.store.last_seq == 1
        device.publish("r", retain=True)
        device.subscribe("r", "t", "$share/g/s", options=2)
        assert device.receive().retain
        for topic, qos in [("t", 1), ("t", 2), ("s", 1), ("s", 2)] * 10:
            device.publish(topic, qos=qos)
            assert device.receive()[:3] == (topic, b"x", qos)
        with inside.device() as successor:
            successor.publish("t")
        assert inside.stream().stream.store.last_seq == 1 + written


def test_a_group_is_stored_from_its_first_persistent_member_on(tmp_path: Path) -> None:
    with (
        _running(tmp_path) as inside,
        inside.device("clean", 5, properties=b"\x21\x00\x01") as device,
    ):
        device.subscribe("$share/g/t")
        device.publish("t", b"in memory")
        device.receive(acknowledge=False)
        with inside.device(clean=False) as member:
            member.subscribe("$share/g/t")
            member.leave()
        device.publish("t", b"stored")
    with _running(tmp_path) as inside, inside.device(clean=False) as member:
        assert (member.payloads(1), member.unread()) == ([b"stored"], 0)


def test_messages_of_nats_clients_that_wait_for_the_disk_are_bounded(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("pubsub.mqtt.store.service.MAX_WAITING_BYTES", 1000)
    with (
        _running(tmp_path) as inside,
        inside.device(clean=False) as device,
        Nats(inside.server.port) as nats,
    ):
        device.subscribe("t")
        service, backlog = inside.stream().service, WriteBacklog()
        # until then, a stand-in takes some of the messages
        wait_for(lambda: not inside.call(lambda server: server.mqtt.broker._stand_ins))
        backlog.is_congested, service.stream.backlog = True, backlog
        nats.publish("$MQTT.pub.t", b"1")
        wait_for(lambda: service._sink.has_backlog)
        nats.publish("$MQTT.pub.t", b"2")
        nats.publish("$MQTT.pub.t", b"3")
        assert "too many messages" in nats.request("$MQTT.pub.t", 4)["error"]["description"]
        inside.call(lambda server: backlog.review())
        assert device.payloads(3) == [b"1", b"2", b"3"]
        assert nats.request("$MQTT.pub.t", 5)["seq"]
        assert device.payloads(1) == [b"5"]


@pytest.mark.parametrize("is_behind", [False, True])
def test_a_retained_message_does_not_follow_a_newer_one_that_waits_for_its_stream(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, is_behind: bool
) -> None:
    def load_and_replace(store: Any, seqs: Any) -> Any:
        messages = yield from load_first(store, seqs)
        if is_behind:
            stream.backlog = backlog = WriteBacklog()
            backlog.is_congested = True
            stream.clock.callLater(0, backlog.review)
        for subject in b"t.a", b"$MQTT.rmsgs.t.a":
            publisher.publish(subject, b"new")
        return messages

    with _running(tmp_path) as inside, inside.device() as device:
        for topic in "t/a", "t/b":
            device.publish(topic, b"old", retain=True)
        stream = inside.stream("rmsgs").stream.context
        publisher = inside.call(lambda server: server.mqtt.broker.account("$G").publisher)
        monkeypatch.setattr("pubsub.mqtt.store.retained._PATIENCE", PATIENCE)
        monkeypatch.setattr("pubsub.mqtt.store.retained.load_first", load_and_replace)
        device.subscribe("t/+", options=0)
        assert [device.receive()[:2] for _ in range(2)] == [("t/a", b"new"), ("t/b", b"old")]


@pytest.mark.parametrize(("clean", "qos"), [(True, 1), (False, 0)])
def test_no_retained_messages_are_read_for_a_client_that_has_gone(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, clean: bool, qos: int
) -> None:
    read, add = [], RetainedReader.add
    monkeypatch.setattr(RetainedReader, "add", lambda *args: read.append(add(*args)))
    flood = b"".join(b"\x82" + sized(b"\0\1%b%c" % (text(f"t/{n}"), qos)) for n in range(100))
    flood += b"\x30" + sized(text("end") + b"last")
    with _running(tmp_path) as inside, inside.device("watcher") as watcher:
        watcher.subscribe("end", options=0)
        with inside.device(clean=clean) as device:
            # In the server's thread, so that the client has gone before the first answer.
            inside.call(lambda _: (device.socket.sendall(flood), device.close()))
        assert watcher.payloads(1) == [b"last"]
        assert len(read) < 50
        with inside.device(clean=clean) as device:
            device.ping()
            watcher.publish("t/99", b"kept")
            assert device.unread() == 0 if clean else device.payloads(1) == [b"kept"]


@pytest.mark.parametrize("clean", [True, False])
@pytest.mark.parametrize(("first", "options"), [(b"\x82", b"\1"), (b"\xa2", b"")])
@pytest.mark.parametrize(("short", "long"), [(300, 0), (10, 9)])
def test_a_flood_of_filters_is_skipped_but_not_the_message_behind_it(
    tmp_path: Path, clean: bool, first: bytes, options: bytes, short: int, long: int
) -> None:
    counts = [1] * short + [1300 if options else 1700] * long
    flood = b"".join(first + sized(b"\0\1" + (text("t") + options) * count) for count in counts)
    flood += b"\x30" + sized(text("end") + b"last")
    with _running(tmp_path) as inside, inside.device("watcher") as watcher:
        watcher.subscribe("end", options=0)
        with inside.device(clean=clean) as device:
            inside.call(lambda _: (device.socket.sendall(flood), device.close()))
        assert watcher.payloads(1) == [b"last"]
        refusals = inside.call(lambda server: server.registry.overloads.counts["mqtt_packets"])
        assert refusals == (not clean)


@pytest.mark.parametrize("count", [20, 100])
def test_a_flood_of_messages_is_cut_short_and_can_be_resent(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, count: int
) -> None:
    monkeypatch.setattr(leftovers, "_PAUSES", 0)
    mqtt = {"listen": "127.0.0.1:-1", "receive_maximum": 20, "js_api_timeout": "30s"}
    flood = b"".join(
        b"\x34" + sized(text("S") + b"\0%c" % n) + b"\x62\2\0%c" % n for n in range(1, count + 1)
    )
    with (
        serve(jetstream={"store_dir": str(tmp_path)}, mqtt=mqtt) as server,
        Nats(server.port) as nats,
    ):
        nats.request("$JS.API.STREAM.CREATE.S", {"name": "S"})
        nats.subscribe("will")
        inside = Inside(server)
        with inside.device(clean=False, will=LastWill("will")) as device:
            inside.call(lambda _: (device.socket.sendall(flood), device.close()))
        assert nats.receive()[0] == "will"
        stored = nats.request("$JS.API.STREAM.INFO.S")["state"]["messages"]
        assert 20 <= stored < 50
        with inside.device(clean=False) as device:
            for packet_id in range(stored + 1, count + 1):
                device.publish("S", b"", 2, packet_id=packet_id)
        assert nats.request("$JS.API.STREAM.INFO.S")["state"]["messages"] == count
