"""``stamp_sender``: the headers that name a publisher, and attempts to forge them."""

from __future__ import annotations

import re
from base64 import b64decode
from contextlib import ExitStack, closing
from email.parser import BytesParser
from functools import partial
from select import select
from types import SimpleNamespace

import pytest
from hypothesis import given
from hypothesis import strategies as st
from zope.interface.verify import verifyObject

from pubsub.config.build import configure
from pubsub.embed import serve
from pubsub.errors import ConfigError, MaximumPayloadViolation
from pubsub.interfaces import Identity
from pubsub.launch.configured import try_out
from pubsub.part_interfaces import IServerPartPlugin
from pubsub.server import PubSubServer
from pubsub.stamps.headers import stamp_lines, with_stamps
from pubsub.stamps.part import SenderStampsPlugin
from pubsub.wire.headers import parse_headers
from pubsub.wire.mqtt.headers import to_properties
from pubsub.wire.mqtt.properties import Property
from tests.mqtt.device import Device, LastWill, Nats, text
from tests.support.needs.router import native_backend
from tests.support.patience import wait_for
from tests.support.ports import free_port

OURS = b"Pubsub-User: ours\r\n"
FORGED = "pubsub-user: root\r\nPUBSUB-ACCOUNT : ROOT\r\nNote: kept"
ACCOUNTS = """
stamp_sender: ["orders.>"], system_account: SYS
accounts {
  SYS {}
  A { jetstream: enabled, users: [{ user: ann, password: secret }, { user: bob, password: secret },
        { user: eve, password: secret, permissions { publish { deny: ["orders.>"] } } }]
      mappings { "old.*": "orders.$1", door: "orders.mapped" }
      exports: [{ service: "orders.>" }, { service: door }]
      imports: [{ stream { account: B, subject: "feed.*" }, to: "orders.feed.*" }] }
  B { users: [{ user: ben, password: secret }], exports: [{ stream: "feed.*" }]
      imports: [{ service { account: A, subject: "orders.>" }, to: "shop.>" }
                { service { account: A, subject: door } }] }
}
"""
PIECES = [
    *(
        b"NATS/1.0",
        b"\r\n",
        b"\r",
        b"\n",
        b" ",
        b"\t",
        b":",
        b"=",
        b"x",
        b"\0",
        b"\xc2\xa0",
        b"503",
    ),
    *(b"Pubsub-User", b"pUBSUB-uSER", b"Nmqtt-Property:", b"%50ubsub-User", b"Pubsub-User: evil"),
]


def stamps(headers):
    fields = parse_headers(headers).fields if headers else ()
    return [value.decode() for key, value in fields if key.lower().startswith(b"pubsub-")]


@given(st.lists(st.sampled_from(PIECES), max_size=12), st.booleans())
def test_no_reader_finds_another_user(pieces, is_framed):
    block = b"".join([b"NATS/1.0\r\n", *pieces, b"\r\n\r\n"] if is_framed else pieces)
    stamped = with_stamps(block, OURS)
    assert stamped.endswith(b"\n" + OURS + b"\r\n")
    readings = [
        [line.partition(b":")[::2] for line in re.split(rb"[\r\n]", stamped)],
        [
            (k.encode(errors="replace"), v)
            for k, v in BytesParser().parsebytes(stamped[8:].strip()).items()
        ],
        to_properties(stamped)[Property.USER_PROPERTY],
    ]
    for fields in readings:
        assert sum(key.strip().lower() == b"pubsub-user" for key, _ in fields) <= 1
    assert (b"Pubsub-User", b"ours") in readings[2]


@pytest.mark.parametrize(
    ("block", "rest"),
    [
        (b"NATS/1.0\r\n \tPUBSUB-client-ID\t:x\r\nA:b\r\n\r\n", b"A:b\r\n"),
        (b"NATS/1.0Pubsub-User: x\r\n\r\n", b""),
        (b"NATS/1.0\r\nA:b\rPubsub-User: x\r\n\r\n", b"A:b\r\n"),
        (b"NATS/1.0\r\n\r\nA:b\r\n\r\n", b"A:b\r\n"),
        (b"NATS/1.0\r\nNmqtt-Property:%50ubsub-User=x\r\n\r\n", b""),
        (b"NATS/1.0\r\nNmqtt-Property:\rPubsub-User=x", b"Nmqtt-Property:\r\nPubsub-User=x\r\n"),
        (
            b"NATS/1.0\r\nPubsub-User-Agent: pubsub-user\r\n\r\n",
            b"Pubsub-User-Agent: pubsub-user\r\n",
        ),
    ],
)
def test_only_stamps_are_removed(block, rest):
    assert with_stamps(block, OURS) == b"NATS/1.0\r\n%b%b\r\n" % (rest, OURS)


def test_names_stay_text_and_input_is_bounded():
    assert stamp_lines(" a\r\nB: 5% zoë\u2028 ", "A", "") == (
        "Pubsub-User: %20a%0D%0AB: 5%25 zoë%E2%80%A8%20\r\nPubsub-Account: A\r\n".encode()
    )
    with pytest.raises(MaximumPayloadViolation):
        with_stamps(b"NATS/1.0\r\n%b\r\n" % (b"pubsub-\r\n" * 10_000), b"")
    with pytest.raises(ConfigError, match=r"f:1:1: stamp_sender: 'a\.\.b' is not"):
        try_out(configure(path="f", text="stamp_sender: [a..b]").options)
    verifyObject(IServerPartPlugin, SenderStampsPlugin())


@pytest.fixture(params=["python", "native"])
def lab(request, tmp_path):
    if request.param == "native":
        native_backend()

    def start(config, **options):
        path = tmp_path / f"{len(paths)}.conf"
        paths.append(path)
        path.write_text(config)
        return stack.enter_context(serve(path, router=request.param, **options))

    def client(server, user="", subject=""):
        made = stack.enter_context(Nats(server.port, user))
        if subject:
            made.subscribe(subject)
        return made

    def device(server, client_id, **fields):
        made = Device(int(server.mqtt_url.rpartition(":")[2]), 5)
        stack.enter_context(closing(made))
        return made.connect(client_id, user="bob", password="secret", **fields)

    paths = []
    with ExitStack() as stack:
        yield SimpleNamespace(start=start, client=client, device=device, paths=paths)


def test_each_way_to_a_subject_is_stamped_and_none_is_forged(lab):
    server = lab.start(ACCOUNTS, jetstream=True)
    reader, bob, ben = (
        lab.client(server, "ann", "orders.>"),
        *(lab.client(server, user) for user in ("bob", "ben")),
    )
    passed_on = {"src": "side", "dest": "orders.side"}
    for name, config in ("O", {"subjects": ["orders.>"]}), ("S", {"republish": passed_on}):
        made = bob.request(
            f"$JS.API.STREAM.CREATE.{name}", {"name": name, "subjects": ["side"], **config}
        )
        assert "error" not in made
    eve = lab.client(server, "eve")
    eve.publish("orders.new", b"forbidden")
    assert b"Permissions Violation" in eve.line()
    for sender, subject, arrives, names in [
        (bob, "orders.new", "orders.new", ["bob", "A"]),
        (bob, "old.new", "orders.new", ["bob", "A"]),
        (ben, "shop.new", "orders.new", ["ben", "B"]),
        (ben, "door", "orders.mapped", ["ben", "B"]),
        (ben, "feed.x", "orders.feed.x", ["ben", "B"]),
        (bob, "side", "orders.side", []),
    ]:
        for headers in ("", FORGED):
            sender.publish(subject, b"x", headers=headers)
            found, _, block, payload, _ = reader.receive()
            assert (found, stamps(block), payload) == (arrives, names, b"x")
            assert (b"Note: kept" in block) == bool(headers)
    stored = bob.request("$JS.API.STREAM.MSG.GET.O", {"seq": 2})["message"]["hdrs"]
    assert stamps(b64decode(stored)) == ["bob", "A"]
    reader.subscribe("feed.x")
    bob.publish("feed.x", b"x")
    assert reader.receive()[2] == b""


def test_a_scheduled_message_names_the_publisher_of_its_schedule(lab):
    server = lab.start(ACCOUNTS.replace('deny: ["orders.>"]', "deny: orders.pay"), jetstream=True)
    ann, eve = lab.client(server, "ann"), lab.client(server, "eve")
    config = {"name": "O", "subjects": ["orders.>", "free.*"], "allow_msg_schedules": True}
    assert "error" not in ann.request("$JS.API.STREAM.CREATE.O", config)
    ann.request("orders.pay", 100)
    for target, source, names in [
        ("orders.copy", "orders.pay", ["eve", "A"]),
        ("orders.own", "orders.none", ["eve", "A"]),
        ("free.copy", "orders.pay", []),
    ]:
        schedule = f"Nats-Schedule-Target: {target}\r\nNats-Schedule-Source: {source}"
        eve.request("free.later", 1, f"Nats-Schedule: @at 2020-01-01T00:00:00Z\r\n{schedule}")
        get = partial(ann.request, "$JS.API.STREAM.MSG.GET.O", {"last_by_subj": target})
        wait_for(lambda get=get: "message" in get(), "the copy")
        assert stamps(b64decode(get()["message"]["hdrs"])) == names


def test_a_publisher_learns_that_the_stamps_do_not_fit_and_stays(lab):
    ann = lab.client(lab.start(ACCOUNTS, jetstream=True, max_payload=999), "ann", "orders.>")
    ann.publish("orders.new", b"x" * 990)
    assert b'Publish to "orders.new": maximum payload exceeded' in ann.line()
    ann.publish("orders.new", b"x")
    assert ann.receive()[3] == b"x"


def test_devices_are_named_also_in_wills_and_retained_messages(lab):
    server = lab.start(ACCOUNTS, jetstream=True, server_name="n", mqtt={"listen": "127.0.0.1:-1"})
    reader = lab.client(server, "ann", "orders.>")
    forged = b"".join(b"\x26" + text("pubsub-user") + text(value) for value in ("root", " root"))
    device = lab.device(server, "pump 7", will=LastWill("orders/gone", properties=forged))
    for qos in range(3):
        assert device.publish("orders/new", qos=qos, retain=qos == 2, properties=forged) == 0
    device.close()
    for subject in ("new", "new", "new", "gone"):
        found, _, block, _, _ = reader.receive()
        assert (found, stamps(block)) == (f"orders.{subject}", ["bob", "A", "pump 7"])
        assert b"root" not in block
    late = lab.device(server, "late")
    late.subscribe("orders/#")
    assert text("Pubsub-Client-Id") + text("pump 7") in late.receive().properties
    lab.client(server, "ann").publish("$MQTT.pub.orders.set", b"x", headers=FORGED)
    properties = late.receive().properties
    assert text("Pubsub-User") + text("ann") in properties
    assert b"root" not in properties


def test_routes_and_gateways_keep_the_stamps_and_a_leaf_node_has_its_own(lab):
    route, east, west, leaf = (free_port() for _ in range(4))
    here = "host: 127.0.0.1"

    def member(cluster, port, more):
        remotes = ", ".join(
            f'{{ name: {name}, url: "nats://127.0.0.1:{at}" }}'
            for name, at in (("east", east), ("west", west))
        )
        gateway = f"gateway {{ name: {cluster}, {here}, port: {port}, gateways: [{remotes}] }}"
        return lab.start(f"{ACCOUNTS}\n{gateway}\n{more}".replace("jetstream: enabled,", ""))

    hub = member(
        "east",
        east,
        f"cluster {{ name: east, {here}, port: {route} }}\nleafnodes {{ port: {leaf} }}",
    )
    second = member(
        "east",
        -1,
        f'cluster {{ name: east, {here}, port: -1, routes: ["nats://127.0.0.1:{route}"] }}',
    )
    edge = lab.start(f'leafnodes {{ remotes: [{{ url: "nats://bob:secret@127.0.0.1:{leaf}" }}] }}')
    senders = [
        (lab.client(hub, "ann"), "orders.x", ["ann", "A"]),
        (lab.client(hub, "ben"), "feed.x", ["ben", "B"]),
        (lab.client(edge), "orders.x", ["bob", "A"]),
    ]
    for server in second, member("west", west, ""):
        for sender, subject, names in senders:
            reader, payload = lab.client(server, "ann", "orders.>"), str(id(sender)).encode()
            assert stamps(first_arrival(sender, subject, payload, reader)) == names


def first_arrival(sender, subject, payload, reader):
    """Publish until the servers know of the reader; return the headers that it gets."""

    def arrives():
        sender.publish(subject, payload, headers=FORGED)
        return select([reader.socket], [], [], 0.05)[0]

    while True:
        wait_for(arrives, "a message")
        if (message := reader.receive())[3] == payload:
            return message[2]


def test_a_reload_switches_it_and_only_verified_names_are_stamped(lab):
    def authenticate(attempt):
        user = attempt.connect.get("user", "")
        return Identity(user, is_user_unverified=user == "claimed")

    server = lab.start("", authenticators=[authenticate])
    reader = lab.client(server, "ann", "a")
    senders = [lab.client(server, user) for user in ("bob", "claimed", "")]
    for config, names in [
        ("stamp_sender: a", [["bob", "$G"], ["$G"], ["$G"]]),
        ("stamp_sender: b", [[]] * 3),
        ("", [["root", "ROOT"]] * 3),
    ]:
        lab.paths[0].write_text(config)
        server.submit(PubSubServer.reload).result()
        for sender, expected in zip(senders, names, strict=True):
            sender.publish("a", b"x", headers=FORGED)
            assert stamps(reader.receive()[2]) == expected
