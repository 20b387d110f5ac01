"""``pubsub-admin replay`` with running servers. ``tests/replay`` has the rules and the faults."""

from __future__ import annotations

import os
import shutil
import signal
import socket
import subprocess
import sys
from base64 import b64decode
from contextlib import closing

import pytest

from pubsub.admin.main import main
from pubsub.testing.child import ChildServer
from tests.jetstream.processes.clients import Site
from tests.monitor.dashboard.page import Application
from tests.support.overload import Overload
from tests.support.patience import PATIENCE, wait_for

CONFIG = """
max_payload: 4096, no_auth_user: ann
authorization { timeout: 60, users: [
  { user: ann, password: p }
  { user: keeper, password: p, permissions { publish { deny: "$JS.API.STREAM.MSG.DELETE.*" } } }
  { user: mute, password: p, permissions { publish: "$JS.API.>" } }
  { user: least, password: p, permissions { subscribe: "_INBOX.>", publish: [
      "$JS.API.INFO", "$JS.API.STREAM.INFO.*", "$JS.API.STREAM.MSG.*.D"
      "$JS.API.CONSUMER.LIST.S", "S.a"
  ] } }
  { user: granted, password: p, permissions {
      publish: "S.a", streams { D { read: ">" }, S { read: ">", consume: c } }
  } }
] }
"""
COMMAND = sys.executable, "-c", "import sys, pubsub.admin.main as m; sys.exit(m.main())", "replay"


@pytest.fixture(scope="module")
def overload(tmp_path_factory):
    return Overload(tmp_path_factory.mktemp("overload"), every=2)


@pytest.fixture(scope="module")
def server(tmp_path_factory, overload):
    directory = tmp_path_factory.mktemp("server")
    with ChildServer(directory, CONFIG, (), overload.command, jetstream=True) as server:
        yield server


def create_queue(app):
    app.stream("S")
    app.stream("D")
    app(app.js.add_consumer("S", durable_name="c"))


@pytest.fixture
def app(server, overload):
    with closing(Application(server.url)) as app:
        create_queue(app)
        yield app
        overload.end()
        for name in "SD":
            app(app.js.delete_stream(name))


@pytest.fixture
def replay(server, capsys):
    def replay(*flags, url=server.url):
        return main(["replay", "--server", url, *map(str, flags)]), "".join(capsys.readouterr())

    return replay


def add_letters(app, *reasons):
    for reason in reasons:
        fields = {"Reason": reason, "Stream": "S", "Subject": "S.a", "Consumer": "c"}
        app(
            app.js.publish(
                "D.a", b"job", headers={f"Dead-Letter-{k}": v for k, v in fields.items()}
            )
        )


def counts(app):
    return app.messages("S"), app.messages("D")


def test_a_dry_run_counts_by_reason_and_flags_select(app, replay):
    add_letters(app, "KeyError: 'x'", "\x1b[2Jlate", "KeyError: 'x'", "KeyError: 'x'")
    assert replay("D", "--dry-run")[1].splitlines() == [
        "Dead letters in D: 4 selected",
        "        3  KeyError: 'x'",
        "        1  ?[2Jlate",
        "Jobs for S: 4",
    ]
    for flags in (
        "--until 1h",
        "--since 2200-01-01",
        "--until 1960-01-01T00:00:00Z",
        "--subject S.b",
    ):
        assert replay("D", *flags.split()) == (0, "Dead letters in D: 0 selected\n")
    assert counts(app) == (0, 4)
    assert replay("D", "--reason", "KeyError", "--seq", "2-", "--since", "1h")[0] == 0
    assert counts(app) == (2, 2)
    assert (replay("D", "--seq", "1", "--keep")[0], counts(app)) == (0, (3, 2))
    assert "Replayed: 2, of which 1 had been sent before" in replay("D", "--keep")[1]
    assert counts(app) == (4, 2)
    # the jobs of a trial may be gone, so they do not count for letters that are removed
    assert (replay("D")[0], counts(app)) == (0, (6, 0))


@pytest.mark.parametrize(
    "flags",
    ["D.x", "D --rate 0", "D --rate nan", "D --seq 3-2", "D --seq x", "D --since soon",
     "D --reason=", "D --subject a..b", "D --since 1h --until 2h", "D --from-backup missing"],
)  # fmt: skip
def test_invalid_flags_are_refused(replay, flags):
    assert replay(*flags.split())[0] == 2


def test_it_asks_before_another_consumer_gets_the_jobs(app, replay, monkeypatch):
    add_letters(app, "x", "x")
    app(app.js.add_consumer("S", durable_name="audit"))
    code, text = replay("D")
    assert (code, "S > audit" in text, "--yes" in text, counts(app)) == (2, True, True, (0, 2))
    keyboard, terminal = os.openpty()
    with open(keyboard, "wb", 0) as keys, open(terminal) as stdin:
        monkeypatch.setattr(sys, "stdin", stdin)
        for answer, result in (b"\n", (1, (0, 2))), (b"y\n", (0, (1, 1))):
            keys.write(answer)
            assert (replay("D", "--seq", "1")[0], counts(app)) == result
    assert (replay("D", "--yes")[0], counts(app)) == (0, (2, 0))


@pytest.mark.parametrize(
    ("user", "denied"),
    [
        ("least", ""),
        ("keeper", "no permission to publish to $JS.API.STREAM.MSG.DELETE.D"),
        ("mute", "no permission to publish to S.a"),
        ("granted", "cannot remove letters from D: permission denied"),
    ],
)
def test_a_missing_permission_is_named_and_changes_nothing(app, replay, monkeypatch, user, denied):
    add_letters(app, "x")
    monkeypatch.setenv("PUBSUB_USER", user)
    monkeypatch.setenv("PUBSUB_PASSWORD", "p")
    code, text = replay("D")
    assert (code, counts(app)) == ((1, (0, 1)) if denied else (0, (1, 0)))
    assert denied in text if denied else "permission" not in text


@pytest.mark.parametrize("is_terminal", [False, True])
def test_progress_is_a_bar_on_a_terminal_and_otherwise_lines(app, replay, monkeypatch, is_terminal):
    add_letters(app, *"abc")
    monkeypatch.setattr("pubsub.admin.replay.command._LOG_INTERVAL", 0)
    monkeypatch.setattr("pubsub.admin.replay.driver._POLL_INTERVAL", 1e-6)
    monkeypatch.setattr(sys.stderr, "isatty", lambda: is_terminal)
    text = replay("D", "--rate", 19)[1]
    assert ("Reading: 3 selected\n" in text) == ("Replaying: 2 of 3\n" in text) != is_terminal
    assert ("Replaying:  67%|" in text) == ("|, 2 of 3" in text) == is_terminal
    assert text.endswith(" \r") == is_terminal


def test_refused_requests_are_retried(app, replay, overload):
    add_letters(app, *"abc")
    overload.refuse()
    assert replay("D")[0] == 0
    overload.end()
    assert counts(app) == (3, 0)
    assert {"stream_msg_get D", "stream_msg_delete D", "consumer_list S"} <= {*overload.refused}


def test_repeated_headers_survive_and_jobs_that_the_client_cannot_send_stay(app, replay, server):
    with socket.create_connection((server.host, server.port)) as raw:
        raw.sendall(b'CONNECT {"headers":true}\r\n')
        for lines, size in (b"A: \xff", 1), (b"A", 1), (b"A: 1", 4020), (b"A: 1\r\nA: 2", 1):
            block = (
                b"NATS/1.0\r\nDead-Letter-Stream: S\r\nDead-Letter-Subject: S.a\r\n%b\r\n\r\n"
                % lines
            )
            body = block + b"\xff" * size
            raw.sendall(b"HPUB D.a %d %d\r\n%b\r\n" % (len(block), len(body), body))
        wait_for(lambda: counts(app) == (0, 4))
    code, text = replay("D", "--yes")
    assert (code, counts(app)) == (1, (1, 3))
    assert "not UTF-8 (sequence 1, 2)" in text
    assert "max_payload (sequence 3)" in text
    job = app.api("STREAM.MSG.GET.S", seq=1)["message"]
    assert (b64decode(job["hdrs"]) + b64decode(job["data"])).endswith(b"A: 1\r\nA: 2\r\n\r\n\xff")


@pytest.mark.parametrize("number", [signal.SIGKILL, signal.SIGINT])
def test_a_second_run_completes_one_that_was_ended(app, replay, server, number):
    add_letters(app, *"abc")
    words = [*COMMAND, "-s", server.url, "D", "--rate", "0.001"]
    with subprocess.Popen(words, stdout=subprocess.PIPE, text=True) as process:
        try:
            wait_for(lambda: app.messages("S"))
        finally:
            process.send_signal(number)
        output = process.communicate(timeout=PATIENCE)[0]
    assert ("--seq 2-3" in output) == (number == signal.SIGINT)
    assert (replay("D")[0], counts(app)) == (0, (3, 0))


@pytest.mark.interop
@pytest.mark.skipif(not shutil.which("nats"), reason="needs the nats command")
def test_a_delayed_job_in_a_backup_keeps_its_schedule(app, replay, server, tmp_path):
    app.stream("LATER", allow_msg_schedules=True)
    headers = {"Nats-Schedule": "@at 2100-01-01T00:00:00Z", "Nats-Schedule-Target": "LATER.now"}
    app(app.js.publish("LATER.a", b"job", headers=headers))
    words = ["nats", "--no-context", "-s", server.url, "backup", "stream", "LATER", tmp_path / "b"]
    subprocess.run([*words, "--timeout=30s"], check=True, timeout=PATIENCE)
    app(app.js.purge_stream("LATER"))
    assert replay("LATER", "--yes", "--from-backup", tmp_path / "b")[0] == 0
    assert app(app.js.get_msg("LATER", 2)).headers.items() >= headers.items()


@pytest.mark.interop
@pytest.mark.skipif(not shutil.which("nats"), reason="needs the nats command")
@pytest.mark.parametrize(
    ("kind", "setting"),
    [("auto", ""), ("auto", "backup_format: 2.9"), ("newer", ""), ("debian", "")],
)
def test_a_backup_undoes_a_purge_and_newer_messages_stay(replay, tmp_path, kind, setting):
    with Site(tmp_path) as site:
        site.start("a", kind, f'jetstream {{ store_dir: "{tmp_path}/store", {setting} }}\n')
        url, backup = f"nats://127.0.0.1:{site.servers['a'].port}", tmp_path / "backup"
        app = site.enter_context(closing(Application(url)))
        create_queue(app)
        for number in "123456":
            app(app.js.publish("S.a", number.encode(), headers={"Nats-Msg-Id": number}))
        app(app.js.purge_stream("S", seq=2))
        app(app.js.delete_msg("S", 3))
        words = ["nats", "--no-context", "-s", url, "backup", "account", backup, "--force"]
        subprocess.run([*words, "--timeout=30s"], check=True, timeout=PATIENCE)
        app(app.js.purge_stream("S", seq=5))
        app(app.js.publish("S.a", b"new"))

        (archive,) = backup.glob("S/*.s2")
        for damaged in archive.read_bytes()[:-20], b"", b"not a backup":
            (tmp_path / "damaged").write_bytes(damaged)
            code, text = replay("S", "--yes", "--from-backup", tmp_path / "damaged", url=url)
            assert (code, "not a valid backup" in text) == (1, True)
        assert (replay("S", "--from-backup", backup, url=url)[0], counts(app)) == (2, (3, 0))
        for path in backup, backup / "S":
            code, text = replay("S", "--yes", "--from-backup", path, "--seq", "1-5", url=url)
            assert (code, "2 selected, and 1 still in S" in text, counts(app)) == (0, True, (5, 0))
        found = [app(app.js.get_msg("S", seq)).data for seq in range(5, 10)]
        assert found == [b"5", b"6", b"new", b"2", b"4"]
        add_letters(app, *"ab")
        assert (replay("D", url=url)[0], counts(app)) == (0, (7, 0))
