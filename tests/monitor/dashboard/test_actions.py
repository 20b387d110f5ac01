"""An action does what its question says, to the thing that it names, while a colleague works."""

from __future__ import annotations

import pytest

from tests.monitor.dashboard.failed_jobs import COUNTS, fail, take
from tests.monitor.dashboard.one_server import app, page, server, tab
from tests.support.patience import wait_for

__all__ = ["app", "page", "server", "tab"]

SECOND = 10**9


def config(app, stream, consumer=""):
    subject = f"CONSUMER.INFO.{stream}.{consumer}" if consumer else f"STREAM.INFO.{stream}"
    return app.api(subject)["config"]


def update(app, stream, **changes):
    assert "error" not in app.api(f"STREAM.UPDATE.{stream}", **config(app, stream) | changes)


def bucket(app, name, **settings):
    made = app(app.js.create_key_value(bucket=name, history=2))
    update(app, f"KV_{name}", **settings)
    return made


def last(app, name, key):
    return app(app.js.get_last_msg(f"KV_{name}", f"$KV.{name}.{key}"))


# streams and consumers


def test_consumer_with_one_wildcard_filter_is_created_and_saved(page, app):
    app.stream("WILD")
    page.go("stream", stream="WILD")
    page.begin("New consumer", durable_name="c", filter_subjects="WILD.*")
    page.finish("Create")
    page.shows("#notice", "Created c")
    page.shows(".facts tr", "Pending0")
    page.begin("Edit", filter_subjects="WILD.a.>")
    page.finish("Save")
    assert page.text("#notice") == "Saved c"
    assert config(app, "WILD", "c")["filter_subject"] == "WILD.a.>"


def test_change_during_the_question_is_kept_and_the_form_can_still_succeed(page, app):
    app.stream("RACE", "a", "a")
    page.go("stream", stream="RACE")
    page.begin("Edit", max_msgs="1")
    page.click("Save")
    page.shows("dialog p", "This removes all but")
    update(app, "RACE", subjects=["RACE.>", "theirs"])
    page.click("Save")
    page.shows("dialog .problem", "RACE has changed since this form was opened: subjects")
    assert (app.messages("RACE"), page.value("subjects")) == (2, "RACE.> theirs")
    page.click("Save")
    page.shows("dialog p", "This removes all but")
    page.finish("Save")
    assert (app.messages("RACE"), config(app, "RACE")["subjects"]) == (1, ["RACE.>", "theirs"])


def test_change_of_a_consumer_during_the_question_is_kept(page, app):
    app.stream("RIVAL", retention="interest")
    app(app.js.add_consumer("RIVAL", durable_name="c"))
    app(app.js.publish("RIVAL.a"))
    page.go("consumer", stream="RIVAL", consumer="c")
    page.begin("Edit", filter_subjects="RIVAL.b.*")
    page.click("Save")
    page.shows("dialog p", "outside the new filter")
    app(app.js.add_consumer("RIVAL", durable_name="c", max_deliver=7))
    page.fails("Save", "c has changed since this form was opened: max_deliver")
    assert (app.messages("RIVAL"), config(app, "RIVAL", "c")["max_deliver"]) == (1, 7)


@pytest.mark.parametrize(
    ("section", "button"),
    [("stream", "Purge"), ("stream", "Delete"), ("stream", "Delete stream"),
     ("consumer", "Delete consumer"), ("consumer", "Pause"), ("stream", "Edit")],
)  # fmt: skip
def test_question_does_not_apply_to_a_successor_of_the_same_name(page, app, section, button):
    def create():
        app.api("STREAM.DELETE.HEIR")
        app.stream("HEIR", "a")
        app(app.js.add_consumer("HEIR", durable_name="c"))

    create()
    page.go(section, stream="HEIR", consumer="c")
    page.begin(button)
    create()
    page.fails("Save" if button == "Edit" else button.split()[0], "Nothing was")
    state = app.api("STREAM.INFO.HEIR")["state"]
    assert (state["messages"], state["consumer_count"]) == (1, 1)


def test_what_exists_is_not_reported_as_created(page, app):
    for section, parameters, button, values in [
        ("data", {}, "New stream", {"name": "SAME"}),
        ("stream", {"stream": "SAME"}, "New consumer", {"durable_name": "same"}),
        ("data", {"kind": "buckets"}, "New bucket", {"name": "same"}),
    ]:
        page.go(section, **parameters)
        page.begin(button, **values)
        page.finish("Create")
        page.go(section, **parameters)
        page.begin(button, **values)
        page.fails("Create", "exists already")


def test_commas_separate_subjects_but_an_existing_subject_stays_whole(page, app):
    page.go("data")
    page.begin("New stream", name="COLORS", subjects="red,green,blue")
    page.finish("Create")
    assert config(app, "COLORS")["subjects"] == ["red", "green", "blue"]
    update(app, "COLORS", subjects=["1,5"])
    page.begin("Edit", subjects="1,5 black, white")
    page.finish("Save")
    assert config(app, "COLORS")["subjects"] == ["1,5", "black", "white"]


def test_duplicate_window_follows_a_short_maximum_age(page, app):
    app.stream("BRIEF")
    page.go("stream", stream="BRIEF")
    page.begin("Edit", max_age="30s")
    page.click("Save")
    page.shows("dialog p", "older than 30s")
    page.finish("Save")
    assert config(app, "BRIEF")["duplicate_window"] == 30 * SECOND
    page.begin("Edit", duplicate_window="5s")
    page.finish("Save")
    assert config(app, "BRIEF")["duplicate_window"] == 5 * SECOND


def test_deliver_policies_have_their_start(page, app):
    app.stream("START", *"abc")
    starts = {"opt_start_seq": "3", "opt_start_time": "2001-02-03T04:05:06"}
    for name, policy, pending in (
        ("opt_start_seq", "by_start_sequence", 1),
        ("opt_start_time", "by_start_time", 3),
    ):
        page.go("stream", stream="START")
        page.begin("New consumer", durable_name=name)
        assert "Start" not in page.text("dialog .field span")
        # the start of another policy does not stay behind
        page.fill(deliver_policy="by_start_sequence", opt_start_seq="2")
        page.fill(deliver_policy=policy, **{name: starts[name]})
        assert page.text("dialog .field span").count("Start") == 1
        page.finish("Create")
        page.shows(".facts tr", f"Pending{pending}")


def test_wait_of_a_consumer_with_a_backoff_gives_a_reason(page, app):
    app.stream("SLOW")
    app(app.js.add_consumer("SLOW", durable_name="c", backoff=[1, 60], max_deliver=5))
    page.go("consumer", stream="SLOW", consumer="c")
    page.begin("Edit", ack_wait="5m")
    page.click("Save")
    page.shows("dialog .problem", "With a backoff, the wait for an acknowledgement is its first")
    assert page.value("backoff") == "1s 1m"
    page.fill(backoff="5m 10m")
    page.finish("Save")
    assert config(app, "SLOW", "c")["ack_wait"] == 300 * SECOND


def test_publish_to_a_stream_does_not_reach_another(page, app):
    app.stream("HERE")
    app.stream("THERE")
    page.go("stream", stream="HERE")
    page.begin("Publish", subject="THERE.a")
    page.fails("Publish", "HERE does not store THERE.a")
    assert app.messages("THERE") == 0


# keys


def test_bucket_without_a_number_of_revisions_keeps_one(page, app):
    page.go("data", kind="buckets")
    page.begin("New bucket", name="plain", max_msgs_per_subject="65")
    page.click("Create")
    page.shows("dialog .problem", "at most 64 revisions")
    page.fill(max_msgs_per_subject="")
    page.finish("Create")
    assert config(app, "KV_plain")["max_msgs_per_subject"] == 1
    page.go("stream", stream="KV_plain")
    for revisions in "", "65":
        page.begin("Edit", max_msgs_per_subject=revisions)
        page.fails("Save", "at least 1 and at most 64 revisions")


def test_edit_keeps_the_expiry_and_the_headers_of_a_key(page, app):
    bucket(app, "leases", allow_msg_ttl=True)
    app(app.js.publish("$KV.leases.k", b"old", headers={"Nats-TTL": "1h", "Type": "text"}))
    page.go("keys", bucket="leases")
    page.begin("Edit", payload="new")
    page.finish("Put")
    stored = last(app, "leases", "k")
    assert (stored.data, stored.headers["Nats-TTL"], stored.headers["Type"]) == (
        b"new",
        "1h",
        "text",
    )
    page.begin("Put a key", key="k")
    page.click("Put")
    page.shows("dialog p", "and its expiry after 1h")
    page.finish("Replace")
    assert "Nats-TTL" not in last(app, "leases", "k").headers


@pytest.mark.parametrize(
    ("value", "is_text"),
    [(b"a\r\nb\r\n", True), (b"\na\n", True), (b"a\r\nb\n", False), (b"\xff", False)],
)
def test_another_format_puts_the_same_bytes(page, app, value, is_text):
    revision = app(bucket(app, "formats").put("k", value))
    page.go("keys", bucket="formats")
    page.begin("Edit", format="Hex")
    assert bytes.fromhex(page.value("payload")) == value
    page.fill(format="Text")
    assert page.value("format") == ("Text" if is_text else "Hex")
    page.finish("Put")
    stored = last(app, "formats", "k")
    assert (stored.seq, stored.data) == (revision + 1, value)


def test_deleted_key_is_not_deleted_again(page, app):
    keys = bucket(app, "twice")
    app(keys.put("k", b"precious"))
    page.go("keys", bucket="twice", key="k")
    page.begin("Delete key")
    app(keys.delete("k"))
    page.fails("Delete", "deleted already")
    page.begin("Delete key")
    assert "deleted already" in page.text("dialog .problem")
    page.finish("Close")
    assert app(keys.get("k", 1)).value == b"precious"


def test_removal_of_a_key_is_reported_as_such(page, app):
    app(bucket(app, "told").put("k", b"v"))
    page.go("keys", bucket="told", key="k")
    for verb, result in ("Delete", "Deleted k"), ("Purge", "Purged k"):
        page.begin(f"{verb} key")
        page.finish(verb)
        assert page.text("#notice") == result


def test_refused_edit_shows_the_other_value_and_can_be_repeated(page, app):
    keys = bucket(app, "shared")
    app(keys.put("k", b"first"))
    page.go("keys", bucket="shared")
    page.begin("Edit", payload="mine")
    app(keys.put("k", b"theirs"))
    page.click("Put")
    page.lists("dialog .payload", ["theirs"])
    assert app(keys.get("k")).value == b"theirs"
    page.finish("Put")
    assert app(keys.get("k")).value == b"mine"


def test_key_of_a_mirror_is_edited_in_its_origin(page, app):
    keys = bucket(app, "origin")
    app(keys.put("k", b"old"))
    app.api("STREAM.CREATE.KV_copy", name="KV_copy", mirror={"name": "KV_origin"})
    wait_for(lambda: app.messages("KV_copy"))
    page.go("keys", bucket="copy")
    page.begin("Edit")
    assert page.value("payload") == "old"
    assert "changes its origin, origin" in page.text("dialog")
    page.fill(payload="new")
    page.finish("Put")
    assert app(keys.get("k")).value == b"new"


# dead letters


@pytest.mark.parametrize("move", [{}, {"pubsub.dead_letter_move": "false"}], ids=["moved", "kept"])
@pytest.mark.parametrize(("verb", "jobs"), [("Replay", 3), ("Delete", 0)])
def test_work_queue_has_each_replayed_job_once_and_no_deleted_one(page, app, move, verb, jobs):
    name = f"{verb}{len(move)}"
    app.stream(name, *"abc", retention="workqueue")
    app.stream(f"{name}_DEAD")
    metadata = {"pubsub.dead_letter_subject": f"{name}_DEAD.jobs", **move}
    app(app.js.add_consumer(name, durable_name="c", max_deliver=1, metadata=metadata))
    for job in [take(app, name) for _ in range(3)]:
        app(job.nak())
    wait_for(lambda: (app.messages(f"{name}_DEAD"), app.messages(name)) == (3, 3 * len(move)))
    page.go("stream", stream=f"{name}_DEAD")
    page.begin(verb, "#reasons")
    assert ("removes 3 original jobs" in page.text("dialog")) == bool(move)
    page.finish(verb)
    assert (app.messages(name), app.messages(f"{name}_DEAD")) == (jobs, 0)


def test_replay_adds_a_job_after_the_one_of_send_again_was_removed(page, app):
    app.stream("AGAIN", retention="workqueue")
    app.stream("AGAIN_DEAD")
    fail(app, "AGAIN", "c", "boom")
    page.go("stream", stream="AGAIN_DEAD")
    page.begin("Send again")
    page.finish("Send again")
    app(app.js.purge_stream("AGAIN"))
    page.lists(COUNTS, ["1"])
    page.begin("Replay")
    page.finish("Replay")
    assert (app.messages("AGAIN"), app.messages("AGAIN_DEAD")) == (1, 0)


# moving around


def test_text_typed_before_a_click_stays_in_its_section(page):
    page.go("connections")
    page.browser.run(
        "const search = document.querySelector('[type=search]'); search.value = 'late';"
        "search.dispatchEvent(new Event('input')); location.hash = 'accounts';"
        # the page has set its timer first, and a shorter one
        "new Promise(done => setTimeout(done, 400))"
    )
    assert page.browser.run("location.hash") == "#accounts"


def test_escape_leaves_the_search_field_and_keeps_its_text(page):
    page.go("connections")
    page.type("/ann", "Escape")
    page.browser.wait("location.hash.endsWith('search=ann') && !document.querySelector(':focus')")
    assert page.browser.run("document.querySelector('[type=search]').value") == "ann"


def test_messages_are_found_by_what_the_list_shows(page, app):
    app.stream("PASTED", *"aba")
    page.go("stream", stream="PASTED")
    page.fill(search="PASTED.a ", **{"from": "#2 "})
    page.click("Show")
    page.lists(".seq", ["#3"])
    page.go("search", stream="PASTED", text=" hello ")
    page.lists(".seq", ["#3", "#2", "#1"])


def test_followed_messages_hold_still_under_the_pointer_and_say_so(page, app):
    app.stream("STILL", "a")
    page.go("stream", stream="STILL", follow="1")
    page.point_at(".messages .danger")
    page.shows(".paused", "Updates wait")
    app(app.js.publish("STILL.b"))
    # the page sets its next timer first, and a shorter one
    page.browser.run("new Promise(done => setTimeout(done, 1200))")
    assert page.texts(".seq") == ["#1"]
    page.browser.point(0, 0)
    page.lists(".seq, .paused", ["#2", "#1"])


def test_enter_subscribes_to_the_new_subject(page, app):
    page.go("messages")
    for subject in "old", "new":
        page.fill(subject=subject)
        page.browser.run("document.querySelector('[name=subject]').focus()")
        page.type("", "Enter")
        page.shows(".note", "Waiting for messages")
    for subject in "old", "new":
        app(app.client.publish(subject))
    app(app.client.flush())
    page.lists(".messages b", ["new"])
    page.click("Stop")
    page.shows(".note", "Stopped after 1 message")


def test_back_closes_the_form_of_the_stream_that_it_leaves(page, app):
    for name in "FIRST", "SECOND":
        app.stream(name)
        page.go("stream", stream=name)
    page.begin("Edit")
    page.browser.run("history.back()")
    page.lists(".path b, dialog h2", ["FIRST"])


def test_link_with_a_full_stop_shows_the_table(page):
    page.go("connections", sort="age", ascending="1.", offset="0.")
    page.shows("tbody .first", "dashboard")
