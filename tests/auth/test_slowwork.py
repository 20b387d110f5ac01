"""Slow password checks: few at a time, queued fairly by host, and bounded."""

from __future__ import annotations

import pytest
from twisted.internet.defer import CancelledError, fail, succeed

from pubsub.auth.slowwork import IN_ALL, PARALLEL, PER_HOST, SlowWork, host_of
from pubsub.errors import AuthenticationFailed
from pubsub.interfaces import ConnectionAttempt


class Time:
    now = 100.0

    def __call__(self):
        return self.now


@pytest.fixture
def work(threads):
    threads.hold()
    return SlowWork(threads, Time())


def begin(work, host, count, done):
    for number in range(count):
        work.of(host)(lambda: None).addBoth(lambda _, n=number: done.append((host, n)))


def test_number_of_parallel_checks_is_limited(work, threads):
    done = []
    begin(work, "a", PARALLEL + 3, done)
    assert threads.calls == PARALLEL
    while threads.held:
        threads.go()
    assert [number for _, number in done] == list(range(PARALLEL + 3))


def test_hosts_take_turns(work, threads):
    done = []
    begin(work, "busy", PARALLEL + 5, done)
    begin(work, "other", 2, done)
    while threads.held:
        threads.go()
    assert [host for host, _ in done[PARALLEL:]] == [
        "busy", "other", "busy", "other", "busy", "busy", "busy",
    ]  # fmt: skip


def test_the_newest_checks_go_first_while_many_wait(work, threads):
    done = []
    begin(work, "busy", PARALLEL + PER_HOST, done)
    begin(work, "other", 1, done)
    while threads.held:
        threads.go()
    assert done[:3] == [("busy", 0), ("other", 0), ("busy", PARALLEL + PER_HOST - 1)]
    assert len(set(done)) == PARALLEL + PER_HOST + 1


def test_all_clients_behind_one_proxy_are_checked(work, threads, log):
    done = []
    begin(work, "proxy", 2000, done)
    assert (done, log) == ([], [])
    while threads.held:
        threads.go()
    assert sorted(done) == [("proxy", number) for number in range(2000)]


@pytest.mark.parametrize(("seconds", "checked"), [(0.002, 16), (0.02, 3), (0.1, 1)])
def test_a_thread_checks_a_crowd_without_waiting_for_the_reactor(threads, seconds, checked):
    threads.hold()
    time, done = Time(), []
    work = SlowWork(threads, time)

    def check():
        time.now += seconds
        raise ValueError

    for _ in range(100):
        work.of("proxy")(check).addErrback(done.append)
    threads.go()
    assert [each.type for each in done] == [ValueError] * checked


def test_results_and_failures_are_returned():
    assert SlowWork(lambda f, *a: succeed(f(*a)), Time()).of("a")(max, 1, 2).result == 2
    failed = SlowWork(lambda f, *a: fail(ZeroDivisionError()), Time()).of("a")(max)
    failed.addErrback(lambda failure: failure.check(ZeroDivisionError))
    assert failed.result is ZeroDivisionError


def test_excess_checks_of_one_host_are_refused(work, threads, log):
    refused, done = [], []
    begin(work, "a", PARALLEL + PER_HOST, done)
    for _ in range(3):
        work.of("a")(lambda: None).addErrback(lambda f: refused.append(f.value))
    assert [type(error) for error in refused] == [AuthenticationFailed] * 3
    assert log == ["Too many logins: refused 1 without a check, the last one from a"]
    begin(work, "b", 1, done)
    while threads.held:
        threads.go()
    assert len(done) == PARALLEL + PER_HOST + 1


def test_excess_checks_of_all_hosts_are_refused_and_logged_once_a_second(threads, log):
    threads.hold()
    time = Time()
    work = SlowWork(threads, time)
    for number in range(PARALLEL + IN_ALL):
        work.of(f"host {number}")(lambda: None)
    refused = []
    for number in range(5):
        work.of(f"late {number}")(lambda: None).addErrback(lambda f: refused.append(f.value))
    time.now += 1
    work.of("last")(lambda: None).addErrback(lambda f: refused.append(f.value))
    assert len(refused) == 6
    assert log[-1] == "Too many logins: refused 5 without a check, the last one from last"
    assert len(log) == 2
    connected = host_of(ConnectionAttempt({}, "1.2.3.4:5", connected=True))
    assert not work.of(connected)(lambda: None).called


def test_check_of_a_disconnected_client_is_skipped(work, threads):
    done = []
    begin(work, "a", PARALLEL, done)
    waiting = [work.of("a")(lambda: None) for _ in range(2)]
    for one in waiting:
        one.addErrback(lambda failure: failure.check(CancelledError))
        one.cancel()
        assert one.result is CancelledError
    while threads.held:
        threads.go()
    assert threads.calls == PARALLEL


def test_running_check_of_a_disconnected_client_keeps_its_place(work, threads):
    """Otherwise reconnecting would start any number of threads."""
    running = [work.of("a")(lambda: None) for _ in range(PARALLEL)]
    for one in running:
        one.addErrback(lambda failure: failure.check(CancelledError))
        one.cancel()
    done = []
    begin(work, "b", 1, done)
    assert threads.calls == PARALLEL
    threads.go()
    assert threads.calls == PARALLEL + 1
    while threads.held:
        threads.go()
    assert done == [("b", 0)]


def test_slow_work_is_shared_by_authenticators(threads):
    work = SlowWork(threads)
    assert SlowWork.on(work) is work
    assert SlowWork.on(threads) is not work
    assert work(max, 1, 2).result == 2


@pytest.mark.parametrize(
    ("peer", "host", "expected"),
    [
        ("1.2.3.4:5", "", "1.2.3.4"),
        ("1.2.3.4:5", "4.3.2.1", "4.3.2.1"),
        ("[::1]:5", "", "[::1]"),
        ("/run/socket", "", ""),
    ],
)
def test_host_is_the_proxied_or_the_peer_address(peer, host, expected):
    assert host_of(ConnectionAttempt({}, peer, host=host)) == expected
