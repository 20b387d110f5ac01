"""A replay of a backup brings back the keys of a bucket, and never replaces a newer value."""

from __future__ import annotations

import pytest

from pubsub.admin.replay.backups import BackupLetters
from pubsub.replay.letters import LetterSelection
from pubsub.replay.requests import JobPublish, ReplayFailed, ReplayRequests
from pubsub.replay.run import LetterReplay
from tests.replay.queues import Queue

_MARKERS = {"del": ["KV-Operation: DEL"], "purge": ["KV-Operation: PURGE", "Nats-Rollup: sub"]}


class Bucket(Queue):
    """A stream with one key."""

    def __init__(self, directory, name="KV_b", **config):
        super().__init__()
        self.name, self.directory = name, directory
        self.stream(name, "key", allow_rollup_hdrs=True, **config)

    def change(self, words):
        """Put values or markers; ``lose`` purges the stream."""
        for word in words.split():
            self.advance(0.01)
            if word == "lose":
                self.request(f"STREAM.PURGE.{self.name}")
            else:
                assert "seq" in self.publish("key", word.encode(), *_MARKERS.get(word, ()))

    def back_up(self, name="backup"):
        chunks = self.listen(name)
        self.request(f"STREAM.SNAPSHOT.{self.name}", {"deliver_subject": name})
        self.advance(1)
        (self.directory / name).write_bytes(b"".join(each.payload for each in chunks))

    def restore(self, name="backup"):
        requests = ReplayRequests(lambda: self.now)
        source = BackupLetters(requests, self.name, 2**20, self.directory / name)
        run = LetterReplay(source, LetterSelection(), removes=False)
        self.drive(run.survey())
        self.drive(run.run())
        assert not run.skipped.counts
        return run

    def history(self):
        return " ".join(each.payload.decode() for each in self.messages(self.name))


@pytest.mark.parametrize(
    ("name", "history", "before", "after", "expected"),
    [
        ("KV_b", 1, "a b", "new", "new"),
        ("LAST", 1, "a b", "new", "new"),
        ("KV_b", 3, "a b", "x y z", "x y z"),
        ("KV_b", 3, "a b", "lose new", "new"),
        ("KV_b", 3, "a b c", "lose", "a b c"),
        ("KV_b", 3, "a b", "purge", "purge a b"),
        ("KV_b", 1, "a b", "del", "b"),
        ("KV_b", 3, "a del", "lose", "a del"),
        ("KV_b", 1, "a del", "new", "new"),
        ("KV_b", 3, "a b c", "del", "b c del"),
        ("KV_b", 2, "a del", "del", "del del"),
        # without keys, the messages follow the newer ones
        ("LOG", 3, "a b", "lose new", "new a b"),
    ],
)
def test_only_lost_values_return(tmp_path, name, history, before, after, expected):
    bucket = Bucket(tmp_path, name, max_msgs_per_subject=history)
    bucket.change(before)
    bucket.back_up()
    bucket.change(after)
    bucket.restore()
    assert bucket.history() == expected


@pytest.mark.parametrize("order", [("old", "new"), ("new", "old"), ("new", "new")])
def test_the_later_of_two_backups_wins_also_after_the_duplicate_window(tmp_path, order):
    bucket = Bucket(tmp_path, max_msgs_per_subject=1)
    for name in "old", "new":
        bucket.change(name)
        bucket.back_up(name)
    bucket.change("lose")
    runs = [(bucket.advance(200), bucket.restore(name))[1] for name in order]
    assert (bucket.history(), runs[1].done) == ("new", order[0] == "old")


@pytest.mark.parametrize("has_condition", [True, False])
def test_a_put_just_before_the_replayed_one_stays(tmp_path, has_condition):
    bucket = Bucket(tmp_path, max_msgs_per_subject=1)
    bucket.change("old")
    bucket.back_up()
    bucket.change("lose")

    def network(request):
        if isinstance(request, JobPublish):
            bucket.change("new")
            kept = [each for each in request.headers if has_condition or b"-Last-" not in each]
            request = request._replace(headers=kept)
        return bucket.perform(request)

    bucket.network = network
    run = bucket.restore()
    assert (bucket.history(), run.source.outdated) == (("new", 1) if has_condition else ("old", 0))


@pytest.mark.parametrize(("name", "config"), [("OBJ_b", {}), ("N", {"allow_msg_counter": True})])
def test_objects_and_counters_are_refused(tmp_path, name, config):
    bucket = Bucket(tmp_path, name, **config)
    bucket.back_up()
    with pytest.raises(ReplayFailed, match="would corrupt"):
        bucket.restore()
