"""Runs a public MQTT test suite from its checkout against a new server on loopback.

``docs/internals/mqtt-conformance.rst`` has the commands, the versions and the results.
"""

from __future__ import annotations

import argparse
import importlib
import io
import logging
import os
import re
import shlex
import subprocess
import sys
import tempfile
import unittest
from collections.abc import Iterator
from contextlib import contextmanager, redirect_stdout
from pathlib import Path

from bench.servers import free_ports
from pubsub.testing.child import ChildServer

# ruff: noqa: T201

#: The suites expect the CONNACK of mosquitto, with a Maximum Packet Size of 2,000,000.
_CONFIG = """max_payload: 2000512
mqtt {{ listen: "127.0.0.1:{}", max_topic_aliases: 10, receive_maximum: 20, {} }}
"""
_DENIED = """no_auth_user: u
authorization {users: [{user: u, password: p, permissions: {subscribe: {deny: test.nosubscribe}}}]}
"""


@contextmanager
def _server(directory: Path, mqtt: str = "", more: str = "") -> Iterator[int]:
    server = ChildServer(directory, _CONFIG.format(-1, mqtt) + more, jetstream=True)
    server.start()
    try:
        yield server.mqtt_port
    finally:
        server.stop()


def _paho(checkout: Path, directory: Path, names: list[str], file: str) -> None:
    sys.path.insert(0, str(checkout / "interoperability"))
    module = importlib.import_module(file)
    logging.disable()
    with _server(directory, "max_keepalive: 60s", _DENIED) as port, redirect_stdout(io.StringIO()):
        # the files set these only when they run as programs, which cannot all take a port
        vars(module).update(
            host="127.0.0.1",
            port=port,
            topics=("TopicA", "TopicA/B", "Topic/C", "TopicA/C", "/TopicA"),
            wildtopics=("TopicA/+", "+/C", "#", "/#", "/+", "+/+", "TopicA/#"),
            nosubscribe_topics=("test/nosubscribe",),
            topic_prefix="client_test5/",
        )
        unittest.main(module, argv=[file, *names], exit=False, warnings="ignore")


def _tables(checkout: Path, directory: Path, names: list[str]) -> None:
    sys.path.insert(0, str(checkout / "test" / "broker"))
    module = importlib.import_module("msg_sequence_test")
    with _server(directory) as port:
        module.do_test("127.0.0.1", port, "mqtt")


def _scripts(checkout: Path, directory: Path, names: list[str]) -> None:
    """Each script starts ``$BUILD_ROOT/src/mosquitto -v -p PORT``."""
    folder, program = checkout / "test" / "broker", directory / "src" / "mosquitto"
    program.parent.mkdir()
    scripts = [
        path.name
        for path in sorted(folder.glob("*.py"))
        if re.match("0[1-57]|1[12]", path.name)
        and not re.search("write_config|use_conf|cmd ?=", path.read_text())
        and path.name.startswith(tuple(names) or "")
    ]
    passed = 0
    for name in scripts:
        (port,), config = free_ports(1), directory / "server.conf"
        config.write_text(_CONFIG.format(port, "max_ack_pending: 20") + "listen: 127.0.0.1:-1")
        server = sys.executable, "-m", "pubsub", "-c", config, "-js", "-sd", directory / name
        # ``$$`` gives each start an empty store
        program.write_text(f"#!/bin/sh\nexec {shlex.join(map(str, server))}$$ 2>/dev/null\n")
        program.chmod(0o700)
        # ``timeout`` also ends the server of a script that hangs
        command = ["timeout", "90", sys.executable, name, str(port)]
        env = {**os.environ, "BUILD_ROOT": str(directory)}
        done = subprocess.run(command, cwd=folder, env=env, capture_output=True, check=False)
        passed += not done.returncode
        if done.returncode:
            print(name, "failed", done.stdout[:200] or done.stderr[-200:], flush=True)
    print(f"{passed} of {len(scripts)} scripts passed")


def _conformance(checkout: Path, directory: Path, names: list[str]) -> None:
    (web,), file = free_ports(1), directory / "sut.toml"
    text = (checkout / "crates/mqtt5-conformance/tests/fixtures/mosquitto-2.x.toml").read_text()
    with _server(directory, "", f"websocket {{ listen: 127.0.0.1:{web}, no_tls: true }}") as port:
        for old, new in {
            "address": f'address = "mqtt://127.0.0.1:{port}"',
            "ws_address": f'ws_address = "ws://127.0.0.1:{web}/mqtt"',
            "tls_address": "",
            "tls": "tls = false",
            r"(\w+_command)": r'\1 = ""',
            "maximum_packet_size": "maximum_packet_size = 2000000\ndollar_sys_publish = true",
        }.items():
            text = re.sub(f"(?m)^{old} = .*", new, text)
        file.write_text(text)
        program = checkout / "target" / "debug" / "mqtt5-conformance"
        subprocess.run([program, "--sut", file, "--test-threads", "1", *names], check=False)


_SUITES = {
    "paho3": lambda *arguments: _paho(*arguments, "client_test"),
    "paho5": lambda *arguments: _paho(*arguments, "client_test5"),
    "tables": _tables,
    "scripts": _scripts,
    "conformance": _conformance,
}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("suite", choices=_SUITES)
    parser.add_argument("checkout", type=Path)
    parser.add_argument("names", nargs="*", help="only these tests; not for the tables")
    options = parser.parse_args()
    if not options.checkout.is_dir():
        parser.error(f"{options.checkout} is no directory")
    with tempfile.TemporaryDirectory() as directory:
        _SUITES[options.suite](options.checkout.resolve(), Path(directory), options.names)


if __name__ == "__main__":
    main()
