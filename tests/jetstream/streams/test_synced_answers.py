"""A publisher gets its answer when the sync has ended, in order with all other answers."""

import errno

import pytest

from pubsub.jetstream.extensions import COMPILED
from pubsub.jetstream.store.files import commit
from pubsub.jetstream.store.files.store import FileStore
from pubsub.router.native.backend import NativeBackend
from tests.jetstream.store.files.syncs import Syncs
from tests.jetstream.world import Received, World

pytestmark = pytest.mark.skipif(not COMPILED, reason="not compiled: pip install -e .")


class Site:
    """The streams S and T with a message each. A sync ends when the test says so."""

    def __init__(self, path, syncs):
        self.syncs, self.got = syncs, []
        self.store = FileStore(str(path), syncs.clock, syncs.in_thread)
        self.world = World(files=lambda clock: self.store, clock=syncs.clock)
        self.client = self.world.internal_client("A")
        for name in "TS":
            self.call(f"STREAM.CREATE.{name}", f'{{"name":"{name}"}}')
            self.publish(name)
            self.finish()
        self.stream = self.world.jetstream.accounts["A"].streams["S"].stream
        self.client.subscribe(b"got.>", self._received)

    def _received(self, message):
        self.got.append(Received.of(message))

    def publish(self, subject="S", payload="", reply=b"got.answer"):
        self.client.publish(subject.encode(), payload.encode(), reply)
        self.world.advance()

    def call(self, subject, payload=""):
        self.publish(f"$JS.API.{subject}", payload, b"other")
        self.finish()

    def finish(self):
        for _ in range(3):
            self.syncs.end_all()
            self.world.advance()

    def seqs(self):
        return [each.json["seq"] for each in self.got]


@pytest.fixture
def site(tmp_path, monkeypatch):
    syncs = Syncs()
    monkeypatch.setattr(commit, "DiskThreads", lambda *_: syncs)
    monkeypatch.setattr(World, "backend", NativeBackend())
    site = Site(tmp_path, syncs)
    yield site
    site.world.jetstream.close()
    site.finish()


def test_each_answer_comes_once_and_right_after_its_sync(site):
    for seq in (2, 3, 4):
        site.publish()
        assert site.seqs() == [*range(2, seq)]
        site.finish()
    assert site.seqs() == [2, 3, 4]
    assert site.stream.context.visible == 4


@pytest.mark.parametrize("error", [errno.EIO, 0])
def test_a_sync_that_fails_or_cannot_be_trusted_confirms_nothing(site, error):
    site.publish()
    if not error:
        site.store._group.distrust(site.stream.store.log.directory, OSError(errno.EIO, "EIO"))
    site.syncs.end(error)
    site.finish()
    assert [each.json["error"]["err_code"] for each in site.got] == [10077]


@pytest.mark.parametrize("earlier", "ST")
def test_an_earlier_sync_confirms_no_later_message(site, earlier):
    site.publish(earlier)
    site.publish()
    site.syncs.end()
    site.world.advance()
    assert [each.json for each in site.got] == [{"stream": earlier, "seq": 2}]
    site.finish()
    assert len(site.got) == 2


@pytest.mark.parametrize("during_the_sync", [False, True])
def test_consumers_get_the_message(site, during_the_sync):
    if during_the_sync:
        site.publish()
    config = '{"deliver_subject":"got.c","mem_storage":true}'
    site.call("CONSUMER.CREATE.S.c", f'{{"stream_name":"S","config":{config}}}')
    if not during_the_sync:
        site.publish()
        site.finish()
    assert sorted(each.subject for each in site.got) == ["S", "S", "got.answer"]


def test_a_request_during_the_sync_gets_its_answer_afterwards(site):
    site.publish()
    site.publish("$JS.API.STREAM.INFO.S")
    assert not site.got
    site.finish()
    assert [each.json.get("seq") for each in site.got] == [2, None]


def test_a_republished_message_is_neither_overtaken_nor_lost(site):
    site.call("STREAM.UPDATE.S", '{"name":"S","republish":{"src":"S","dest":"got.again"}}')
    site.publish()
    site.finish()
    assert [each.subject for each in site.got] == ["got.again", "got.answer"]


def test_a_publisher_in_the_process_can_go_on_from_its_answer(site):
    def go_on(message):
        if Received.of(message).json["seq"] < 5:
            site.client.publish(b"S", b"", b"got.answer")

    site.client.subscribe(b"got.answer", go_on)
    site.publish()
    for last in range(2, 6):
        site.syncs.end()
        site.world.advance()
        assert site.seqs() == [*range(2, last + 1)]


def test_a_stream_that_is_deleted_during_the_sync_answers_once(site):
    site.publish()
    site.call("STREAM.DELETE.S")
    assert site.seqs() == [2]


def test_a_cancelled_answer_is_not_sent_and_displaces_no_later_call(site):
    commits, called = site.stream.context.commits, []
    site.publish()
    commits.stop()
    commits.after(lambda: called.append(True))
    site.finish()
    assert (site.got, called) == ([], [True])
