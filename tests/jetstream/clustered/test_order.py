"""A later request does not overtake one that waits, wherever that is."""

from pubsub.jetstream.routing.targets import HOLD
from tests.jetstream.clustered.looking import ask, clustered, code, config
from tests.jetstream.clustered.steering import _delay_account, prepare
from tests.jetstream.clustered.ways_in import WAYS


def update(client, limit):
    return ask(client, "STREAM.UPDATE.S", config(max_msgs=limit))


def limit(client):
    return client.request("STREAM.INFO.S")["config"]["max_msgs"]


def test_a_held_request(cluster):
    _, client, _ = prepare(cluster)
    targets = clustered(client.machine).router.targets
    choose = targets.choose
    targets.choose = lambda it, *rest: HOLD if b": 1}" in it.message.payload else choose(it, *rest)
    answers = update(client, 1), update(client, 2)
    cluster.advance(0.5)
    assert answers == ([], [])
    del targets.choose
    cluster.advance(0.5)
    assert ([*map(code, answers)], limit(client)) == ([0, 0], 2)


def test_a_request_that_waits_for_its_original(cluster):
    """A reply subject that was used before makes an original seem to have arrived."""
    leader, client, _ = prepare(cluster)
    client.connection.publish("$JS.API.STREAM.INFO.S", b"", (), "used")
    cluster.advance(0.1)
    delayed = _delay_account(client.machine, leader)
    update(client, 1)
    body = b'{"name": "S", "subjects": ["S.>"], "num_replicas": 3, "max_msgs": 2}'
    client.connection.publish("$JS.API.STREAM.UPDATE.S", body, (), "used")
    cluster.advance(0.1)
    delayed.resumeProducing()
    cluster.advance(0.5)
    assert limit(client) == 2


def test_the_subscription_of_an_import():
    with WAYS["plain member"]() as remote:
        remote.near.stream()
        remote.cluster.advance(1)
        remote.stall(remote.cluster.leader_of())
        answers = [remote.send("STREAM.INFO.S") for _ in range(10)]
        remote.cluster.advance(0.1)
        remote.cluster.heal()
        remote.cluster.advance(1)
        assert [*map(len, answers)] == [1] * 10
