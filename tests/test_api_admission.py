"""The rules of admission control, before a simulated server that answers 200 requests a second."""

from collections import Counter, deque
from itertools import count, product
from random import Random

import pytest
from twisted.internet.task import Clock

from pubsub.health import work_queue
from pubsub.health.work_queue import Growth
from pubsub.jetstream import admission
from pubsub.jetstream.admission import RequestAdmission, RequestTicket
from tests.support.turns import Turns

TICK, CAPACITY = 0.05, 200


class Request(RequestTicket):
    began = answered = refused = None


class Server:
    """Answers in the order of admission. Streams whose names begin with "stuck" never do."""

    def __init__(self, limits=(10_000, 10_000)):
        self.clock, self.work, self.sent, self.begun = Clock(), deque(), [], []
        self.admission = RequestAdmission(self.clock, self._begin, self._refuse, limits)

    def _begin(self, request):
        assert (request.began, request.refused) == (None, None)
        request.began = self.clock.seconds()
        self.begun.append(request)
        if not request.stream.startswith("stuck"):
            self.work.append(request)

    def _refuse(self, request, busiest):
        assert (request.began, request.refused) == (None, None)
        request.refused, request.blamed = self.clock.seconds(), busiest.client

    def send(self, n=1, client="c", stream="S", account="A", size=1000, reads=False, urgent=False):
        requests = [Request(account, stream, client, size, reads, urgent) for _ in range(n)]
        self.sent += requests
        for each in requests:
            self.admission.submit(each)
        return requests

    def run(self, seconds, each_tick=list, answered=id):
        for _ in range(round(seconds / TICK)):
            each_tick()
            self.clock.advance(TICK)
            for _ in range(min(round(CAPACITY * TICK), len(self.work))):
                (request := self.work.popleft()).answered = self.clock.seconds()
                self.admission.end(request)
                answered(request)
            self.clock.advance(0)


def latency(request):
    return (request.answered or float("inf")) - request.arrived


def is_served(requests, within=float("inf")):
    return all(latency(each) < within for each in requests)


def short_burst_is_served_beside_new_arrivals():
    (server := Server()).send(3 * CAPACITY)
    server.run(3, lambda: server.send(15))
    server.run(6)
    assert is_served(server.sent)


def long_burst_drains_while_other_requests_arrive():
    server, choice = Server(), Random(0).choice
    for number in range(10 * CAPACITY):
        server.send(stream=f"S{number}")
    server.run(15, lambda: server.send(client=choice(["c", "monitor"])))
    server.run(1)
    assert is_served(server.sent)


def clients_that_wait_for_answers_are_not_refused():
    for connections, seconds in product((1, 2000), (3, 10)):
        server = Server()
        for number in range(seconds * CAPACITY):
            server.send(client=number % connections)
        server.run(15, answered=lambda request, it=server: it.send(client=request.client))
        assert not server.admission.refused


def jobs_that_begin_one_after_the_other_are_not_refused():
    server = Server()
    for client in "aabc":
        server.send(1000, client)
        server.run(5, answered=lambda request: server.send(client=request.client))
    assert not server.admission.refused


def a_trickle_of_new_clients_is_no_overload():
    (server := Server()).send(2000)
    for client in range(20):
        server.send(client=client)
        server.run(0.5, answered=lambda request: server.send(client=request.client))
    assert not server.admission.refused


def a_full_queue_does_not_hide_an_overload():
    server = Server((2000, 2000))
    server.run(8, lambda: server.send(200))
    assert is_served([each for each in server.sent if (each.answered or 0) > 6], within=2)


def overload_has_short_waits_and_ends_at_once():
    for connections, streams in (1, 1), (64, 1), (10**6, 1), (64, 500):
        server, numbers = Server(), count()

        def surge(server=server, numbers=numbers, connections=connections, streams=streams):
            for _ in range(round(3 * CAPACITY * TICK)):
                server.send(client=(n := next(numbers)) % connections, stream=f"S{n % streams}")

        server.run(12, surge)
        server.run(2.5)
        late = [each for each in server.sent if each.arrived > 9]
        assert all((each.refused or each.began or 99) - each.arrived < 2 for each in late)
        assert sum(latency(each) < 3.5 for each in late) >= 0.9 * 3 * CAPACITY
        assert not server.admission.waiting


def slight_overload_is_refused_before_requests_get_old():
    (server := Server()).run(12, lambda: server.send(13))
    assert server.admission.refused
    assert is_served([each for each in server.sent if each.answered], within=3)


def clients_take_turns_and_keep_their_order():
    for streams in 1, 1000:
        server = Server()
        greedy = [server.send(stream=f"S{n % streams}")[0] for n in range(1000)]
        modest = server.send(3, "modest", "S0")
        server.run(6)
        assert modest[0].began < 0.2
        assert [each for each in server.begun if each.client == "c"] == greedy
        assert [each for each in server.begun if each.client == "modest"] == modest


def accounts_take_turns_however_many_clients_they_have():
    server = Server()
    for client in range(1000):
        server.send(client=client)
    server.send(1000, account="B")
    server.run(4)
    shares = Counter(each.account for each in server.begun)
    assert shares["B"] > 0.8 * shares["A"]


def stuck_streams_use_only_their_shares():
    server = Server()
    for number in range(20):
        server.send(100, stream=f"stuck{number}")
    healthy = server.send(10)
    server.run(1)
    assert is_served(healthy)


def lost_ends_block_nothing_for_good():
    (server := Server()).send(60, stream="stuck")
    server.run(62)
    assert len(server.begun) == 60


def urgent_requests_go_first_and_are_not_shed():
    (server := Server()).send(500)
    assert server.send(client="other", urgent=True)[0].began == 0
    server.run(10, lambda: (server.send(30), server.send(urgent=True)))
    server.run(3)
    assert server.admission.refused
    assert is_served([each for each in server.sent if each.is_urgent])


def urgent_requests_overtake_only_those_for_other_consumers():
    server = Server()

    def begins(consumer, urgent=True):
        server.admission.submit(request := Request("A", "S", "c", 1, False, urgent, consumer))
        return request.began is not None

    assert sum(begins(f"c{n}", urgent=False) for n in range(100)) == 48
    assert [*map(begins, ["c0", "c99", "", "c1"])] == [True, False, False, False]


def full_queue_refuses_the_busiest_client():
    (server := Server((100, 10))).send(1000)
    others = server.send(5, "modest") + server.send(100, account="B")
    reads = server.send(20, reads=True)
    server.run(3)
    assert is_served(others)
    assert [bool(each.refused is None) for each in reads] == [True] * 10 + [False] * 10
    assert {each.blamed for each in server.sent if each.refused is not None} == {"c"}
    assert server.admission.begun == 48 + 100 + 100 + 10


def queues_are_bounded_in_bytes():
    (server := Server()).send(200, size=2**20)
    assert server.admission.waiting == 32
    others = server.send(500, account="B")
    server.run(4)
    assert is_served(others)


def requests_wait_in_the_queue_and_not_at_a_slow_leader():
    requests = (server := Server()).send(300)
    while server.work:
        server.clock.advance(0.1)
        (request := server.work.popleft()).answered = server.clock.seconds()
        server.admission.end(request)
        server.clock.advance(0)
    assert all(each.answered - each.began < 2.5 for each in requests[100:])


def run_at_a_distance(server, round_trip, seconds, each_tick=list):
    """Answer any number of requests after a round trip; return the most that were in flight."""
    most, server.admission.distance = 0, lambda: round_trip
    for _ in range(round(seconds / TICK)):
        each_tick()
        server.clock.advance(TICK)
        most, now = max(most, len(server.work)), server.clock.seconds()
        while server.work and server.work[0].began + round_trip < now + TICK / 2:
            (request := server.work.popleft()).answered = now
            server.admission.end(request)
        server.clock.advance(0)
    return most


def a_distant_stream_keeps_its_share():
    (server := Server()).send(240)
    run_at_a_distance(server, 2, 8.5)
    assert is_served(server.sent)


def distance_does_not_limit_a_burst():
    for round_trip in 0.05, 0.15, 0.6:
        (server := Server()).send(2000)
        run_at_a_distance(server, round_trip, 5)
        assert is_served(server.sent)


def distance_does_not_limit_a_steady_rate():
    server = Server()
    run_at_a_distance(server, 0.15, 6, lambda: server.send(100))
    assert is_served([each for each in server.sent if 3 < each.arrived < 5], within=0.25)


def requests_on_the_wire_are_bounded():
    (server := Server()).send(10_000)
    assert run_at_a_distance(server, 0.4, 6) == 2048 + 48


def a_slow_stream_nearby_has_nothing_on_the_wire():
    (server := Server()).send(1000)
    server.admission.distance = lambda: 0.001
    while server.work:
        assert len(server.work) <= 48
        server.clock.advance(0.1)
        while server.work:
            server.admission.end(server.work.popleft())
        server.clock.advance(0)


def a_surge_does_not_wait_in_the_sockets():
    """A turn reads 75 requests in 40 us each, and an answer takes 100 us."""
    clock, read, answered = Turns(), 0, []

    def unread():
        return int(14_000 * (clock.seconds() + 0.1)) - read

    def answer(request):
        clock.rightNow += 100e-6
        answered.append(request)

    control = RequestAdmission(clock, answer, nothing, (10_000, 10_000), unread)
    while clock.seconds() < 2:
        for _ in range(min(75, unread())):
            read += 1
            clock.rightNow += 40e-6
            control.submit(Request("A", "S", read % 64, 1000, True, False))
        while answered:
            control.end(answered.pop())
        clock.next()
    assert unread() < 1_000
    assert control.begun > 5_000


def merging(field):
    """Return a ``submit`` that cannot tell requests apart by this field."""

    def submit(self, ticket, real=RequestAdmission.submit):
        setattr(ticket, field, "c")
        real(self, ticket)

    return submit


def nothing(*arguments):
    return None


def always(*arguments):
    return True


def ignoring_refusals(self, unanswered, now, real=Growth.note):
    real(self, unanswered - self.refused, now)


#: Each rule, and a mistake that breaks it.
RULES = {
    short_burst_is_served_beside_new_arrivals: ("BURST", 0.5),
    long_burst_drains_while_other_requests_arrive: ("Growth.is_lasting", always),
    clients_that_wait_for_answers_are_not_refused: ("Growth.is_lasting", always),
    jobs_that_begin_one_after_the_other_are_not_refused: ("_REST", 99),
    a_trickle_of_new_clients_is_no_overload: ("_STEP", 1),
    a_full_queue_does_not_hide_an_overload: ("Growth.note", ignoring_refusals),
    distance_does_not_limit_a_burst: ("_MAX_ON_WIRE", 0),
    distance_does_not_limit_a_steady_rate: ("_MAX_ON_WIRE", 0),
    requests_on_the_wire_are_bounded: ("_MAX_ON_WIRE", 10**6),
    a_slow_stream_nearby_has_nothing_on_the_wire: ("_NEAR", 0),
    overload_has_short_waits_and_ends_at_once: ("RequestAdmission._detect_overload", nothing),
    slight_overload_is_refused_before_requests_get_old: ("_GROWTH", 99),
    clients_take_turns_and_keep_their_order: ("RequestAdmission.submit", merging("client")),
    accounts_take_turns_however_many_clients_they_have: ("_PLACES", 10**6),
    stuck_streams_use_only_their_shares: ("_PLACES", 10**6),
    lost_ends_block_nothing_for_good: ("GRACE", 10**6),
    urgent_requests_go_first_and_are_not_shed: ("_MAX_URGENT", 0),
    urgent_requests_overtake_only_those_for_other_consumers: ("_ClientQueue.precedes", nothing),
    full_queue_refuses_the_busiest_client: ("RequestAdmission._apply_bounds", nothing),
    queues_are_bounded_in_bytes: ("_MAX_QUEUED_BYTES", 2**40),
    requests_wait_in_the_queue_and_not_at_a_slow_leader: ("_MAX_DELAY", 99),
    a_distant_stream_keeps_its_share: ("inf", 0),
    a_surge_does_not_wait_in_the_sockets: ("_BEGUN_WHILE_BEHIND", 64),
}


@pytest.mark.parametrize("rule", RULES)
def test_rule_holds_and_fails_with_a_mistake(rule, monkeypatch):
    rule()
    name, mistake = RULES[rule]
    for module in admission, work_queue:
        if hasattr(module, name.partition(".")[0]):
            monkeypatch.setattr(f"{module.__name__}.{name}", mistake)
    with pytest.raises(AssertionError):
        rule()


@pytest.mark.parametrize("seed", range(10))
def test_each_request_has_one_outcome_and_nothing_remains(seed, monkeypatch):
    for name, value in ("_PLACES", 8), ("_MAX_IN_FLIGHT", 9), ("_MAX_URGENT", 2), ("GRACE", 1):
        monkeypatch.setattr(admission, name, value)
    server, random, withdrawn = Server((300, 40)), Random(seed), []
    choose = random.choice

    def act():
        for _ in range(3):
            sender = random.randrange(6), choose([*"STUVWXYZ", "stuck"]), choose("AB")
            kind = {"reads": random.random() < 0.3, "urgent": random.random() < 0.1}
            server.send(choose([0, 1, 1, 20]), *sender, **kind)
        if random.random() < 0.005:
            withdrawn.extend(server.admission.withdraw("B"))

    server.run(12, act)
    server.run(400)
    for each in server.begun:
        server.admission.end(each)
    assert len(server.begun) + server.admission.refused + len(withdrawn) == len(server.sent)
    assert (server.admission._accounts, server.admission._size) == ({}, 0)
    assert not server.clock.getDelayedCalls()

    def by_lane(requests):
        return sorted(requests, key=lambda each: (each.account, each.client, each.stream))

    assert by_lane(server.begun) == by_lane(each for each in server.sent if each.began is not None)
