"""Coverage-guided fuzzing with atheris, of all parsers for untrusted input.

    python -m tests.fuzz.fuzz_parser TARGET [-max_total_time=30] [libFuzzer's other options]

Targets: ``router`` (both backends, and that they agree), ``frames`` (of WebSocket, likewise),
``mqtt`` (likewise), ``connect``, ``proxy``, ``config``. ``tox -e fuzz`` runs each of them for some
seconds. An input that fails is saved as ``crash-…``; pass this file as an argument to run it
again.
"""

from __future__ import annotations

import sys
import tempfile
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path

import atheris

with atheris.instrument_imports(include=["pubsub"]):
    from pubsub.config.parser import parse
    from pubsub.errors import ConfigError, ProxyHeaderError
    from pubsub.interfaces import IRouterBackend
    from pubsub.router.python.backend import PythonBackend
    from pubsub.steps import complete
    from pubsub.wire.connect import DEFAULT_CONNECT, ConnectError
    from pubsub.wire.mqtt import packets
    from pubsub.wire.mqtt.reasons import MqttFault
    from pubsub.wire.mqtt.topics import parse_filter
    from pubsub.wire.proxy import ProxyHeaderParser
    from tests.router.devices import Fleet, ack, publish
    from tests.wire.frame_readers import compare

from tests.fuzz.mutations import CORPUS, run
from tests.support.peer_frames import PING, masked


def router(data: bytes) -> None:
    """Compare the compiled router with that in Python; the first byte determines the division of
    the input."""
    if not data:
        return
    step, body = data[0] % 16 + 1, data[1:]
    expected = run(PythonBackend(), iter([body]))
    pieces = [body[at : at + step] for at in range(0, len(body), step)]
    assert run(PythonBackend(), iter(pieces)).state() == expected.state()
    if _native is not None:
        assert run(_native(), iter([body])).state() == expected.state()
        assert run(_native(), iter(pieces)).state() == expected.state()


def frames(data: bytes) -> None:
    """Compare the compiled reader of frames with that in Python; the first byte determines the
    division of the input."""
    step, body = (data[0] + 1 if data else 1), data[1:]
    compare([(body[at : at + step], 1000) for at in range(0, len(body), step)], True)


def mqtt(data: bytes) -> None:
    """Compare both routers on the packets of a client, and parse the input as each other packet;
    the first byte determines the version and the division of the input."""
    if not data:
        return
    version, step, body = 5 - data[0] % 3, data[0] // 3 + 1, data[1:]
    with suppress(MqttFault):
        packets.parse_connect(body)
    with suppress(MqttFault):
        for text, _ in complete(packets.parse_subscribe(body, version)).filters:
            parse_filter(text)
    with suppress(MqttFault):
        packets.parse_disconnect(body, version)
    expected = _mqtt_outcome(PythonBackend(), version, [body])
    pieces = [body[at : at + step] for at in range(0, len(body), step)]
    assert _mqtt_outcome((_native or PythonBackend)(), version, pieces) == expected


def _mqtt_outcome(backend: IRouterBackend, version: int, pieces: list[bytes]) -> object:
    fleet = Fleet(backend)
    fleet.keep()
    device = fleet.device(version, aliases_in=2, aliases_out=2, window=2, inbox=b"i")
    device.subscribe(b"#", 2)
    return b"".join(map(device.say, pieces)), fleet.kept, fleet.log


def connect(data: bytes) -> None:
    """Parse CONNECT, which may only raise one type of exception."""
    try:
        options = DEFAULT_CONNECT.updated(data)
    except ConnectError:
        return
    options.name.encode()
    dict(options.fields())


def proxy(data: bytes) -> None:
    """Parse a PROXY header; the division of the input must not change the result."""
    assert _proxy_outcome([data]) == _proxy_outcome([data[i : i + 1] for i in range(len(data))])


def _proxy_outcome(pieces: list[bytes]) -> object:
    parser = ProxyHeaderParser()
    for index, piece in enumerate(pieces):
        try:
            header = parser.feed(piece)
        except ProxyHeaderError:
            return "refused"
        if header is not None:
            rest = header.rest + b"".join(pieces[index + 1 :])
            return header.version, header.source, rest
    return None


def config(data: bytes) -> None:
    """Parse a configuration, which may only raise one type of exception."""
    with suppress(ConfigError):
        parse(data.decode("utf-8", "replace"), "fuzzed.conf")


def _find_native() -> Callable[[], IRouterBackend] | None:
    try:
        from pubsub.router.native.backend import NativeBackend
    except ImportError:
        return None
    return NativeBackend


_native = _find_native()

_PROPERTIES = b"\1\1\2\0\0\0\1\3\0\1t\x08\0\1r\x09\0\1c\x23\0\1\x26\0\1k\0\2\xc3\xa9"
_MQTT = [
    publish("a b/./€😀".encode(), flags=5, v5=_PROPERTIES) + ack(0x50) + ack(0x62) + ack(0x70),
    publish(b"s/1", flags=2, v5=b"") + ack(0x40) + b"\xc0\0",
    b"\0\4MQTT\5\xee\0\1\3\x21\0\1\0\1i\2\1\1\0\1t\0\1w\0\1u\0\1p",
    b"\0\1\2\x0b\1\0\x0c$share/g/+/#\1",
]

TARGETS: dict[str, tuple[Callable[[bytes], None], list[bytes]]] = {
    "router": (router, CORPUS),
    "frames": (frames, [masked(b"PING\r\n") * 3 + masked(b"a", PING) + masked(bytes(200))]),
    "mqtt": (mqtt, _MQTT),
    "connect": (connect, [b'{"verbose":false,"name":"a","protocol":1,"user":"u","pass":"p"}']),
    "proxy": (proxy, [b"PROXY TCP4 192.0.2.1 192.0.2.2 1 2\r\n"]),
    "config": (
        config,
        [b'port: 4222\nauthorization { user: "a", timeout: 2 }\nmax_payload: 1MB\n'],
    ),
}


def main(arguments: list[str]) -> None:
    """Fuzz the target in the first argument."""
    name, *options = arguments[1:] or [""]
    if name not in TARGETS:
        raise SystemExit(f"which target? {', '.join(TARGETS)}")
    target, seeds = TARGETS[name]
    with tempfile.TemporaryDirectory() as corpus:
        for number, seed in enumerate(seeds):
            # for some targets, the first byte determines the division of the input
            divided = target in (router, frames, mqtt)
            (Path(corpus) / str(number)).write_bytes(b"\x0f" * divided + seed)
        given = any(not option.startswith("-") for option in options)
        atheris.Setup([arguments[0], *options, *([] if given else [corpus])], target)
        atheris.Fuzz()


if __name__ == "__main__":
    main(sys.argv)
