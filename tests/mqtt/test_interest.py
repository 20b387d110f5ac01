"""The interest that a session store announces to other domains."""

from __future__ import annotations

from random import Random

from twisted.internet.task import Clock

from pubsub.interfaces import RouterSettings
from pubsub.mqtt.store.interest import MOST_PATTERNS, SessionInterest
from pubsub.router.python.backend import PythonBackend
from pubsub.router.reserved import ALL_MESSAGES


def test_a_bounded_number_of_patterns_covers_all_filters() -> None:
    router = PythonBackend().create(RouterSettings())
    interest, random = SessionInterest(router, "$G", Clock()), Random(1)
    filters = [b"fleet.%d.set.%d" % (n % 5, n) for n in range(1500)]
    filters += [b"fleet.1.>", b"data.alarm.*", b"x." * 20 + b"y", b"long." + b"y" * 999]
    filters += [b"flat%d" % n for n in range(10)]
    random.shuffle(filters)

    def is_wanted(subject: bytes) -> bool:
        return interest.has_interest(b"$MQTT.msgs." + subject.rstrip(b".>").replace(b"*", b"z"))

    interest.count(filters[0], 1)
    assert not interest.entrances()
    interest.start()
    for each in filters[1:]:
        interest.count(each, 1)
    assert len(interest.entrances()) <= MOST_PATTERNS
    assert not is_wanted(b"data.reading")
    for each in (b"*", b"*.>"):
        interest.count(each, 1)
        assert not {it.subject for it in interest.entrances()} & {*ALL_MESSAGES}
        interest.count(each, -1)
    random.shuffle(filters)
    for each in filters:
        assert is_wanted(each)
        interest.count(each, -1)
    assert not interest.entrances()
