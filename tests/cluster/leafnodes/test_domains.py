"""JetStream subjects that cross a leaf node connection, by domain."""

from __future__ import annotations

import pytest

from pubsub.cluster.leafnodes.domains import Denied, JetStreamSide, denied
from tests.cluster.leafnodes.soliciting import info, second
from tests.cluster.leafnodes.world import Hub, Wire, World, a_hub, connect, infos

CLIENTS = ("$JS.API.>", "$KV.>", "$OBJ.>")
SYSTEM = ("$JSC.>", "$NRG.>", *CLIENTS)
NONE = JetStreamSide()
HERE = JetStreamSide(enabled=True, domain="here")


@pytest.mark.parametrize(
    ("side", "domain", "account", "system", "expected"),
    [
        # no JetStream at all, or only on one end
        (NONE, "", "A", "$SYS", Denied(CLIENTS)),
        (NONE, "", "$SYS", "$SYS", Denied(SYSTEM)),
        (NONE, "hub", "A", "$SYS", Denied(CLIENTS)),
        # two domains: each sends requests to the other by its name, and requests to this one stay
        # here
        (HERE, "hub", "A", "$SYS", Denied(CLIENTS, ("$JS.here.API.>",))),
        (HERE, "hub", "$SYS", "$SYS", Denied(SYSTEM, ("$JS.here.API.>",))),
        # one domain: its requests cross the link of the system account
        (HERE, "here", "A", "$SYS", Denied(CLIENTS)),
        (HERE, "here", "$SYS", "$SYS", Denied(("$NRG.>",))),
        (JetStreamSide(will_extend=True), "", "$SYS", "$SYS", Denied(("$NRG.>",))),
        (JetStreamSide(domain="here"), "here", "$SYS", "$SYS", Denied(("$NRG.>",))),
        # without a system account, the domain cannot be extended
        (HERE, "here", "A", "", Denied(CLIENTS, ("$JS.here.API.>",))),
        # default_js_domain
        (JetStreamSide(default_domains={"A": ""}), "", "A", "$SYS", Denied()),
        (JetStreamSide(default_domains={"A": "x"}), "", "A", "$SYS", Denied(CLIENTS)),
        (
            JetStreamSide(enabled=True, domain="here", default_domains={"A": ""}),
            "here",
            "$SYS",
            "$SYS",
            Denied(SYSTEM, ("$JS.here.API.>",)),
        ),
    ],
)
def test_denied_subjects_depend_on_domain_and_account(
    side: JetStreamSide, domain: str, account: str, system: str, expected: Denied
) -> None:
    assert denied(side, domain, account, system) == expected


def test_both_ends_send_their_domain(world: World) -> None:
    hub = world.server("hub", "leafnodes { port: 7422 }", jetstream=lambda: HERE)
    wire = Wire(hub)
    for fields in infos(wire.received() + wire.send(connect())):
        assert (fields["jetstream"], fields["domain"]) == (True, "here")
    other = Hub(world, 7500)
    text = 'leafnodes { remotes [ { url: "127.0.0.1:7500" } ] }'
    world.server("spoke", text, jetstream=lambda: HERE).start()
    assert b'"domain":"here"' in (fields := other.send(info()))
    assert b'"jetstream":true' in fields


def test_jetstream_of_another_domain_is_reached_by_its_name(world: World) -> None:
    hub = Hub(world, 7422)
    text = 'leafnodes { remotes [ { url: "127.0.0.1:7422" } ] }'
    spoke = world.server("spoke", text, jetstream=lambda: HERE).start()
    hub.send(info(domain="hub") + second())
    hub.send(b"LS+ $JS.hub.API.>\r\nLS+ $JS.API.>\r\nLS+ $JS.here.API.>\r\n")
    client = spoke.client()
    for subject in ("$JS.API.INFO", "$JS.here.API.INFO", "$JS.hub.API.INFO"):
        client.publish(subject, b"")
    assert hub.received() == b"LMSG $JS.hub.API.INFO 0\r\n\r\n"


def test_server_without_jetstream_sends_no_domain(world: World) -> None:
    (fields,) = infos(Wire(a_hub(world)).received())
    assert not {"jetstream", "domain"} & set(fields)
