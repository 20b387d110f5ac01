"""Failed jobs in a real browser, and the socket on which the server runs a replay for it."""

from __future__ import annotations

import json
from contextlib import ExitStack

import pytest
from websockets.exceptions import ConnectionClosed, InvalidStatus
from websockets.sync.client import connect

from pubsub.testing.logged import logged_exception
from tests.monitor.dashboard.failed_jobs import COUNTS, fail, take
from tests.monitor.dashboard.one_server import DENIED, MARKUP, PASSWORD, app, page, server, tab
from tests.support.patience import PATIENCE, wait_for

__all__ = ["app", "page", "server", "tab"]

#: One deletion seems unanswered, so that the server retries it until it has been told to stop.
HOLD_DELETIONS = """
import(new URL("replay.js", document.querySelector("script[type=module]").src)).then(({Replay}) => {
  const { perform, report } = Replay.prototype;
  Replay.prototype.perform = async function (request) {
    if (!request.body?.no_erase || request.body.seq != 1) return perform.call(this, request);
    await new Promise((resolve) => setTimeout(resolve, 50));
    return { error: { kind: "unanswered", description: "no answer" } };
  };
  Replay.prototype.report = function (fields) {
    if (this.isStopping) Object.assign(Replay.prototype, { perform, report });
    return report.call(this, fields);
  };
})
"""


def test_a_group_is_replayed_or_deleted_and_its_reason_stays_text(page, app):
    app.stream("Q", retention="workqueue")
    app.stream("Q_DEAD")
    fail(app, "Q", "other", MARKUP)
    fail(app, "Q", "c", *(f"KeyError: {MARKUP}{n}" for n in range(8)), MARKUP, MARKUP, f"{MARKUP}é")
    page.go("overview")
    page.shows("#health h2", "Jobs are failing")
    page.click("SHOP › Q › c")
    page.lists(COUNTS, ["8", "2", "1"])
    assert page.texts("#reasons .first") == ["KeyError: …", MARKUP, f"{MARKUP}é"]
    page.begin("Replay")
    page.finish("Cancel")
    assert app.messages("Q") == 0
    page.begin("Replay")
    assert ("8 jobs to Q" in page.text("dialog"), page.text("dialog .remark")) == (True, "")
    page.finish("Replay")
    page.lists(COUNTS, ["2", "1"])
    assert [take(app, "Q").data for _ in range(8)] == [b"\xff%d" % n for n in range(8)]
    page.begin("Delete", "#reasons")
    assert page.text("dialog b") == MARKUP
    # a letter that arrives after the question stays
    fail(app, "Q", "c", MARKUP)
    page.finish("Delete")
    page.lists(COUNTS, ["1", "1"])
    page.go("stream", stream="Q_DEAD")
    page.lists(COUNTS, ["2", "1"])
    page.begin("Replay all")
    page.finish("Replay")
    page.shows("#reasons", "0 letters")
    assert (app.messages("Q"), app.messages("Q_DEAD")) == (11, 0)


def test_a_group_has_the_warnings_of_the_command_and_the_permissions_of_the_user(page, app):
    app.stream("R")
    app.stream("R_DEAD")
    fail(app, "R", "c", "boom")
    app(app.js.add_consumer("R", durable_name="audit"))
    page.go("stream", stream="R_DEAD")
    page.begin("Replay")
    assert "R > audit will receive" in page.text("dialog .remark")
    page.finish("Cancel")
    page.log_in("reader")
    for verb in "Replay", "Delete":
        page.go("stream", stream="R_DEAD")
        page.begin(verb, "#reasons")
        page.fails(verb, DENIED)
    assert (app.messages("R"), app.messages("R_DEAD")) == (1, 1)


def test_a_run_shows_its_progress_and_stop_ends_it_after_the_batch(page, app):
    app.stream("P", retention="workqueue")
    app.stream("P_DEAD")
    app(app.js.add_consumer("P", durable_name="c"))
    fields = {"Reason": "boom", "Stream": "P", "Subject": "P.a", "Consumer": "c"}
    headers = {f"Dead-Letter-{name}": value for name, value in fields.items()}
    for _ in range(260):
        app(app.client.publish("P_DEAD.jobs", b"job", headers=headers))
    wait_for(lambda: app.messages("P_DEAD") == 260)
    page.go("stream", stream="P_DEAD")
    page.lists(COUNTS, ["260"])
    page.begin("Replay")
    page.browser.run(HOLD_DELETIONS)
    page.click("Replay")
    page.shows("dialog [role=status]", "256 of 260.")
    page.finish("Stop")
    assert page.text("#notice") == "Replayed 256 dead letters; stopped with 4 left"
    assert (app.messages("P"), app.messages("P_DEAD")) == (256, 4)


def test_jobs_in_flight_show_their_attempt_and_when_a_retry_is_due(page, app):
    app.stream("F", *"abc")
    config = {"metadata": {"pubsub.retry_delays": "1ms,2h"}, "max_deliver": 4, "ack_wait": 600}
    app(app.js.add_consumer("F", durable_name="c", **config))
    first, second, _ = (take(app, "F") for _ in range(3))
    app(second.ack_sync(PATIENCE))
    app(first.nak())
    app(app.client.request(take(app, "F").reply, b"-NAK", PATIENCE))
    page.go("consumer", stream="F", consumer="c", tab="delivered")
    running, done, waiting = page.texts("li:has(.seq) .attempt")
    assert running.startswith("Attempt 1 of 4 · times out at ")
    assert done == "Not in flight"
    assert waiting.startswith("Attempt 2 of 4 has failed · retry due at ")
    assert ", in 1h 5" in waiting


def test_the_socket_needs_a_login_is_bounded_and_ends_with_the_login(server):
    def open_socket(query):
        url = f"{server.http_url.replace('http', 'ws')}/dashboard/login?{query}"
        return stack.enter_context(
            connect(url, origin=server.http_url, proxy=None, open_timeout=PATIENCE)
        )

    def log_in(login, user="ann"):
        login.send(f"CONNECT {json.dumps({'user': user, 'pass': PASSWORD})}\r\nPING\r\n".encode())
        while b"PONG" not in login.recv(PATIENCE):
            pass

    with ExitStack() as stack:
        login = open_socket("page=a")
        for query in "replay=1", "page=b&replay=1", "page=a&replay=1":
            with pytest.raises(InvalidStatus, match="403"):
                open_socket(query)
        log_in(login)
        *sockets, idle = (open_socket("page=a&replay=1") for _ in range(4))
        with pytest.raises(InvalidStatus, match="429"):
            open_socket("page=a&replay=1")
        for name, user in ("c", "ann"), ("d", "ann"), ("e", "reader"):
            log_in(open_socket(f"page={name}"), user)
        for _ in range(4):
            open_socket("page=c&replay=1")
        with pytest.raises(InvalidStatus, match="429"):
            open_socket("page=d&replay=1")
        open_socket("page=e&replay=1")
        inputs = [b"[1]\n"], [b"{}\n{}\n"], [b" " * 65537] * 4
        for socket, frames in zip(sockets, inputs, strict=True):
            for frame in frames:
                socket.send(frame)
            with pytest.raises(ConnectionClosed):
                [socket.recv(PATIENCE) for _ in range(2)]
        login.close()
        with pytest.raises(ConnectionClosed):
            idle.recv(PATIENCE)
        log_in(open_socket("page=b"))
        order = {"holder": "D", "filter": ">", "selection": {}, "max_payload": 1}
        for change in {}, {"holder": "D" * 5000}, {"filter": "a" * 5000}, {"filter": ["a"]}:
            socket = open_socket("page=b&replay=1")
            socket.send(json.dumps(order | change | {"sends": 1, "removes": 1}).encode() + b"\n")
            assert ("error" in json.loads(socket.recv(PATIENCE))) == bool(change)
    assert not logged_exception(server.log)
