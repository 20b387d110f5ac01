"""Contents and actions in a real browser. nats.py writes what the page reads, and the reverse.

This is one file because its tests share a browser and a server.
"""

from __future__ import annotations

import json
import random
import time
from base64 import urlsafe_b64encode
from collections.abc import Iterable
from contextlib import closing
from pathlib import Path
from typing import Any
from urllib.request import urlopen

import pytest
from nats.js.errors import KeyNotFoundError, ObjectNotFoundError

from pubsub.consensus import library
from pubsub.testing.child import OWN_COMMAND, ChildServer
from tests.auth.jwt.world import UNLIMITED, World
from tests.monitor.dashboard.one_server import (
    CONFIG,
    DENIED,
    MARKUP,
    NKEY,
    PASSWORD,
    app,
    page,
    server,
    tab,
)
from tests.monitor.dashboard.page import Application, Page
from tests.support.certs import Authority
from tests.support.overload import Overload
from tests.support.patience import PATIENCE, wait_for
from tests.support.servers import Processes

__all__ = ["app", "page", "server", "tab"]


def has_sequences(page: Page, oldest_first: Iterable[int]) -> None:
    page.lists(".seq", [f"#{seq}" for seq in oldest_first][::-1])


def downloaded(path: Path) -> bytes:
    wait_for(lambda: path.exists() and path.stat().st_size, "the download")
    return path.read_bytes()


def dead_letter(app: Application, stream: str) -> None:
    """Make a work queue whose consumer ``c`` gives up a job."""
    app.stream(stream, retention="workqueue")
    app.stream(f"{stream}_DEAD", "jobs")
    metadata = {"pubsub.dead_letter_subject": f"{stream}_DEAD.jobs"}
    app(app.js.add_consumer(stream, durable_name="c", metadata=metadata))
    app(app.js.publish(f"{stream}.a", b"\xff\x00job", headers={"Trace": "7", "Nats-Msg-Id": "1"}))
    job = app(app.client.request(f"$JS.API.CONSUMER.MSG.NEXT.{stream}.c", old_style=True))
    app(app.client.request(job.reply, f"+TERM {MARKUP}".encode()))
    wait_for(lambda: (app.messages(stream), app.messages(f"{stream}_DEAD")) == (0, 2))


# stored messages


def test_messages_are_paged_by_sequence_and_subject(
    page: Page, app: Application, server: ChildServer
) -> None:
    rare = sorted(random.Random(1).sample(range(1, 2001), 30))
    app.stream("PAGED", *("rare.x" if seq in rare else "usual" for seq in range(1, 2001)))
    page.go("data")
    page.shows("td[title='2,000']", "2.00 k")
    page.click("PAGED")
    has_sequences(page, range(1976, 2001))
    for button, first in (("Older ›", 1951), ("Oldest", 1), ("‹ Newer", 26), ("Newest", 1976)):
        page.click(button)
        has_sequences(page, range(first, first + 25))
    page.fill(**{"from": "1998"})
    page.click("Show")
    has_sequences(page, [1998, 1999, 2000])
    before = server.log.count("PUB $JS.API.STREAM.MSG.GET")
    page.fill(search="*.rare.*", **{"from": ""})
    page.click("Show")
    has_sequences(page, rare[5:])
    assert 25 < server.log.count("PUB $JS.API.STREAM.MSG.GET") - before < 100
    page.click("Older ›")
    has_sequences(page, rare[:5])
    assert page.texts("main button:disabled") == ["Older ›"]
    assert app.api("STREAM.INFO.PAGED")["state"]["consumer_count"] == 0


def test_messages_are_found_by_time(page: Page, app: Application) -> None:
    app.stream("TIMED", "early")
    second = int(time.time()) + 1
    wait_for(lambda: time.time() > second)
    app(app.js.publish("TIMED.late"))
    page.go("stream", stream="TIMED")
    has_sequences(page, [1, 2])
    page.fill(time=time.strftime("%Y-%m-%dT%H:%M:%S", time.localtime(second)))
    page.click("Show")
    has_sequences(page, [2])


def test_work_queue_is_followed_and_keeps_its_messages(page: Page, app: Application) -> None:
    first = 2**60
    app.stream("LIVE", "a", retention="workqueue", first_seq=first)
    page.go("stream", stream="LIVE")
    page.click("Follow")
    page.shows("[aria-pressed=true]", "Follow")
    page.click("Hex")
    app(app.js.publish("LIVE.b", b"new"))
    has_sequences(page, [first, first + 1])
    assert page.texts(".formats [aria-pressed=true]") == ["Text", "Hex"]
    for _ in range(40):
        app(app.client.publish("LIVE.c"))
    app(app.client.flush())
    has_sequences(page, range(first + 17, first + 42))
    page.click("Older ›")
    has_sequences(page, range(first, first + 17))


def test_payloads_are_shown_as_they_were_sent(page: Page, app: Application, tmp_path: Path) -> None:
    sent = r'{"id":1234567890123456789, "2":10.10,"2":[1e400,{ }],"s":"\u00e4\", [x"}'
    text, binary = f"\ufeff {MARKUP}\r\n", random.Random(1).randbytes(1 << 20)
    app.stream("EXACT")
    app(app.js.publish("EXACT.large", binary))
    for payload in (b"\xff\x00A", text.encode(), sent.encode()):
        app(app.js.publish(f"EXACT.{MARKUP}", payload, headers={"Note": MARKUP}))
    page.go("stream", stream="EXACT")
    as_json, as_text, as_hex, cut = page.texts(".payload")
    assert as_json == (
        '{\n  "id": 1234567890123456789,\n  "2": 10.10,\n  "2": [\n    1e400,\n    { }\n  ],\n'
        '  "s": "\\u00e4\\", [x"\n}'
    )
    assert (as_text, as_hex.split()) == (text, ["000000", "ff", "00", "41", "..A"])
    assert page.texts(".headers") == [f"Note: {MARKUP}"] * 3
    page.click("Text")
    assert page.texts(".payload")[0] == sent
    page.click("Show more of 1,048,576 bytes")
    assert (len(cut.split("\n")), len(page.texts(".payload")[3].split("\n"))) == (256, 4096)
    page.browser.download_to(tmp_path)
    page.click("Save", "li:last-child")
    assert downloaded(tmp_path / "EXACT.large-1.bin") == binary


def test_link_cannot_send_a_command(page: Page, app: Application) -> None:
    app.stream("LINKED", "a")
    page.go("stream", stream="x 0\r\n\r\nPUB $JS.API.STREAM.PURGE.LINKED")
    page.shows(".problem", "is not a valid name")
    page.go("stream", stream="LINKED", to=MARKUP)
    page.shows(".problem", f'"{MARKUP}" is not a sequence')
    assert app.messages("LINKED") == 1


# streams and consumers


def test_stream_is_created_and_edited(page: Page, app: Application) -> None:
    page.go("data")
    config = json.dumps({"max_msgs": 2**63 - 1, "description": MARKUP})
    page.begin("New stream", json=config, name="MADE", subjects="made.* too", max_age="400d")
    page.finish("Create")
    for seq in (1, 2):
        page.begin("Publish", subject="made.a", format="Hex", payload="00 ff", headers="A: b")
        page.finish("Publish")
        page.shows("#notice", f"Stored in MADE as sequence {seq}")
    has_sequences(page, [1, 2])
    stored = app(app.js.get_msg("MADE", 1))
    assert (stored.data, stored.headers) == (b"\x00\xff", {"A": "b"})
    before = app.api("STREAM.INFO.MADE")["config"]
    assert (before["max_msgs"], before["max_age"]) == (2**63 - 1, 400 * 86400 * 10**9)
    page.begin("Edit", subjects="made.>")
    page.finish("Save")
    assert app.api("STREAM.INFO.MADE")["config"] == {**before, "subjects": ["made.>"]}
    page.begin("Edit", max_msgs="1")
    page.click("Save")
    page.shows("dialog p", "MADE has 2 messages. This removes all but the newest 1 message.")
    assert app.messages("MADE") == 2
    page.finish("Save")
    has_sequences(page, [2])
    page.click("Details")
    page.shows(".facts tr", "First sequence2 at")
    page.shows(".config", MARKUP)


def test_failed_action_shows_the_reason_and_changes_nothing(page: Page, app: Application) -> None:
    app.stream("FULL", "a", max_msgs=1, discard="new", deny_purge=True)
    before = app.api("STREAM.INFO.FULL")
    page.go("data")
    page.begin("New stream", name="TWIN", subjects="FULL.a")
    page.fails("Create", "subjects overlap with an existing stream (10065)")
    page.go("stream", stream="FULL")
    page.begin("Publish", subject="FULL.b")
    page.fails("Publish", "maximum messages exceeded")
    page.begin("Purge")
    page.fails("Purge", "stream purge not permitted")
    page.begin("Edit", retention="workqueue")
    page.fails("Save", "retention policy")
    assert {**app.api("STREAM.INFO.FULL"), "ts": before["ts"]} == before
    page.begin("Edit", max_msgs="9")
    app.api("STREAM.UPDATE.FULL", **before["config"], description="by a colleague")
    page.fails("Save", "has changed since this form was opened")


def test_destructive_actions_say_what_they_remove(page: Page, app: Application) -> None:
    app.stream("GONE", "a", "a", "b", "b", "c")
    page.go("stream", stream="GONE")
    for button, loss in {
        "Delete": "the message 5 on GONE.c (5 B) from GONE",
        "Purge": "removes 5 messages (205 B)",
        "Delete stream": "GONE with 5 messages (205 B) and 0 consumers",
    }.items():
        page.begin(button)
        assert loss in page.text("dialog p")
        assert page.browser.run("document.activeElement.textContent") == "Cancel"
        page.finish("Cancel")
    assert app.messages("GONE") == 5
    page.begin("Delete")
    page.finish("Delete")
    has_sequences(page, [1, 2, 3, 4])
    page.go("stream", stream="GONE", search="*.a")
    page.begin("Purge subject")
    assert "2 messages on *.a" in page.text("dialog p")
    page.finish("Purge")
    page.go("stream", stream="GONE")
    has_sequences(page, [3, 4])
    page.begin("Purge")
    app(app.js.publish("GONE.after.the.question"))
    page.finish("Purge")
    has_sequences(page, [6])
    page.begin("Delete stream")
    page.finish("Delete")
    assert app.api("STREAM.INFO.GONE")["error"]["code"] == 404


def test_consumer_is_created_edited_paused_and_deleted(page: Page, app: Application) -> None:
    app.stream("USED", "a", "b", "c")
    page.go("stream", stream="USED")
    page.begin("New consumer", durable_name="c", filter_subjects="USED.a", ack_wait="5m")
    page.finish("Create")
    page.shows(".facts tr", "Pending1")
    page.begin("Edit", filter_subjects="USED.a USED.c")
    page.finish("Save")
    config = app.api("CONSUMER.INFO.USED.c")["config"]
    assert (config["filter_subjects"], config["ack_wait"]) == (["USED.a", "USED.c"], 300 * 10**9)
    page.begin("Pause", duration="2h")
    page.finish("Pause")
    page.shows(".facts tr", "Paused until")
    assert round(app.api("CONSUMER.INFO.USED.c")["pause_remaining"] / 3600e9) == 2
    page.click("Resume")
    page.shows("#notice", "Resumed c")
    assert not app.api("CONSUMER.INFO.USED.c").get("paused")
    page.click("Pending")
    has_sequences(page, [1, 3])
    page.begin("Delete consumer")
    assert "2 pending and 0 unacknowledged messages. They stay" in page.text("dialog p")
    page.finish("Delete")
    page.shows(".empty", "This stream has no consumers")


def test_consumer_with_interest_retention_warns_of_losses(page: Page, app: Application) -> None:
    app.stream("WANTED", retention="interest")
    app(app.js.add_consumer("WANTED", durable_name="c"))
    app(app.js.publish("WANTED.a"))
    page.go("consumer", stream="WANTED", consumer="c")
    page.begin("Delete consumer")
    assert "WANTED removes those that no other consumer waits for" in page.text("dialog p")
    page.finish("Cancel")
    page.begin("Edit", filter_subjects="WANTED.b")
    page.click("Save")
    page.shows("dialog p", "removes the messages outside the new filter")
    assert app.messages("WANTED") == 1
    page.finish("Save")
    assert app.api("CONSUMER.INFO.WANTED.c")["config"]["filter_subject"] == "WANTED.b"


def test_details_have_the_progress_of_a_consumer(page: Page, app: Application) -> None:
    app.stream("BUSY", *"abcdefg")
    app(app.js.add_consumer("BUSY", durable_name="c", ack_wait=600))
    for answer in (b"+ACK", b"-NAK", b"+WPI", b"+WPI"):
        job = app(app.client.request("$JS.API.CONSUMER.MSG.NEXT.BUSY.c", old_style=True))
        app(app.client.request(job.reply, answer))
    page.go("stream", stream="BUSY", tab="details")
    page.lists(".key", ["slowest consumer 6"])
    page.click("Consumers")
    page.lists("tbody td", ["cpull", "4", "2", "1", "1"])
    page.click("c")
    page.lists(".key", ["pending 4", "unacknowledged 2", "redelivered 1"])
    assert page.texts(".facts tbody tr")[:5] == [
        "Last deliveredsequence 3, delivery 4",
        "Acknowledgement floorsequence 1, delivery 1",
        "Pending4",
        "Unacknowledged2",
        "Redelivered1",
    ]
    assert json.loads(page.text(".config")) == app.api("CONSUMER.INFO.BUSY.c")["config"]
    app(app.js.publish("BUSY.h"))
    page.shows(".key", "pending 5")
    assert len(page.texts(".plot canvas")) == 1
    page.click("In flight")
    has_sequences(page, [2, 3])


def test_dead_letter_has_its_reason_and_is_sent_again_once(page: Page, app: Application) -> None:
    dead_letter(app, "JOBS")
    page.go("consumer", stream="JOBS", consumer="c", tab="dead")
    has_sequences(page, [2])
    assert page.text(".remark") == f"Dead letter of JOBS › c at delivery 1: {MARKUP}"
    for result in ("Stored", "Already stored"):
        page.begin("Send again")
        page.finish("Send again")
        page.shows("#notice", f"{result} in JOBS as sequence 2")
    job = app(app.client.request("$JS.API.CONSUMER.MSG.NEXT.JOBS.c", old_style=True))
    assert (job.subject, job.data) == ("JOBS.a", b"\xff\x00job")
    assert set(job.headers) == {
        "Trace",
        "Nats-Msg-Id",
        "Nats-Expected-Stream",
        "Replay-Original-Msg-Id",
    }


def test_tables_show_retries_dead_letters_and_a_full_stream(page: Page, app: Application) -> None:
    app.stream("STUCK", "a", "b", max_msgs=2, discard="new")
    metadata = {"pubsub.retry_delays": "1h", "pubsub.dead_letter_subject": "nowhere"}
    app(app.js.add_consumer("STUCK", durable_name="c", metadata=metadata))
    for answer in b"-NAK", b"+TERM":
        job = app(app.client.request("$JS.API.CONSUMER.MSG.NEXT.STUCK.c", old_style=True))
        app(app.client.request(job.reply, answer))
    page.go("streams", search="STUCK")
    page.shows("tr.alarm", "Full (max_msgs), rejects publishes")
    page.go("consumers", account="SHOP", stream="STUCK")
    page.shows("tr.alarm", "0 · 1 lost")
    page.go("consumer", stream="STUCK", consumer="c")
    page.shows("main", "Waiting for a retry")
    app(app.js.delete_stream("STUCK"))


def test_dead_letter_is_sent_only_to_its_stream(page: Page, app: Application) -> None:
    app.stream("FORGED")
    claims = {"Reason": "x", "Stream": "FORGED", "Subject": "$JS.API.STREAM.PURGE.FORGED"}
    app(app.js.publish("FORGED.a", headers={f"Dead-Letter-{k}": v for k, v in claims.items()}))
    page.go("stream", stream="FORGED")
    page.begin("Send again")
    assert "cannot be sent again" in page.text("dialog .problem")
    page.finish("Close")


def test_subscribe_publish_and_request(page: Page, app: Application) -> None:
    service = app(app.client.subscribe("help"))
    app(app.client.flush())
    page.go("messages")
    page.fill(subject="news.>")
    page.click("Subscribe")
    page.shows(".note", "Waiting for messages")
    page.begin("Publish", subject="news.a", payload="1234567890123456789")
    page.finish("Publish")
    page.lists(".payload", ["1234567890123456789"])
    for _ in range(510):
        app(app.client.publish("news.b"))
    app(app.client.flush())
    page.shows(".note", "Stopped after 500 messages")
    page.go("messages")
    # more than the server accepts in one frame
    payload = ("€" * 999 + "\n") * 50
    page.begin("Request", subject="help", payload=payload)
    page.click("Send")
    asked = app(service.next_msg(PATIENCE))
    assert asked.data.decode() == payload
    app(asked.respond(MARKUP.encode()))
    app(app.client.flush())
    page.lists("dialog .payload", [MARKUP])
    page.fill(subject="nowhere", payload="")
    page.fails("Send", "No responders on nowhere")


# buckets and objects


def test_keys_are_paged_and_have_a_history(page: Page, app: Application) -> None:
    bucket = app(app.js.create_key_value(bucket="many", history=5))
    for key in [*range(30), 3, 3]:
        app(bucket.put(f"user.{key}", b"x"))
    app(bucket.delete("user.3"))
    keys = [f"user.{key}" for key in [3, *range(29, 3, -1), 2, 1, 0]]
    page.go("data", kind="buckets")
    page.click("many")
    page.lists(".messages b", keys[:25])
    page.click("Older ›")
    page.lists(".messages b", keys[25:])
    page.fill(search="*.3")
    page.click("Show")
    page.click("user.3")
    has_sequences(page, [4, 31, 32, 33])
    assert page.texts(".remark") == ["Deleted"]
    page.go("keys", bucket="many", search="*.3", follow=1)
    app(bucket.put("user.3", b"back"))
    has_sequences(page, [34])


def test_keys_are_put_deleted_and_purged(page: Page, app: Application) -> None:
    page.go("data", kind="buckets")
    page.begin("New bucket", name="flags")
    page.finish("Create")
    page.begin("Put a key", key="a.b", payload="ön")
    page.finish("Put")
    bucket = app(app.js.key_value("flags"))
    assert app(bucket.get("a.b")).value == "ön".encode()
    page.begin("Edit", payload="mine")
    app(bucket.put("a.b", b"theirs\r\n"))
    page.fails("Put", "a.b was changed since this form was opened")
    page.begin("Edit")
    page.finish("Put")
    assert app(bucket.get("a.b", 3)).value == b"theirs\r\n"
    page.begin("Put a key", key="a.b", payload="off")
    page.click("Put")
    page.finish("Replace")
    page.click("a.b")
    page.begin("Delete key")
    assert "keeps 4 of 4 revisions" in page.text("dialog p")
    page.finish("Delete")
    with pytest.raises(KeyNotFoundError):
        app(bucket.get("a.b"))
    page.begin("Purge key")
    assert "history of 5 revisions" in page.text("dialog p")
    page.finish("Purge")
    has_sequences(page, [6])
    page.click("flags")
    page.begin("Delete bucket")
    page.finish("Delete")
    assert "error" in app.api("STREAM.INFO.KV_flags")


def test_objects_are_downloaded_and_deleted(page: Page, app: Application, tmp_path: Path) -> None:
    contents = b"<script>alert(1)</script>" + random.Random(1).randbytes(300_000)
    store = app(app.js.create_object_store("files"))
    app(store.put("päge.html", contents))
    link = {"name": "link", "options": {"link": {"bucket": "files", "name": "päge.html"}}}
    app(app.js.publish("$O.files.M.bGluaw==", json.dumps(link).encode()))
    page.browser.download_to(tmp_path)
    page.browser.run(
        "{ const make = URL.createObjectURL;"
        "URL.createObjectURL = (blob) => (window.blobType = blob.type, make(blob)) }"
    )
    page.go("data", kind="stores")
    page.click("files")
    page.click("Download")
    assert downloaded(tmp_path / "link") == contents
    page.fill(search="päge.html")
    page.click("Show")
    page.lists(".messages b", ["päge.html"])
    page.click("Download")
    wait_for(lambda: list(tmp_path.glob("*.html")), "the download")
    assert downloaded(next(tmp_path.glob("*.html"))) == contents
    assert page.browser.run("blobType") == "application/octet-stream"
    page.begin("Delete")
    assert "päge.html (300 KB)" in page.text("dialog p")
    page.finish("Delete")
    page.shows(".empty", "No objects")
    with pytest.raises(ObjectNotFoundError):
        app(store.get("päge.html"))
    assert app.messages("OBJ_files") == 2
    page.begin("Delete store")
    page.finish("Delete")
    assert "error" in app.api("STREAM.INFO.OBJ_files")


def test_damaged_object_is_not_downloaded(page: Page, app: Application) -> None:
    stored = app(app(app.js.create_object_store("broken")).put(MARKUP, b"right"))
    app.api("STREAM.PURGE.OBJ_broken", filter="$O.broken.C.>")
    app(app.js.publish(f"$O.broken.C.{stored.nuid}", b"wrong"))
    app(app.js.publish("$O.broken.M.junk", b"[]"))
    page.go("objects", bucket="broken")
    assert page.text(".remark") == "This is not the description of an object"
    page.begin("Download")
    assert f"{MARKUP} is damaged" in page.text("dialog .problem")
    page.finish("Close")
    greedy = json.dumps({"name": "all", "nuid": ">"}).encode()
    app(app.js.publish(f"$O.broken.M.{urlsafe_b64encode(b'all').decode()}", greedy))
    page.go("objects", bucket="broken")
    page.begin("Delete")
    page.fails("Delete", "is not a valid name")


# the page as a whole


def test_header_and_views_fit_on_a_phone(page: Page, app: Application) -> None:
    dead_letter(app, "NARROW")
    try:
        for width in (800, 360):
            page.browser.resize(width, 700)
            for shown in ("details", "dead"):
                for section in ("stream", "consumer"):
                    page.go(section, stream="NARROW", consumer="c", tab=shown)
                    assert page.browser.run("document.documentElement.scrollWidth") == width
            parts = "[...document.querySelectorAll('h1, #uptime, .server')]"
            # The server's id and its uptime differ from run to run, so this tries the widest.
            assert page.browser.run(
                "document.querySelector('h1').textContent = 'Server NDWWWW',"
                "document.querySelector('#uptime').textContent = 'up 59m 59s',"
                f"{parts}.every(e => e.scrollWidth <= e.clientWidth)"
            )
    finally:
        page.browser.resize(1280, 900)


def test_without_a_login_there_are_only_figures(page: Page, app: Application) -> None:
    app.stream("PRIVATE", "a")
    page.go("stream", stream="PRIVATE")
    assert "hello" in page.text("body")
    page.click("Log out")
    assert "hello" not in page.text("body")
    assert len(page.texts("nav a")) == 6
    page.go("overview")
    page.shows(".figures + .panel tbody", "SHOP")
    page.go("streams", search="PRIVATE")
    page.click("PRIVATE")
    page.click("Messages and details")
    page.shows("main", "need a NATS user of the account SHOP")
    page.begin("Log in", "main", user="ann", **{"pass": PASSWORD})
    page.finish("Log in")
    page.lists(".payload", ["hello"])


# users


def test_login_stays_in_its_section(page: Page) -> None:
    page.click("Log out")
    page.go("topology")
    page.begin("Log in", user="ann", **{"pass": PASSWORD})
    page.finish("Log in")
    page.shows("#user", "ann · SHOP")
    assert page.browser.run("location.hash") == "#topology?"


def test_server_without_users_asks_for_no_login(tab: Page, tmp_path: Path) -> None:
    with (
        ChildServer(tmp_path, "http_port: -1", jetstream=True) as server,
        closing(Application(server.url)) as app,
    ):
        app.stream("ORDERS", "a")
        app(app(app.js.create_key_value(bucket="carts")).put("ann", b"tea"))
        tab.open(server.http_url)
        tab.click("Accounts")
        tab.shows("tbody tr", "default account$G, for clients without another account")
        tab.click("Streams")
        tab.shows("tbody tr", "KV_cartsKey-value bucket “carts” · default account")
        # One list has all streams, and looking at it connects no client.
        assert (tab.texts("main .switch"), tab.text("#user")) == ([], "")
        with urlopen(f"{server.http_url}/connz") as answer:
            assert json.load(answer)["total"] == 1
        tab.click("ORDERS")
        tab.lists(".payload", ["hello"])
        assert (tab.texts("nav [aria-current]"), tab.text("#user")) == (["Streams"], "")
        tab.click("Streams", "main")
        tab.click("KV_carts")
        tab.lists(".messages pre", ["tea"])
        tab.click("Buckets", "nav")
        tab.lists("tbody .first", ["carts"])
        assert tab.texts("main .switch a") == ["Key-value buckets", "Object stores"]

        # A page that may not connect says why, and still leads to the figures.
        tab.open(server.http_url.replace("127.0.0.1", "other.test"))
        tab.click("Streams")
        tab.click("ORDERS")
        tab.shows("main", "Open the dashboard as localhost")
        tab.click("The consumers of ORDERS")
        tab.shows("main", "This stream has no consumers")

        tab.open(server.http_url)
        tab.click("Streams")
        tab.begin("New stream", name="MADE")
        tab.finish("Create")
        tab.shows(".path", "MADE")
        server.reload("http_port: -1, authorization { token: s3cr3t }")
        tab.shows("main", "Authorization Violation")
        tab.click("Connect")
        tab.shows("#user", "Log in")


def test_user_without_permissions_reads_and_changes_nothing(page: Page, app: Application) -> None:
    dead_letter(app, "KEPT")
    app(app(app.js.create_key_value(bucket="kept")).put("k", b"v"))
    app(app(app.js.create_object_store("kept")).put("o", b"v"))
    app.api("CONSUMER.PAUSE.KEPT.c", pause_until="2099-01-01T00:00:00Z")

    def everything() -> list[Any]:
        found = app.api("STREAM.LIST")["streams"] + app.api("CONSUMER.LIST.KEPT")["consumers"]
        return [(each["config"], each.get("state")) for each in found]

    def refused(button: str, verb: str = "", **values: str) -> None:
        page.begin(button, **values)
        page.fails(verb or button.split()[0], f"{DENIED} for Publish")

    before = everything()
    page.log_in("reader")
    refused("Publish", subject="KEPT.a")
    refused("Request", "Send", subject="KEPT.a")
    page.fill(subject=">")
    page.click("Subscribe")
    page.shows(".problem", f'{DENIED} for Subscription to ">"')
    page.go("data")
    refused("New stream", "Create", name="NEW")
    page.go("data", kind="buckets")
    refused("New bucket", "Create", name="new")
    page.go("stream", stream="KEPT_DEAD")
    refused("Publish", subject="KEPT_DEAD.a")
    refused("New consumer", "Create", durable_name="d")
    refused("Edit", "Save", subjects="other")
    refused("Send again", "Send again")
    for button in ("Purge", "Delete", "Delete stream"):
        refused(button)
    page.go("consumer", stream="KEPT", consumer="c")
    refused("Edit", "Save", max_deliver="3")
    refused("Pause")
    refused("Delete consumer")
    page.begin("Resume")
    assert DENIED in page.text("dialog .problem")
    page.finish("Close")
    page.go("keys", bucket="kept")
    refused("Put a key", key="new")
    refused("Edit", "Put")
    refused("Delete bucket")
    page.go("keys", bucket="kept", key="k")
    refused("Delete key")
    refused("Purge key")
    page.go("objects", bucket="kept")
    refused("Delete store")
    # this user may take the first step of a deletion, but not the second
    page.log_in("keeper")
    page.go("objects", bucket="kept")
    refused("Delete")
    assert everything() == before
    page.log_in("blind")
    for section, shown in (
        ("data", ""), ("stream", "messages"), ("stream", "consumers"), ("keys", ""),
        ("objects", ""), ("consumer", "dead"),
    ):  # fmt: skip
        stream = "KEPT" if section == "consumer" else "KEPT_DEAD"
        page.go(section, tab=shown, stream=stream, consumer="c", bucket="kept")
        assert DENIED in page.text(".problem")
        assert page.texts(".messages li, tbody tr") == []


def test_user_of_one_bucket_reads_it(page: Page, app: Application) -> None:
    app(app(app.js.create_key_value(bucket="own", direct=True)).put("k", b"value"))
    page.log_in("narrow")
    page.go("keys", bucket="own")
    assert f"{DENIED} for Subscription" in page.text(".problem")
    page.log_in("narrow", inbox="mine")
    page.go("keys", bucket="own")
    assert page.texts(".messages pre") == ["value"]
    for section in ("stream", "consumer"):
        page.go(section, stream="S", consumer="c", tab="details")
        assert DENIED in page.text(".problem")
    page.go("data", kind="buckets")
    for key in "/own":
        page.browser.press(key)
    page.lists("tbody .first", ["own"])


def test_restricted_user_sees_only_what_it_is_granted(page: Page, app: Application) -> None:
    app.stream("PARTS", "bob", "una", "bob", "una", "bob")
    app.stream("UNGRANTED", "una")
    carts = app(app.js.create_key_value(bucket="carts", history=3))
    for name in ("una", "bob"):
        app(carts.put(f"{name}.1", name.encode()))
    page.log_in("una")
    page.go("data")
    page.lists("tbody .first", ["KV_carts", "PARTS"])
    page.go("stream", stream="PARTS")
    has_sequences(page, [2, 4])
    page.begin("Purge")
    page.fails("Purge", "permission denied")
    page.go("keys", bucket="carts")
    assert page.texts(".messages pre") == ["una"]
    page.begin("Put a key", key="bob.1")
    page.fails("Put", "missing grant")
    page.begin("Put a key", key="una.2")
    page.finish("Put")
    assert app(carts.get("una.2")).revision == 3


def test_user_sees_only_its_account(page: Page, app: Application) -> None:
    app.stream("OURS", "a")
    page.log_in("bob")
    page.go("data")
    page.shows(".empty", "There are no streams")
    page.go("stream", stream="OURS")
    assert "stream not found" in page.text(".problem")
    page.go("stream", stream="OURS", account="SHOP")
    assert "need a NATS user of the account SHOP" in page.text("main")


def test_secrets_are_neither_logged_nor_kept(
    page: Page, server: ChildServer, tmp_path: Path
) -> None:
    page.enter_login(None, user="ann", **{"pass": "s3cr3t-wrong"})
    page.fails("Log in", "Authorization Violation")
    (tmp_path / "user.nk").write_text(NKEY.seed, encoding="ascii")
    page.enter_login(tmp_path / "user.nk")
    page.finish("Log in")
    page.shows("#user", "user.nk · SHOP")
    page.log_in("ann")
    stored = "localStorage.length + sessionStorage.length + document.cookie.length"
    assert page.browser.run(f"indexedDB.databases().then(all => all.length + {stored})") == 0
    with urlopen(f"{server.http_url}/connz?auth=1&state=all") as answer:
        everywhere = answer.read().decode() + server.log
    everywhere += page.browser.run("location.href + document.documentElement.outerHTML")
    assert '"name":"dashboard"' in server.log
    assert "s3cr3t" not in everywhere
    assert NKEY.seed not in everywhere
    page.open(server.http_url)
    assert page.text("#user") == "Log in"


def test_other_site_cannot_connect(tab: Page, server: ChildServer) -> None:
    def connects(site: str, target: str) -> bool:
        # a page without a policy, which would stop the attempt in the browser
        tab.browser.open(f"{site}/healthz")
        tab.browser.wait(f"location.href === '{site}/healthz'")
        socket = f"new WebSocket('{target.replace('http', 'ws')}/dashboard/login')"
        events = "{onmessage: () => done(true), onerror: () => done(false)}"
        return bool(tab.browser.run(f"new Promise(done => Object.assign({socket}, {events}))"))

    own, other = server.http_url, server.http_url.replace("127.0.0.1", "other.test")
    assert connects(own, own)
    assert not connects(other, own)
    # its name resolves to the server, as after DNS rebinding
    assert not connects(other, other)
    tab.open(other)
    tab.begin("Log in")
    assert "http_login_origins" in tab.text("dialog .problem")


def test_token_over_https_until_a_reload_replaces_it(tab: Page, tmp_path: Path) -> None:
    issued = Authority(tmp_path).issue("server")
    config = f"""
        https_port: -1, http_base_path: "/nats", max_payload: 10, trace: true
        tls {{ cert_file: "{issued.cert_file}", key_file: "{issued.key_file}" }}
        authorization {{ token: s3cr3t, timeout: 60 }}
    """
    with ChildServer(tmp_path, config) as server:
        tab.browser.accept_certificates()
        tab.open(f"{server.http_url}/nats")
        tab.enter_login(method="Token", token="s3cr3t")
        tab.finish("Log in")
        tab.begin("Publish", subject="a", payload="eleven long")
        tab.fails("Publish", "Maximum Payload Violation")
        tab.begin("Publish", subject="a", payload="short")
        tab.finish("Publish")
        assert "[PUB a 5]" in server.log
        server.reload(config.replace("s3cr3t", "another"))
        tab.shows("main", "Authorization Violation")
        assert "s3cr3t" not in server.log


def test_credentials_file_in_operator_mode(tab: Page, tmp_path: Path) -> None:
    world = World(now=time.time())
    limits = {**UNLIMITED, "disk_storage": -1, "mem_storage": -1, "streams": 1, "consumer": -1}
    config = f"""
        http_port: -1, operator: "{world.operator_jwt()}", resolver: MEMORY
        authorization {{ timeout: 60 }}
        resolver_preload {{
          {world.account.public_key}: "{world.account_jwt(limits=limits)}"
          {world.system.public_key}: "{world.account_jwt(world.system, name="SYS")}"
        }}
    """

    def enter(seed: str = world.user.seed, **claims: Any) -> None:
        parts = {"NATS USER JWT": world.user_jwt(**claims), "USER NKEY SEED": seed}
        text = "".join(f"-----BEGIN {k}-----\n{v}\n------END {k}------\n" for k, v in parts.items())
        (tmp_path / "u.creds").write_text(text, encoding="utf-8-sig", newline="\r\n")
        tab.enter_login(tmp_path / "u.creds")

    with ChildServer(tmp_path, config, jetstream=True) as server:
        tab.open(server.http_url)
        enter("SU" + "A" * 56)
        tab.fails("Log in", "The seed in this file is damaged")
        enter(NKEY.seed)
        tab.fails("Log in", "Authorization Violation")
        enter(src=["192.0.2.0/24"])
        tab.fails("Log in", "Authorization Violation")
        enter(src=["127.0.0.0/8"], pub={"deny": ["$JS.API.STREAM.DELETE.*"]})
        tab.finish("Log in")
        tab.click("Streams")
        tab.begin("New stream", name="ONE")
        tab.finish("Create")
        tab.begin("Delete stream")
        tab.fails("Delete", DENIED)
        tab.click("Streams")
        tab.begin("New stream", name="TWO")
        tab.fails("Create", "maximum number of streams reached")


def test_three_servers(tab: Page, tmp_path: Path) -> None:
    if (missing := library.missing()) is not None:
        pytest.skip(missing)
    with Processes(tmp_path) as site:
        for name in "abc":
            config = CONFIG.replace("true", "false"), f"server_tags: [{name}], no_auth_user: ann"
            site.start(name, OWN_COMMAND, *config, site.cluster(name, "abc"), jetstream=True)
        servers = site.servers
        tab.open(servers["a"].http_url)
        tab.go("streams")
        tab.shows(".note:not(.alarm)", "3 servers")
        app = site.enter_context(closing(Application(servers["a"].url)))
        app.stream("FAR", "x", placement={"tags": ["b"]})
        tab.begin("Log in", method="No credentials")
        tab.finish("Log in")
        tab.click("My account, all servers")
        tab.shows("tbody tr", "FAR.>★ b")
        titles = ["Stream", "Replicas", "Messages", "Size", "On", "Consumers", "Lag"]
        assert (tab.texts("th"), tab.texts("nav [aria-current]")) == (titles, ["Streams"])
        tab.click("FAR")
        tab.lists(".payload", ["hello"])
        tab.click("Streams", "main")
        tab.shows(".switch [aria-current]", "My account")
        tab.begin("New stream", name="R", num_replicas="3")
        tab.finish("Create")
        tab.begin("Publish", payload="kept")
        tab.finish("Publish")
        tab.begin("New consumer", durable_name="c")
        tab.finish("Create")

        def leader() -> str:
            return str(app.api("STREAM.INFO.R")["cluster"]["leader"])

        for section in ("stream", "consumer"):
            tab.go(section, stream="R", consumer="c", tab="details")
            tab.lists(".peers td:nth-child(2)", ["★ leader", "current", "current"])
            before = leader()
            tab.begin("Step down")
            tab.finish("Step down")
            assert leader() != before
            tab.shows(".peers tr", f"{leader()}★ leader")
        tab.log_in("reader")
        tab.go("stream", stream="R", tab="details")
        tab.begin("Step down")
        tab.fails("Step down", DENIED)
        follower = "b" if leader() == "c" else "c"
        servers[follower].kill()
        tab.shows(".peers tr", f"{follower}offline")
        tab.click("Messages", "main")
        tab.lists(".payload", ["kept"])


def test_refused_requests_are_repeated_and_counted(page: Page, tmp_path: Path) -> None:
    overload = Overload(tmp_path, every=2)
    with (
        ChildServer(tmp_path, CONFIG, command=overload.command, jetstream=True) as server,
        closing(Application(server.url, user="ann", password=PASSWORD)) as app,
    ):
        app(app(app.js.create_key_value(bucket="b")).put("k", b"value"))
        former = page.url
        page.open(server.http_url)
        page.shows(".figures", "0 waiting · 0 refused")
        page.shows(".figures", "0 pauses")
        page.log_in("ann")
        overload.refuse()
        page.go("keys", bucket="b")
        page.lists(".messages pre", ["value"])
        overload.end()
        page.go("overview")
        page.shows(".figures", f"0 waiting · {len(overload.refused)} refused")
        assert overload.refused
        assert "Queue refusals" not in page.texts(".figure span")
        app.stream("EMPTY")
        app(app.js.add_consumer("EMPTY", durable_name="c", max_waiting=1))
        app(app.client.subscribe("inbox"))
        for _ in range(4):
            app(app.client.publish("$JS.API.CONSUMER.MSG.NEXT.EMPTY.c", reply="inbox"))
        app(app.client.flush())
        page.lists(".figure.alarm:last-child strong", ["3"])
        page.open(former)


def test_consumer_shows_its_priorities_and_waiting_keys(page: Page, app: Application) -> None:
    app.stream("FAIR", "<b>.bulk", "<b>.bulk", "bob.urgent", "bob.odd")
    metadata = {"pubsub.key_order": "turns", "pubsub.key_tokens": "2"}
    metadata |= {"pubsub.priorities": "urgent,bulk", "pubsub.priority_token": "3"}
    app(app.js.add_consumer("FAIR", durable_name="fair", metadata=metadata))
    app(app(app.js.pull_subscribe_bind("fair", "FAIR")).fetch(1, PATIENCE))
    page.go("consumer", stream="FAIR", consumer="fair")
    page.lists(".priorities td", ["urgent", "0", "bulk", "2", "(not listed)", "1"])
    page.lists(".waiting-keys td", ["<b>", "2", "0", "1", "bob", "1", "1", "4"])
    page.go("consumer", stream="FAIR", consumer="fair", tab="pending")
    page.shows(".note", "3 messages to deliver after sequence 0. Up to sequence 3")
    app(app.js.delete_stream("FAIR"))
