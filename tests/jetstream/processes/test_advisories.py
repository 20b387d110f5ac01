"""Advisories are those of nats-server: the same events, with the same fields."""

from __future__ import annotations

import json
import re

import pytest

from tests.jetstream.processes.clients import Client, Site, account_jwt
from tests.support.credentials.nsc import Key, Operator
from tests.support.patience import wait_for

ACCOUNTS = """accounts {
  A { users: [{user: a, password: p}], jetstream: true, exports: [{service: "$JS.API.>"}] }
  B { users: [{user: b, password: p}], imports: [{service: {account: A, subject: "$JS.API.>"}}] }
}"""
#: fields whose values differ between two runs
VARIABLE = {"id", "timestamp", "start", "end", "server", "response", "ack_time", "state"}
VARIABLE |= {"pinned_id", "bytes", "request"}
#: the end of the name of a mirror's consumer
_RANDOM = re.compile(r"(?<=JS_MIRROR_)[\w-]+")
#: the advisories about a deleted stream and its consumers; nats-server can lose them
_OF_DELETION = re.compile(
    r"\$JS\.EVENT\.ADVISORY\.(STREAM\.DELETED\.|CONSUMER\.DELETED\.\w\.([cg]|JS_MIRROR_) )"
)


def events(client: Client, last: str) -> list[str]:
    """All events up to the audit of a request, in an order that does not depend on threads."""
    audit = f'"$JS.API.{last}"'.encode()
    client.wait_until(lambda: any(audit in each.payload for each in client.messages))
    found = []
    for subject, _, _, payload, _ in client.messages:
        # the number of these requests depends on time
        if subject.startswith("$JS.EVENT") and b"STREAM.INFO.M" not in payload:
            event = json.loads(_RANDOM.sub("", payload.decode()))
            event |= dict.fromkeys(VARIABLE & event.keys(), "")
            if "client" in event:
                event["client"] = sorted(event["client"].keys() - {"rtt", "id", "start"})
            found.append(f"{_RANDOM.sub('', subject)} {json.dumps(event, sort_keys=True)}")
    return sorted(found)


def wait_for_event(client: Client, part: str) -> None:
    client.wait_until(lambda: any(part in each.subject for each in client.messages))


def play(site: Site, name: str) -> list[str]:
    """Cause each kind of event, and return them."""
    client, guest = site.client("a", name), site.client("b", name)
    client.sync("SUB $JS.EVENT.> events")

    def answer(text: str) -> None:
        client.api("CONSUMER.MSG.NEXT.S.c")
        client.request(client.replies[-1], text)

    client.api("INFO")
    client.create()
    client.create()
    client.create(max_msgs=5)
    client.api("STREAM.UPDATE.S", {"name": "S", "allow_direct": True})
    for _ in range(3):
        client.request("S")
    client.api("STREAM.MSG.GET.S", {"seq": 1})
    client.api("STREAM.MSG.GET.S", {"seq": 9})
    client.api("DIRECT.GET.S", {"seq": 1})
    guest.api("STREAM.INFO.S")
    client.consumer(sample_freq="100%", max_deliver=2)
    client.consumer(sample_freq="100%", max_deliver=2)
    client.consumer(sample_freq="100%", max_deliver=2, description="x")
    answer("+ACK")
    answer("+TERM because")
    answer("-NAK")
    answer("-NAK")
    client.api("CONSUMER.MSG.NEXT.S.c", {"no_wait": True})
    wait_for_event(client, "MAX_DELIVERIES")
    client.api("CONSUMER.PAUSE.S.c", {"pause_until": "2100-01-01T00:00:00Z"})
    client.api("CONSUMER.PAUSE.S.c")
    client.api("CONSUMER.RESET.S.c", {"seq": 9})
    client.consumer("p", pause_until="2100-01-01T00:00:00Z")
    client.api("CONSUMER.DELETE.S.p")
    client.consumer("i", inactive_threshold=100_000_000)
    wait_for_event(client, "CONSUMER.DELETED.S.i")
    client.api("STREAM.MSG.DELETE.S", {"seq": 1})
    client.create("M", mirror={"name": "S"})
    wait_for(lambda: client.stored("M") == 2, "the copy")
    client.api("STREAM.DELETE.M")
    client.create("B", allow_atomic=True)
    for number in (1, 3):
        client.request("B", "", ["Nats-Batch-Id: b", f"Nats-Batch-Sequence: {number}"])
    wait_for_event(client, "BATCH_ABANDONED")
    client.consumer("g", priority_groups=["g"], priority_policy="pinned_client")
    client.api("CONSUMER.MSG.NEXT.S.g", {"group": "g", "batch": 1})
    client.api("CONSUMER.UNPIN.S.g", {"group": "g"})
    client.consumer(stream="B")
    client.sync("SUB chunks chunks")
    backup = client.api("STREAM.SNAPSHOT.B", {"deliver_subject": "chunks"})
    wait_for_event(client, "SNAPSHOT_COMPLETE")
    chunks = [client.take("chunks").payload for _ in range(2)]
    client.api("STREAM.DELETE.B")
    target = client.api("STREAM.RESTORE.B", {"config": backup["config"]})["deliver_subject"]
    for chunk in (chunks[0], ""):
        assert "error" not in client.request(target, chunk)
    wait_for_event(client, "RESTORE_COMPLETE")
    client.api("STREAM.PURGE.S")
    # nats-server can publish this audit after that of the next request
    events(client, "STREAM.PURGE.S")
    client.api("STREAM.DELETE.S")
    if name == "a":
        wait_for_event(client, "STREAM.DELETED.S")
    return events(client, "STREAM.DELETE.S")


@pytest.mark.interop
def test_the_same_requests_cause_the_same_events(site: Site) -> None:
    for name, kind in (("a", "native"), ("n", "newer")):
        site.start(name, kind, site.jetstream(name, "domain: hub") + ACCOUNTS)
    ours, theirs = play(site, "a"), play(site, "n")
    assert theirs == [each for each in ours if each in theirs or not _OF_DELETION.match(each)]
    deleted = [each.split()[0][-1] for each in ours if ".STREAM.DELETED." in each.split()[0]]
    assert deleted == ["B", "M", "S"]
    assert sum(each.split()[0].endswith("CONSUMER.DELETED.S.JS_MIRROR_") for each in ours) == 1


def test_reading_a_message_is_neither_audited_nor_counted(site: Site, kind: str) -> None:
    site.start("a", kind, site.jetstream())
    client = site.client()
    client.create()
    client.request("S")
    before = client.api("INFO")["api"]["total"]
    client.sync("SUB $JS.EVENT.> events")
    assert client.api("STREAM.MSG.GET.S", {"seq": 1})["message"]["seq"] == 1
    assert client.api("INFO")["api"]["total"] == before + 1
    client.api("STREAM.NAMES")
    assert not [event for event in events(client, "STREAM.NAMES") if "MSG.GET" in event]


def test_an_audit_does_not_contain_the_jwt_of_the_client(site: Site, kind: str) -> None:
    operator, key = Operator(), Key("A")
    jwt = account_jwt(operator, key, disk_storage=-1)
    site.start("a", kind, site.jetstream() + operator.config(jwt))
    client = site.client(key)
    client.sync("SUB $JS.EVENT.> events")
    client.api("INFO")
    (audit,) = events(client, "INFO")
    assert '"user"' in audit
    assert '"jwt"' not in audit
