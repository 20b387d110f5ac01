"""Requests to services of other accounts, and their answers."""

from __future__ import annotations

import re
from dataclasses import replace

import pytest

from pubsub.interfaces import PeerKind, ResponseType, ServiceRoute
from pubsub.steps import complete
from tests.router.importing import Interest, Prefix
from tests.router.recording import QUIET, World

SEND_REQUEST = b"PUB help _INBOX.1 3\r\nwhy\r\n"
WHO = b'Nats-Request-Info: {"who":"a"}\r\n\r\n'
HEADERS = b"NATS/1.0\r\n" + WHO
REQUEST = re.compile(rb"H?MSG (\S+) (\S+) (_R_\.\w{6}\.\w{8})(?: \d+){1,2}\r\n")

#: Account A imports the service of B on ``help``.
ROUTE = ServiceRoute(b"help", "B")


@pytest.fixture
def accounts(world: World) -> World:
    """Requester ``a`` in account A with an inbox, service ``b`` in account B."""
    world.attach("a", account="A")
    world.attach("b", account="B")
    world.feed("a", b"SUB _INBOX.* 1\r\n")
    world.feed("b", b"SUB help 1\r\n")
    return world


def serve(world: World, *routes: ServiceRoute, account: str = "A") -> None:
    world.router.set_service_imports(account, routes)


def received_reply(world: World, name: str = "b") -> bytes:
    """The reply subject of the single request that a peer has received since the last call."""
    (request,) = REQUEST.findall(world.output(name))
    reply: bytes = request[2]
    return reply


def answer(world: World, reply: bytes, name: str = "b", text: bytes = b"ok") -> bytes:
    return world.feed(name, b"PUB %b %d\r\n%b\r\n" % (reply, len(text), text))


def frame(text: bytes = b"ok", reply: bytes = b"_INBOX.1") -> bytes:
    return b"MSG %b 1 %d\r\n%b\r\n" % (reply, len(text), text)


def test_requests_without_an_answer_are_listed_oldest_first(accounts: World) -> None:
    router = accounts.router
    assert router.pending_answers("B", 9) == router.pending_answers("nope", 9) == []
    serve(accounts, replace(ROUTE, share=True, export=("B", "help")))
    first, second = (
        (accounts.feed("a", b"PUB help _INBOX.%d 0\r\n\r\n" % number), received_reply(accounts))[1]
        for number in (1, 2)
    )
    rows = [
        (first, "A", b"_INBOX.1", True, False, ("B", "help")),
        (second, "A", b"_INBOX.2", True, False, ("B", "help")),
    ]
    assert router.pending_answers("B", 9) == rows
    assert router.pending_answers("B", 1) == rows[:1]
    assert router.pending_answers("A", 9) == []
    answer(accounts, first)
    assert router.pending_answers("B", 9) == rows[1:]


# --- requests ---------------------------------------------------------------------------


def spelled(seed: int, lengths: list[int]) -> list[bytes]:
    """A second implementation of the random words, from their specification."""
    digits = b"0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz"
    words = []
    for length in lengths:
        seed ^= seed >> 12
        seed = (seed ^ (seed << 25)) & 0xFFFFFFFFFFFFFFFF
        seed ^= seed >> 27
        value = seed * 2685821657736338717 & 0xFFFFFFFFFFFFFFFF
        words.append(bytes(digits[value // 62**place % 62] for place in range(length)))
    return words


def test_request_gets_a_new_reply_subject(accounts: World) -> None:
    """Prefix and token come from the random numbers of the router."""
    serve(accounts, ROUTE)
    accounts.feed("a", SEND_REQUEST * 2)
    prefix, first, second = spelled(1, [6, 8, 8])
    size = len(HEADERS)
    assert accounts.output("b") == b"".join(
        b"HMSG help 1 _R_.%b.%b %d %d\r\n%bwhy\r\n" % (prefix, token, size, size + 3, HEADERS)
        for token in (first, second)
    )


def test_each_exporting_account_has_a_prefix(accounts: World) -> None:
    accounts.attach("c", account="C")
    accounts.feed("c", b"SUB aid 1\r\n")
    serve(accounts, ROUTE, ServiceRoute(b"aid", "C"))
    accounts.feed("a", SEND_REQUEST + b"PUB aid _INBOX.1 0\r\n\r\n" + SEND_REQUEST)
    first, second = (match[2] for match in REQUEST.findall(accounts.output("b")))
    other = received_reply(accounts, "c")
    assert first[:11] == second[:11] != other[:11]
    assert first != second


def test_request_without_a_reply_uses_no_random_number(accounts: World) -> None:
    serve(accounts, ROUTE)
    accounts.feed("a", b"PUB help 3\r\nwhy\r\n" + SEND_REQUEST)
    size = len(HEADERS)
    frame_start = b"HMSG help 1 %d %d\r\n%bwhy\r\n" % (size, size + 3, HEADERS)
    output = accounts.output("b")
    assert output.startswith(frame_start)
    assert REQUEST.search(output[len(frame_start) :])[3] == b"_R_.%b.%b" % tuple(spelled(1, [6, 8]))  # type: ignore[index]


def test_subject_is_mapped_by_the_import_and_then_by_the_exporting_account(accounts: World) -> None:
    accounts.feed("b", b"SUB > 2\r\n")
    serve(accounts, ServiceRoute(b"ask.*", "B", mapper=Prefix(b"v1.")))
    accounts.feed("a", b"PUB ask.me 0\r\n\r\n")
    assert accounts.output("b").startswith(b"HMSG v1.ask.me 2 ")
    accounts.router.set_mapper("B", Prefix(b"internal."))
    accounts.feed("a", b"PUB ask.me 0\r\n\r\n" * 2)
    assert accounts.output("b").count(b"HMSG internal.v1.ask.me 2 ") == 2
    accounts.router.set_mapper("A", Prefix(b"nowhere."))
    accounts.feed("a", b"PUB ask.me 0\r\n\r\n")
    assert accounts.output("b") == b"", "the requester's own mapping comes first"


def test_uncacheable_mapper_is_called_each_time(accounts: World) -> None:
    mapper, steady = Prefix(b"x.", always=False), Prefix(b"y.")
    serve(
        accounts, ServiceRoute(b"one", "B", mapper=mapper), ServiceRoute(b"two", "B", mapper=steady)
    )
    accounts.feed("a", b"PUB one 0\r\n\r\nPUB two 0\r\n\r\n" * 3)
    assert (mapper.calls, steady.calls) == ([b"one"] * 3, [b"two"])


def test_acknowledgement_replies_are_kept(accounts: World) -> None:
    """Only servers can send them."""
    serve(accounts, ROUTE)
    accounts.router.publish("A", b"help", b"$JS.ACK.S.C.1", b"", b"")
    assert accounts.output("b") == b"MSG help 1 $JS.ACK.S.C.1 0\r\n\r\n"
    assert b"Permissions Violation" in accounts.feed("a", b"PUB help $JS.ACK.x 0\r\n\r\n")


def test_local_subscriptions_receive_the_request_too(accounts: World) -> None:
    serve(accounts, ROUTE)
    accounts.feed("a", b"SUB help 2\r\n")
    assert accounts.feed("a", SEND_REQUEST) == b"MSG help 2 _INBOX.1 3\r\nwhy\r\n"
    answer(accounts, received_reply(accounts))
    assert accounts.output("a").endswith(frame())


def test_import_is_ordered_among_the_subscriptions(accounts: World) -> None:
    for name, account in (("x", "A"), ("s", "B"), ("y", "A")):
        accounts.attach(name, account=account, kind=PeerKind.INTERNAL)
    accounts.peers["x"].link.subscribe(b"help", b"", b"1")
    accounts.peers["s"].link.subscribe(b"help", b"", b"1")
    serve(accounts, ROUTE)
    accounts.peers["y"].link.subscribe(b"help", b"", b"1")
    accounts.router.publish("A", b"help", b"", b"", b"")
    assert [call[0] for call in accounts.calls()] == ["x", "s", "y"]


def test_one_queue_group_member_is_served(accounts: World) -> None:
    accounts.attach("b2", account="B")
    accounts.feed("b", b"UNSUB 1\r\nSUB help q 2\r\n")
    accounts.feed("b2", b"SUB help q 2\r\n")
    serve(accounts, ROUTE)
    accounts.feed("a", SEND_REQUEST * 40)
    counts = [accounts.output(name).count(b"HMSG help 2 _R_.") for name in ("b", "b2")]
    assert sum(counts) == 40
    assert min(counts) > 5


def test_requester_may_be_the_responder(accounts: World) -> None:
    """Without echo, a link does not receive its own request, even through two imports."""
    accounts.feed("b", b"UNSUB 1\r\n")
    accounts.attach("both", replace(QUIET, echo=False), account="B")
    accounts.feed("both", b"SUB help 1\r\n")
    serve(accounts, ServiceRoute(b"self", "A"), account="B")
    serve(accounts, ServiceRoute(b"self", "B", mapper=Prefix(b"x.")))
    accounts.feed("both", b"SUB x.self 2\r\nPUB self _INBOX.9 0\r\n\r\n")
    assert accounts.output("both") == b"", "its own request does not come back to it"


# --- answers ----------------------------------------------------------------------------


def test_answer_returns_to_the_original_reply(accounts: World) -> None:
    serve(accounts, ROUTE)
    accounts.feed("a", SEND_REQUEST)
    reply = received_reply(accounts)
    assert answer(accounts, reply) == b""
    assert accounts.output("a") == frame()


def test_headers_of_an_answer_are_kept(accounts: World) -> None:
    serve(accounts, ROUTE)
    accounts.feed("a", SEND_REQUEST)
    reply = received_reply(accounts)
    accounts.feed("b", b"HPUB %b 018 020\r\nNATS/1.0\r\nA: b\r\n\r\nok\r\n" % reply)
    assert accounts.output("a") == b"HMSG _INBOX.1 1 018 020\r\nNATS/1.0\r\nA: b\r\n\r\nok\r\n"


def test_singleton_service_has_one_answer(accounts: World) -> None:
    serve(accounts, ROUTE)
    accounts.feed("a", SEND_REQUEST)
    reply = received_reply(accounts)
    for _ in range(3):
        answer(accounts, reply)
    assert accounts.output("a") == frame()


@pytest.mark.parametrize("response", [ResponseType.STREAM, ResponseType.CHUNKED])
def test_stream_of_answers_ends_with_an_empty_one(accounts: World, response: ResponseType) -> None:
    serve(accounts, replace(ROUTE, response=response))
    accounts.feed("a", SEND_REQUEST)
    reply = received_reply(accounts)
    for text in (b"1", b"2", b"3", b"", b"late"):
        answer(accounts, reply, text=text)
    assert accounts.output("a") == frame(b"1") + frame(b"2") + frame(b"3") + frame(b"")


def test_answer_with_only_headers_is_not_the_last(accounts: World) -> None:
    serve(accounts, replace(ROUTE, response=ResponseType.STREAM))
    accounts.feed("a", SEND_REQUEST)
    reply = received_reply(accounts)
    accounts.feed("b", b"HPUB %b 12 12\r\nNATS/1.0\r\n\r\n\r\n" % reply)
    answer(accounts, reply)
    head = b"HMSG _INBOX.1 1 12 12\r\nNATS/1.0\r\n\r\n\r\n"
    assert accounts.output("a") == head + frame()


def test_answer_without_a_subscription_is_the_last(accounts: World) -> None:
    serve(accounts, replace(ROUTE, response=ResponseType.STREAM))
    accounts.feed("a", SEND_REQUEST)
    reply = received_reply(accounts)
    accounts.feed("a", b"UNSUB 1\r\n")
    answer(accounts, reply)
    accounts.feed("a", b"SUB _INBOX.* 1\r\n")
    answer(accounts, reply)
    assert accounts.output("a") == b""


def test_reply_of_an_answer_is_mapped_back(accounts: World) -> None:
    serve(accounts, ROUTE)
    accounts.feed("b", b"SUB _INBOX.* 2\r\n")
    accounts.feed("a", SEND_REQUEST)
    reply = received_reply(accounts)
    accounts.feed("b", b"PUB %b _INBOX.2 5\r\nwhat?\r\n" % reply)
    back = REQUEST.fullmatch(accounts.output("a").removesuffix(b"what?\r\n"))
    assert back
    assert back[3][:11] != reply[:11], "A has a prefix of its own now"
    answer(accounts, back[3], "a")
    assert accounts.output("b") == b"MSG _INBOX.2 2 2\r\nok\r\n"
    answer(accounts, back[3], "a")
    assert accounts.output("b") == b"", "the reply subject accepts one answer"


def test_internal_service_may_answer_during_the_request(accounts: World) -> None:
    service = accounts.attach("s", account="B", kind=PeerKind.INTERNAL)
    service.options = QUIET
    service.subscribe(b"help", b"", b"1")
    accounts.feed("b", b"UNSUB 1\r\n")
    accounts.peers["s"].on["message_received"] = lambda sid, subject, reply, headers, payload: (
        service.publish(reply, b"", b"", payload[::-1])
    )
    serve(accounts, ROUTE)
    assert accounts.feed("a", SEND_REQUEST) == frame(b"yhw")


def test_wrong_reply_token_is_ignored(accounts: World) -> None:
    serve(accounts, ROUTE)
    accounts.feed("a", SEND_REQUEST)
    reply = received_reply(accounts)
    for wrong in (reply[:-1], reply + b"x", reply + b".x", reply[:11] + b"x" * 8):
        answer(accounts, wrong)
    assert accounts.output("a") == b""
    answer(accounts, reply, "a")
    assert accounts.output("a") == b"", "answers come from B only"
    answer(accounts, reply)
    assert accounts.output("a") == frame()


def test_undeliverable_answers_are_not_counted(accounts: World) -> None:
    serve(accounts, ROUTE)
    accounts.feed("a", SEND_REQUEST)
    reply = received_reply(accounts)
    service = accounts.peers["b"].link
    assert service.publish(reply, b"", b"", b"ok") == 1
    assert service.publish(reply, b"", b"", b"ok") == 0


def test_pending_requests_survive_the_import(accounts: World) -> None:
    serve(accounts, ROUTE)
    accounts.feed("a", SEND_REQUEST)
    reply = received_reply(accounts)
    serve(accounts)
    accounts.feed("a", SEND_REQUEST)
    assert accounts.output("b") == b""
    answer(accounts, reply)
    assert accounts.output("a").endswith(frame())


# --- information about the requester ----------------------------------------------------


@pytest.mark.parametrize("share", [False, True])
def test_information_about_the_requester_is_added(accounts: World, share: bool) -> None:
    serve(accounts, replace(ROUTE, share=share))
    accounts.feed("a", SEND_REQUEST * 2)
    more = b',"more":true,"server":"here"' if share else b""
    introduced = b'NATS/1.0\r\nNats-Request-Info: {"who":"a"%b}\r\n\r\nwhy\r\n' % more
    assert accounts.output("b").count(introduced) == 2
    assert accounts.calls() == [("a", "request_info", share)], "the description is cached"


def test_changed_information_is_requested_again(accounts: World) -> None:
    serve(accounts, ROUTE, ServiceRoute(b"more", "B", share=True))
    both = SEND_REQUEST + b"PUB more 0\r\n\r\n"
    expected = [("a", "request_info", False), ("a", "request_info", True)]
    accounts.feed("a", both * 2)
    assert accounts.calls() == expected
    accounts.peers["a"].link.forget_request_info()
    accounts.feed("a", both)
    assert accounts.calls() == expected
    accounts.peers["a"].link.account = "C"
    accounts.peers["a"].link.account = "A"
    accounts.feed("a", both)
    assert accounts.calls() == expected


def test_other_headers_are_kept_and_forged_information_replaced(accounts: World) -> None:
    serve(accounts, ROUTE)
    block = b"NATS/1.0\r\nA: b\r\nNats-Request-Info: evil\r\nC: d\r\n\r\n"
    accounts.feed("a", b"HPUB help %d %d\r\n%bwhy\r\n" % (len(block), len(block) + 3, block))
    introduced = b"NATS/1.0\r\nA: b\r\nC: d\r\n" + WHO
    size = len(introduced)
    head = b"HMSG help 1 %d %d\r\n" % (size, size + 3)
    assert accounts.output("b") == head + introduced + b"why\r\n"


@pytest.mark.parametrize(
    "block",
    [
        b"NATS/1.0\r\nnats-request-info: evil\r\n\r\n",
        b"NATS/1.0\r\nNats-Request-Info : evil\r\n\r\n",
        b"NATS/1.0\nNats-Request-Info: evil\n\n",
        b"NATS/1.0\r\n",
        b"NATS/1.0",
        b"NATS/1.0\r\n\r\nNats-Request-Info: evil\r\n\r\n",
    ],
)
def test_malformed_headers_cannot_hide_the_information(accounts: World, block: bytes) -> None:
    serve(accounts, ROUTE)
    accounts.feed("a", b"HPUB help %d %d\r\n%bwhy\r\n" % (len(block), len(block) + 3, block))
    size = len(HEADERS)
    assert accounts.output("b") == b"HMSG help 1 %d %d\r\n%bwhy\r\n" % (size, size + 3, HEADERS)


def test_services_without_headers_get_the_plain_request(accounts: World) -> None:
    accounts.peers["b"].link.options = replace(QUIET, headers=False)
    serve(accounts, ROUTE)
    accounts.feed("a", SEND_REQUEST)
    assert re.fullmatch(rb"MSG help 1 _R_\.\w{6}\.\w{8} 3\r\nwhy\r\n", accounts.output("b"))


def test_requester_without_information_adds_no_header(accounts: World) -> None:
    serve(accounts, ROUTE)
    accounts.peers["a"].request_info = lambda detailed: b""  # type: ignore[method-assign]
    accounts.feed("a", b"PUB help 3\r\nwhy\r\n")
    assert accounts.output("b") == b"MSG help 1 3\r\nwhy\r\n"


def test_internal_requesters_add_no_header(accounts: World) -> None:
    serve(accounts, ROUTE)
    accounts.attach("x", account="A", kind=PeerKind.INTERNAL).publish(b"help", b"", b"", b"why")
    assert accounts.output("b") == b"MSG help 1 3\r\nwhy\r\n"
    accounts.router.publish("A", b"help", b"", b"", b"why")
    assert accounts.output("b") == b"MSG help 1 3\r\nwhy\r\n"
    assert accounts.calls() == []


@pytest.mark.parametrize("kind", [PeerKind.ROUTE, PeerKind.GATEWAY])
def test_forwarded_requests_are_not_imported_again(accounts: World, kind: PeerKind) -> None:
    serve(accounts, ROUTE)
    assert not accounts.attach("x", account="A", kind=kind).publish(b"help", b"", b"", b"why")
    assert accounts.output("b") == b""


def test_system_services_get_the_location_of_the_requester(accounts: World) -> None:
    serve(accounts, replace(ROUTE, located=True))
    accounts.feed("a", SEND_REQUEST * 2)
    introduced = b'Nats-Request-Info: {"who":"a","server":"here"}\r\n\r\nwhy\r\n'
    assert accounts.output("b").count(introduced) == 2
    assert len(accounts.calls()) == 2, "one call for the short and one for the detailed description"


def test_leaf_nodes_add_information(accounts: World) -> None:
    serve(accounts, ROUTE)
    accounts.attach("x", account="A", kind=PeerKind.LEAF).publish(b"help", b"", b"", b"why")
    assert accounts.calls() == [("x", "request_info", False)]


# --- no responders ----------------------------------------------------------------------


def no_responders(subject: bytes = b"help", reply: bytes = b"_INBOX.1") -> bytes:
    size = 32 + len(subject)
    return b"HMSG %b 1 %d %d\r\nNATS/1.0 503\r\nNats-Subject: %b\r\n\r\n\r\n" % (
        reply, size, size, subject
    )  # fmt: skip


def test_without_a_service_the_requester_gets_status_503(accounts: World) -> None:
    """The status has the subject of the request, not the mapped one."""
    serve(accounts, ServiceRoute(b"help", "B", mapper=Prefix(b"x.")))
    assert accounts.feed("a", SEND_REQUEST) == no_responders()
    assert complete(accounts.router.expire_responses()) == 0, "no request is pending"


def test_local_subscription_counts_as_a_responder(accounts: World) -> None:
    accounts.feed("b", b"UNSUB 1\r\n")
    accounts.feed("a", b"SUB help 2\r\n")
    serve(accounts, ROUTE)
    assert accounts.feed("a", SEND_REQUEST) == b"MSG help 2 _INBOX.1 3\r\nwhy\r\n"


def test_publish_returns_the_number_of_links(accounts: World) -> None:
    accounts.feed("b", b"SUB help 2\r\nSUB help 3\r\n")
    serve(accounts, ROUTE)
    assert accounts.peers["a"].link.publish(b"help", b"_INBOX.1", b"", b"") == 3


# --- expiry of requests -----------------------------------------------------------------


def test_request_expires(accounts: World) -> None:
    serve(accounts, replace(ROUTE, threshold=-1.0))
    accounts.feed("a", SEND_REQUEST * 2)
    replies = [match[2] for match in REQUEST.findall(accounts.output("b"))]
    assert complete(accounts.router.expire_responses()) == 2
    for reply in replies:
        answer(accounts, reply)
    assert accounts.output("a") == b""
    assert complete(accounts.router.expire_responses()) == 0


def test_answer_after_the_expiry_is_ignored(accounts: World) -> None:
    """This also applies if expired requests have not been removed yet."""
    serve(accounts, replace(ROUTE, threshold=-1.0))
    accounts.feed("a", SEND_REQUEST)
    answer(accounts, REQUEST.findall(accounts.output("b"))[0][2])
    assert accounts.output("a") == b""
    assert complete(accounts.router.expire_responses()) == 0, "no request is pending"


def test_request_ends_when_its_reply_has_no_subscription(accounts: World) -> None:
    serve(accounts, ROUTE)
    accounts.feed("a", SEND_REQUEST)
    assert complete(accounts.router.expire_responses()) == 0
    matches = accounts.router.stats()["num_matches"]
    accounts.feed("a", b"UNSUB 1\r\n")
    assert accounts.router.stats()["num_matches"] == matches, "the look-up is not counted"
    assert complete(accounts.router.expire_responses()) == 0, "the request was removed at once"
    accounts.feed("a", b"SUB _INBOX.* 1\r\n")
    answer(accounts, received_reply(accounts))
    assert accounts.output("a") == b""


@pytest.mark.parametrize("pattern", [b"_INBOX.1", b"_INBOX.*", b">"])
@pytest.mark.parametrize("end", ["unsub", "close", "move"])
def test_requests_end_with_the_last_subscription_for_their_replies(
    accounts: World, pattern: bytes, end: str
) -> None:
    """Other requests are kept."""
    serve(accounts, ROUTE)
    accounts.feed("a", b"UNSUB 1\r\nSUB %b 2\r\n" % pattern + SEND_REQUEST * 3)
    accounts.attach("other", account="A")
    accounts.feed("other", b"SUB mine 1\r\nPUB help mine 0\r\n\r\n")
    *gone, kept = [match[2] for match in REQUEST.findall(accounts.output("b"))]
    link = accounts.peers["a"].link
    if end == "unsub":
        accounts.feed("a", b"UNSUB 2\r\n")
    elif end == "close":
        link.close()
    else:
        link.account = "C"
    accounts.attach("late", account="A")
    accounts.feed("late", b"SUB _INBOX.* 1\r\n")
    for reply in gone:
        answer(accounts, reply)
    assert accounts.output("late") == b""
    answer(accounts, kept)
    assert b"mine" in accounts.output("other")
    assert complete(accounts.router.expire_responses()) == 0


def test_very_many_requests_are_removed_in_parts(accounts: World) -> None:
    """An UNSUB of a wildcard does not wait until all requests have been checked."""
    serve(accounts, ROUTE)
    for number in range(65):
        accounts.feed("a", b"PUB help _INBOX.%d 0\r\n\r\n" % number)
    accounts.feed("a", b"UNSUB 1\r\n")
    assert complete(accounts.router.expire_responses()) == 65


def test_answers_to_one_reply_arrive_in_any_order(accounts: World) -> None:
    serve(accounts, ROUTE)
    accounts.feed("a", SEND_REQUEST * 4)
    replies = [match[2] for match in REQUEST.findall(accounts.output("b"))]
    for place in (1, 3, 0):
        answer(accounts, replies[place])
        assert accounts.output("a") == frame()
    accounts.feed("a", SEND_REQUEST + b"UNSUB 1\r\n")
    accounts.feed("a", b"SUB _INBOX.* 1\r\n")
    answer(accounts, replies[2])
    assert accounts.output("a") == b""
    assert complete(accounts.router.expire_responses()) == 0


def test_any_subscription_in_the_account_keeps_the_request(accounts: World) -> None:
    accounts.attach("watcher", account="A")
    accounts.feed("watcher", b"SUB > q 9\r\n")
    serve(accounts, ROUTE)
    accounts.feed("a", SEND_REQUEST + b"UNSUB 1\r\n")
    assert complete(accounts.router.expire_responses()) == 0
    answer(accounts, received_reply(accounts))
    assert frame().replace(b" 1 2", b" 9 2") in accounts.output("watcher")


def test_responder_may_disconnect(accounts: World) -> None:
    serve(accounts, ROUTE)
    accounts.feed("a", SEND_REQUEST)
    accounts.peers["b"].link.close()
    assert complete(accounts.router.expire_responses()) == 0, (
        "another may have taken the request over"
    )
    assert accounts.feed("a", SEND_REQUEST) == no_responders()


def test_requester_may_disconnect(accounts: World) -> None:
    serve(accounts, ROUTE)
    accounts.feed("a", SEND_REQUEST)
    accounts.peers["a"].link.close()
    answer(accounts, received_reply(accounts))
    assert accounts.output("a") == b""
    assert complete(accounts.router.expire_responses()) == 0


# --- listeners and lists ----------------------------------------------------------------


def test_service_imports_are_not_listed_as_subscriptions(accounts: World) -> None:
    listener = Interest()
    accounts.router.add_interest_listener(listener)
    serve(accounts, ROUTE)
    assert list(accounts.router.matching("A", b"help")) == []
    assert len(list(accounts.router.subscriptions())) == 2
    assert accounts.router.stats()["num_subscriptions"] == 3
    assert listener.changes == [], "no client in A has subscribed"
    accounts.feed("a", b"SUB help 5\r\nUNSUB 5\r\n")
    assert listener.changes == [("A", b"help", b"", 1), ("A", b"help", b"", 0)]


def test_reply_prefix_is_announced_as_interest(accounts: World) -> None:
    """Other servers must send answers of their services here."""
    listener = Interest()
    accounts.router.add_interest_listener(listener)
    serve(accounts, ROUTE)
    accounts.feed("a", SEND_REQUEST * 2)
    prefix = first_reply_prefix(accounts)
    assert listener.changes == [("B", prefix + b">", b"", 1)]
    assert list(accounts.router.matching("B", prefix + b"x")) == []


def first_reply_prefix(world: World) -> bytes:
    reply: bytes = REQUEST.findall(world.output("b"))[0][2]
    return reply[:11]


def test_traffic_counts_in_both_accounts(accounts: World) -> None:
    serve(accounts, ROUTE)
    accounts.feed("a", SEND_REQUEST)
    answer(accounts, received_reply(accounts))
    size = len(HEADERS) + 3
    assert tuple(accounts.router.account_counters("A")) == (1, 3, 1, 2)
    assert tuple(accounts.router.account_counters("B")) == (1, 2, 1, size)
    stats = accounts.router.stats()
    assert stats["num_matches"] == 4, "each message in both accounts"
    assert (stats["num_subscriptions"], stats["num_inserts"]) == (4, 4)


def test_new_imports_replace_all_old_ones(accounts: World) -> None:
    serve(accounts, ROUTE, ServiceRoute(b"a", "B"), ServiceRoute(b"b", "B"))
    serve(accounts, ServiceRoute(b"b", "B"))
    stats = accounts.router.stats()
    assert (stats["num_subscriptions"], stats["num_removes"]) == (3, 3)
    assert accounts.feed("a", SEND_REQUEST) == no_responders()


@pytest.mark.parametrize("subject", [b"", b"a..b", b"a.", b">.a"])
def test_service_import_needs_a_valid_subject(accounts: World, subject: bytes) -> None:
    with pytest.raises(ValueError, match="no subject"):
        serve(accounts, ServiceRoute(subject, "B"))


def test_internal_reply_subject_cannot_be_the_reply_of_a_request(accounts: World) -> None:
    """Clients may publish to it, to answer, but may not direct answers to it."""
    assert b"Permissions Violation" in accounts.feed("a", b"PUB help _R_.x.y 0\r\n\r\n")
    assert accounts.feed("a", b"SUB _R_.x.y 2\r\nPUB _R_.x.y 2\r\nok\r\n").endswith(b"2\r\nok\r\n")
