"""What a user with grants does by each way."""

from __future__ import annotations

import json
from collections.abc import Mapping

from tests.jetstream.ways.topology import Way
from tests.jetstream.ways.visit import Visit, status
from tests.oracle.servers import Server


def use_grants(servers: Mapping[str, Server], way: Way) -> None:
    with Visit(servers, way) as admin, Visit(servers, way) as user:
        admin.name, admin.data = user.name, user.data = "GRANTED", "data.granted"
        admin.settle()
        admin.stream(allow_direct=True)
        admin.callback(admin.api, "STREAM.DELETE.GRANTED")
        user.client = admin.server.connect({"user": "restricted", "pass": "p"}, worker=1)
        user.callback(user.client.close)
        admin.ask("data.granted.b", b"secret")
        user.publish(b"1", b"2")
        assert json.loads(user.ask("data.granted.b").payload)["error"]["code"] == 403
        assert user.attempt("STREAM.MSG.GET.GRANTED", {"seq": 1})["error"]["code"] == 403
        get = "$JS.API.DIRECT.GET.GRANTED"
        user.until(lambda: status(user.ask(get, {"seq": 1})), 403)
        user.until(lambda: user.ask(get, {"seq": 2}).payload, b"1")
        user.until(lambda: user.ask(f"{get}.data.granted.a").payload, b"2")
        for name in "own", "shared", "push":
            more = {"deliver_subject": user.subscribe("_INBOX.push")} if name == "push" else {}
            user.consumer(name, **more)
            inbox = more.get("deliver_subject") or user.pull(name, batch=2)
            for payload in b"1", b"2":
                message = user.take(inbox)
                assert message.payload == payload
                user.ask(message.reply, b"+ACK")
            assert user.info(name)["num_ack_pending"] == 0
