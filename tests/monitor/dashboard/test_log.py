"""The end of the log."""

from __future__ import annotations

import pytest
from twisted.logger import ILogObserver, Logger, LogPublisher
from zope.interface.verify import verifyObject

from pubsub.monitor.dashboard.log import KEPT_LINES, LogTail, NewLines
from tests.support.finished import finished


@pytest.fixture
def publisher() -> LogPublisher:
    return LogPublisher()


@pytest.fixture
def log(publisher: LogPublisher) -> Logger:
    return Logger("pubsub.test", observer=publisher)


def test_viewer_gets_each_line_once(publisher: LogPublisher, log: Logger) -> None:
    tail = LogTail(publisher)
    verifyObject(ILogObserver, tail)
    log.info("too early")
    tail.start()
    tail.start()
    log.warn("The disk is {how}", how="full")
    lines = NewLines(tail)
    ((line,),) = finished(lines.update()).values()
    assert (line["level"], line["text"]) == ("WRN", "The disk is full")
    log.error("x" * 2000)
    assert [len(line["text"]) for line in finished(lines.update())["lines"]] == [1000]
    assert finished(lines.update()) == {"lines": []}


def test_traces_and_secrets_are_left_out(publisher: LogPublisher, log: Logger) -> None:
    tail = LogTail(publisher)
    tail.start()
    log.debug("a message")
    log.info("<<- PUB", trace=True)
    log.info('CONNECT {"pass":"secret"}')
    assert len(tail.lines) == 1
    assert "secret" not in tail.lines[0]["text"]


def test_number_of_lines_is_limited_and_nothing_is_kept_without_viewers(
    publisher: LogPublisher, log: Logger
) -> None:
    tail = LogTail(publisher)
    tail.start()
    for number in range(KEPT_LINES + 5):
        log.info("{number}", number=number)
    assert (len(tail.lines), tail.lines[0]["text"]) == (KEPT_LINES, "5")
    tail.stop()
    tail.stop()
    log.info("too late")
    assert not tail.lines
