"""A server whose users have left something private in each place that monitoring reads."""

from __future__ import annotations

import json
from collections.abc import Iterator
from contextlib import ExitStack, closing, contextmanager
from http.client import HTTPConnection
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

from pubsub.testing.child import ChildServer
from tests.mqtt.device import Device, Nats
from tests.support.patience import PATIENCE, wait_for
from tests.support.ports import free_port

#: part of each user's name, subject, client id and payload
SECRET = "k7f3"
USER = f"ann-{SECRET}"
PROXIED = {"Host": "nats.example:8222", "X-Forwarded-For": "192.0.2.7"}

_CONFIG = f"""
server_name: one
http: "127.0.0.1:-1"
prof_port: %(profiles)d
jetstream {{ store_dir: "%(directory)s" }}
mqtt {{ listen: "127.0.0.1:-1" }}
websocket {{ listen: "127.0.0.1:-1", no_tls: true, no_auth_user: {USER} }}
leafnodes {{ remotes: [
  {{ url: "nats://127.0.0.1:%(hub)d", account: A, deny_imports: "denied.{SECRET}" }}
] }}
accounts {{
  A {{
    users: [ {{ user: {USER}, password: secret }} ]
    jetstream: enabled
    exports: [ {{ stream: "exported.{SECRET}" }} ]
    mappings: {{ "old.{SECRET}": "new.{SECRET}" }}
  }}
}}
"""


def read(url: str, **headers: str) -> tuple[int, Any, str]:
    """The status, headers and text of a page; of a stream, the first table and health."""
    parts = urlsplit(url)
    with closing(HTTPConnection(parts.netloc, timeout=PATIENCE)) as connection:
        connection.request("GET", f"{parts.path}?{parts.query}", headers=headers)
        with connection.getresponse() as answer:
            if answer.headers["Content-Type"] != "text/event-stream":
                return answer.status, answer.headers, answer.read().decode(errors="replace")
            events: dict[str, Any] = {}
            while not {"table", "health"} <= events.keys():
                name, data, _ = (answer.readline().partition(b": ")[2] for _ in range(3))
                events[name.decode().strip()] = json.loads(data)
            return answer.status, answer.headers, json.dumps(events)


def _fill(ann: Nats) -> None:
    def create(subject: str, body: object) -> None:
        answer = ann.request(f"$JS.API.{subject}", body)
        assert "error" not in answer, answer

    subjects = [f"p.{SECRET}.a", f"p.{SECRET}.b"]
    create("STREAM.CREATE.P", {"name": "P", "subjects": subjects, "max_msgs": 77})
    sources = [{"name": "P", "filter_subject": each} for each in subjects]
    create("STREAM.CREATE.COPY", {"name": "COPY", "sources": sources})
    metadata = {
        "team": "billing",
        "pubsub.max_ack_pending_per_key": "1",
        "pubsub.dead_letter_subject": f"dead.{SECRET}",
    }
    config = {
        "durable_name": "w", "description": "invoices", "ack_policy": "explicit",
        "filter_subject": subjects[0], "metadata": metadata,
    }  # fmt: skip
    create("CONSUMER.CREATE.P.w", {"stream_name": "P", "config": config})
    for _ in range(4):
        ann.request(subjects[0], {"card": SECRET})
    ann.subscribe(f"reset.{SECRET}")
    ann.publish("$JS.API.CONSUMER.MSG.NEXT.P.w", b'{"batch": 2}', f"reset.{SECRET}")
    # Nothing receives the dead letter, so /healthz has a warning about its subject.
    ann.publish(ann.receive()[1], b"+TERM")


@contextmanager
def used_server(directory: Path, more: str = "") -> Iterator[tuple[ChildServer, str]]:
    """Run the server, which is a leaf node; also return the URL of its ``prof_port``."""
    with ExitStack() as stack:
        ports = {"hub": free_port(), "profiles": free_port()}
        (directory / "hub").mkdir()
        listener = f'leafnodes {{ listen: "127.0.0.1:{ports["hub"]}" }}'
        hub = stack.enter_context(ChildServer(directory / "hub", listener))
        stack.enter_context(Nats(hub.port)).subscribe(f"remote.{SECRET}")
        config = _CONFIG % {"directory": directory, **ports} + more
        server = ChildServer(directory, config, ["--pid", str(directory / SECRET)])
        stack.enter_context(server)
        for _ in range(4):
            # with workers, each is likely to have some
            stack.enter_context(Nats(server.port, USER)).subscribe(f"inbox.{SECRET}")
        Nats(server.port, USER).close()
        _fill(stack.enter_context(Nats(server.port, USER)))
        device = stack.enter_context(closing(Device(server.mqtt_port)))
        device.connect(f"device-{SECRET}", clean=False, user=USER, password="secret")
        device.subscribe(f"topic/{SECRET}")
        for page in ("leafz?subs=1", "healthz"):
            wait_for(lambda page=page: SECRET in read(f"{server.http_url}/{page}")[2], page)
        yield server, f"http://127.0.0.1:{ports['profiles']}"
