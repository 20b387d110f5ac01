"""Topics and filters as subjects."""

from __future__ import annotations

import itertools

import pytest

from pubsub.router.subjects import is_valid_literal
from pubsub.wire.mqtt.reasons import MqttFault
from pubsub.wire.mqtt.topics import parse_filter, to_subject, to_topic


def test_subjects_are_those_of_nats_server() -> None:
    topics = b"a/b /a a/ a//b / a.b a./b a/.b".split()
    assert b" ".join(map(to_subject, topics)) == b"a.b /.a a./ a./.b /./ a//b a//.b a.//b"


def test_each_awkward_topic_has_a_literal_subject_of_its_own() -> None:
    assert to_subject(b"a b/*") == b"a/20b./2A"
    for length in range(1, 5):
        for topic in map(bytes, itertools.product(b"/. *>20", repeat=length)):
            assert is_valid_literal(to_subject(topic))
            assert to_topic(to_subject(topic)) == topic


@pytest.mark.parametrize("subject", b"a.+ # \xff a/b / /41 a.* a..b /00".split())
def test_other_subjects_have_no_topic(subject: bytes) -> None:
    assert to_topic(subject) is None


@pytest.mark.parametrize("text", b"a+ +a a# #/a ++ $share/g $share//a $share/+/a".split())
def test_invalid_filters_are_refused(text: bytes) -> None:
    with pytest.raises(MqttFault, match="invalid filter"):
        parse_filter(text)


def test_filters_match_as_the_standard_says() -> None:
    topics = b"a a/ a/b a/b/c /a $a/b *".split()
    for text, expected in {
        b"#": b"a a/ a/b a/b/c /a *",
        b"a/#": b"a a/ a/b a/b/c",
        b"+/+": b"a/ a/b /a",
        b"$a/+": b"$a/b",
        b"*": b"*",
    }.items():
        wanted = parse_filter(text)
        assert [each for each in topics if wanted.matches(to_subject(each))] == expected.split()


def test_a_shared_subscription_is_a_queue_group() -> None:
    assert parse_filter(b"$share/g h/a/#") == (b"a.>", b"g%20h/a.>")
