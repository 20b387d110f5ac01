"""Monitoring pages of two equal systems, one of this server and one of nats-server.

Every monitoring page with its parameters, every request to the system account and every event is
compared member by member: missing and additional members, values and their types.
"""

from __future__ import annotations

import json
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Any

import pytest

from pubsub.monitor.profilez import PROFILES
from pubsub.testing.child import OWN_COMMAND
from tests.interop.monitored_system import System, running
from tests.support.json_differences import Allowed, assert_alike

pytestmark = pytest.mark.interop


def _words(text: str) -> list[str]:
    return text.split()


_PAGES = _words("""
varz
connz connz?subs=1 connz?subs=detail connz?subs=x connz?auth=1 connz?auth=x connz?state=closed
connz?auth=1&subs=detail&state=all connz?state=closed&auth=1&subs=detail connz?state=x
connz?acc=SHOP connz?acc=nope connz?user=shop&auth=1 connz?cid=999999 connz?cid=x
connz?limit=1&offset=1&sort=start connz?limit=x connz?offset=x connz?mqtt_client=x
connz?sort=idle connz?sort=x connz?sort=stop connz?acc=SHOP&state=closed connz?acc=SHOP&subs=1
connz?user=clerk&state=all connz?state=ANY connz?offset=-5&limit=-5 connz?offset=100
routez routez?subs=1 routez?subs=detail routez?subs=x
gatewayz gatewayz?accs=1 gatewayz?accs=1&subs=1 gatewayz?accs=1&subs=detail gatewayz?accs=x
gatewayz?subs=x gatewayz?gw_name=B gatewayz?gw_name=nope gatewayz?acc_name=SHOP
gatewayz?acc_name=nope
leafz leafz?subs=1 leafz?subs=x leafz?acc=SHOP leafz?acc=nope
subsz subsz?subs=1 subsz?subs=x subsz?subs=1&acc=SHOP subsz?acc=SHOP subsz?subs=1&test=own
subsz?test=a.* subsz?limit=x subsz?offset=x
subscriptionsz
accountz accountz?acc=SHOP accountz?acc=CUSTOMER accountz?acc=SYS accountz?acc=$G
accountz?acc=nope
accstatz accstatz?unused=1 accstatz?unused=x
jsz jsz?acc=SHOP jsz?accounts=1&streams=1&consumers=1&config=1 jsz?leader-only=1 jsz?raft=x
jsz?accounts=x jsz?streams=x jsz?consumers=x jsz?direct-consumers=x jsz?config=x jsz?offset=x
jsz?limit=x jsz?leader-only=x jsz?stream-leader-only=x
healthz healthz?js-enabled=1 healthz?js-enabled-only=1 healthz?js-server-only=1
healthz?js-meta-only=1 healthz?details=1 healthz?leaf-remotes-connected=1
healthz?leaf-remotes-connected=1&details=1 healthz?account=SHOP
healthz?js-enabled=x healthz?js-enabled-only=x healthz?js-server-only=x healthz?js-meta-only=x
healthz?leaf-remotes-connected=x healthz?details=x healthz?stream=s healthz?stream=s&details=1
healthz?consumer=c
stacksz ipqueuesz ipqueuesz?all=1 ipqueuesz?all=x ipqueuesz?all=1&queues=nope
raftz raftz?acc=SHOP raftz?group=x debug/vars
nosuch
""")

#: The types and options of requests on ``$SYS.REQ.SERVER.<id>.<type>``.
_SERVER_REQUESTS: dict[str, Sequence[str]] = {
    "IDZ": [""],
    "STATSZ": ["", '{"server_name":"nope"}', '{"tags":5}'],
    "VARZ": [
        "", "{}", '{"tags":', "x", '{"tags":x}', '{"tags" 5}', "{} x", '{"tags":tru}', '{"a":1,}',
        '{"a":01}', '{"a":1 2}', "[1 2]", "{'a':1}", '{"a":"\\q"}', '{"a":-}', '{"a":1.}',
        '{"server_name":"a","exact_match":true}', '{"tags":["disk:ssd"]}',
    ],
    "CONNZ": [
        "", '{"auth":true,"subscriptions_detail":true,"state":2}', '{"acc":"SHOP"}',
        '{"state":7}', '{"state":1,"sort":"stop"}', '{"offset":100}',
        '{"sort":"x"}', '{"cid":"x"}', '{"mqtt_client":"x"}', '{"user":"shop"}',
    ],
    "SUBSZ": ["", '{"subscriptions":true}', '{"test":"a.*"}'],
    "ROUTEZ": ["", '{"subscriptions_detail":true}', '{"subscriptions":5}'],
    "GATEWAYZ": ["", '{"accounts":true}', '{"name":"nope"}'],
    "LEAFZ": ["", '{"subscriptions":true}', '{"account":5}'],
    "ACCOUNTZ": ["", '{"account":"SHOP"}', '{"account":"nope"}'],
    "JSZ": ["", '{"leader_only":true}', '{"streams":5}', '{"account":5}', '{"limit":"x"}'],
    "HEALTHZ": [
        "", '{"leaf-remotes-connected":true}', '{"leaf-remotes-connected":5}', '{"stream":"s"}',
        '{"stream":"s","details":true}',
    ],
    "PROFILEZ": [
        "", '{"name":"nope"}', '{"name":5}', '{"name":"cpu"}', '{"name":"cpu","duration":"1s"}',
        '{"name":"cpu","duration":16000000000}', '{"name":"cpu","duration":100000000}',
        '{"name":"goroutine","debug":2}', '{"name":"goroutine","debug":"x"}',
        *(f'{{"name":"{name}"}}' for name in PROFILES),
    ],
    "EXPVARZ": ["", '{"server_name":5}', "[]"],
    "IPQUEUESZ": ["", '{"all":true}', '{"all":5}', '{"filter":"nope"}', '{"filter":5}'],
    "RAFTZ": ["", '{"account":"SHOP"}', '{"account":5}', '{"group":5}'],
    "KICK": ["", '{"cid":999999}', '{"cid":"x"}'],
    "LDM": ["", '{"cid":999999}', '{"cid":"x"}'],
    "RELOAD": [""],
}  # fmt: skip

#: The types of requests on ``$SYS.REQ.ACCOUNT.<account>.<type>``.
_ACCOUNT_REQUESTS = ("SUBSZ", "CONNZ", "LEAFZ", "JSZ", "INFO", "STATZ", "CONNS")

#: The requests that any user may send.
_USER_REQUESTS = (
    "$SYS.REQ.USER.INFO", "$SYS.REQ.ACCOUNT.PING.CONNZ", "$SYS.REQ.ACCOUNT.PING.STATZ",
    "$SYS.REQ.SERVER.PING.CONNZ",
)  # fmt: skip


#: Members whose values differ for other reasons, by reason. Only their existence and type are
#: compared.
_VARIABLE = {
    "order, time and machine": """
        *.cid *.rid *.gwid *.id *.seq *.rtt *.mem *.cpu *.pending *.pending_*""",
    "version and configuration file": "*.version *.ver *.config_digest",
    "the process": "*.memstats.* *.data.profile",
    "how often servers talk to each other": """
        *.data.in_* *.data.out_* *.body.in_msgs *.body.in_bytes *.body.out_msgs *.body.out_bytes
        *.statsz.*.msgs *.statsz.*.bytes *.connection.in_* *.connection.out_*
        *.routes[[]*?SYS].* *[[]SYS?SYS].* """,
    "what servers subscribe to for themselves": """
        *.data.subscriptions *.body.subscriptions *.statsz.subscriptions *.connection.subscriptions
        *.account_detail.subscriptions *[[]Leafnode*].subscriptions *.leafs[[]*].subscriptions
        *.num_subscriptions *.accounts[[]SYS].num_subs
        *.num_cache *.num_matches *.num_inserts *.num_removes *.cache_hit_rate *_fanout""",
    "how often this test has asked": """
        *.http_req_stats.* *[[]Client?asker*].* *.b1.data.account_statz[[]CUSTOMER*""",
    "digits of a round trip time in the header of a request": """
        *[[]Client?shop*].out_bytes *.out_client_bytes""",
}

_ALLOWED = (
    Allowed("*", "*.go", "the runtime is another one"),
    Allowed("*", "*.gomaxprocs", "one thread does the work"),
    Allowed("*/stacksz", "*.body", "the stacks are Python's"),
    Allowed("*", "*.cmdline[[]*", "the command line is another one"),
    Allowed("*", "*.memstats.*[[]*", "Python records neither collections nor sizes of blocks"),
    Allowed("*ipqueuesz?all=1", "*.body.*", "there are no queues between threads"),
    Allowed("*IPQUEUESZ*", "*.data.*", "likewise"),
    Allowed("*", "*.leafs[[]*].compression", "by default, nearby servers do not use S2's format"),
    Allowed("*", "*.responses.*", "the reply subjects are random"),
    Allowed("*", "*.response_threshold", "nats-server does not show that it is configured"),
    Allowed("*", "*.account_token_position", "likewise"),
    Allowed("*", "*.mappings.split[[]split].weight", "nats-server shows a running sum"),
    Allowed("*", "*.sent.*", "an imported stream counts for the account that reads it"),
    Allowed("*", "*.subscriptions_list*[[]*shop.*].msgs", "imported messages are counted, too"),
    Allowed("*", "*.subscriptions_list[[]CUSTOMER *]", "imports are not listed a second time"),
    Allowed("*subsz?subs=1*", "*.total", "likewise, nor are subscriptions of the server itself"),
    Allowed("*SUBSZ*", "*.total", "likewise"),
    Allowed("*.KICK *", "*", "a request that cannot be read is answered with the reason"),
    Allowed("*.LDM *", "*", "likewise"),
    Allowed("*healthz*", "*.warnings", "a hub that is not connected is a warning"),
    Allowed("*leaf-remotes-connected*", "*.condition", "each failure has a row of the manual"),
    Allowed("*leaf-remotes-connected*", "*.remedy", "likewise"),
    Allowed("*leaf-remotes-connected*", "*.error*", "no part of a URL that may be secret is shown"),
)


def _ask_all(system: System) -> Iterator[tuple[str, Any]]:
    """Yield all requests with their answers."""
    for name in system.servers:
        for page in _PAGES:
            code, body = system.page(name, page)
            yield f"{name}/{page}", {"code": code, "body": body}
    ids = {name: server_id for server_id, name in system.ids.items()}
    requests = [
        (f"$SYS.REQ.SERVER.{ids['a1']}.{what}", payload)
        for what, payloads in _SERVER_REQUESTS.items()
        for payload in payloads
    ]
    requests += [(f"$SYS.REQ.SERVER.PING.{what}", "") for what in _SERVER_REQUESTS]
    requests += [
        (f"$SYS.REQ.ACCOUNT.{account}.{what}", "")
        for what in _ACCOUNT_REQUESTS
        for account in ("SHOP", "nope", "PING")
    ]
    for client, selected in (
        (system.client("a1", "sys", name="asker"), requests),
        (system.client("b1", "guest", name="asker"), [(to, "") for to in _USER_REQUESTS]),
    ):
        for request, answers in zip(selected, client.request(selected), strict=True):
            yield " ".join(request), _by_server(answers)


def _by_server(answers: list[Any]) -> dict[str, Any]:
    return {answer.get("server", answer)["name"]: answer for answer in answers}


def _events(system: System) -> Iterator[tuple[str, Any]]:
    """Return the events when a client connects and disconnects, one is refused, and a server enters
    lame duck mode."""
    operator = system.client("a1", "sys")
    own = next(server_id for server_id, name in system.ids.items() if name == "a1")
    other = next(server_id for server_id, name in system.ids.items() if name == "a2")
    subjects = [
        "$SYS.ACCOUNT.CUSTOMER.CONNECT", "$SYS.ACCOUNT.CUSTOMER.DISCONNECT",
        "$SYS.ACCOUNT.CUSTOMER.SERVER.CONNS", "$SYS.SERVER.ACCOUNT.CUSTOMER.CONNS",
        f"$SYS.SERVER.{own}.CLIENT.AUTH.ERR", f"$SYS.SERVER.{own}.STATSZ",
        f"$SYS.SERVER.{other}.SHUTDOWN",
    ]  # fmt: skip
    operator.sync(*(f"SUB {subject} {sid}" for sid, subject in enumerate(subjects, 10)))
    system.client("a1", "guest").close()
    with pytest.raises(ConnectionError, match="closed"):
        system.client("a1", "nobody")
    operator.sync("PUB $SYS.REQ.SERVER.PING 0\r\n")
    operator.wait_until(lambda: all(map(operator.received, subjects[:-1])))
    system.servers["a2"].stop()
    operator.wait_until(lambda: operator.received(subjects[-1]))
    for subject in subjects:
        yield subject, [json.loads(payload) for payload in operator.received(subject)[:1]]


def _without_own_subjects(value: Any) -> Any:
    """Remove the subjects that servers use internally, which may differ."""
    if isinstance(value, dict):
        kept = ((name, item, _without_own_subjects(item)) for name, item in value.items())
        # a list without other items would be omitted
        return {name: left for name, item, left in kept if left != [] or item == []}
    if isinstance(value, list):
        return [_without_own_subjects(item) for item in value if not _is_own(item)]
    return value


def _is_own(row: Any) -> bool:
    subject = row["subject"] if isinstance(row, dict) and "sid" in row else row
    return isinstance(subject, str) and subject.startswith(
        ("$SYS.", "$LDS.", "$GR.", "_GR_.", "_R_.", "_INBOX.")
    )


def _observed(directory: Path, command: Sequence[str]) -> dict[str, Any]:
    directory.mkdir()
    with running(directory, command) as system:
        names = system.names()
        requests = [*_ask_all(system), *_events(system)]
    return {
        names.replaced(what): _without_own_subjects(names.replaced(answer))
        for what, answer in requests
    }


@pytest.mark.slow
def test_pages_have_the_same_fields_as_those_of_nats_server(
    followed_server: str, tmp_path: Path
) -> None:
    ours = _observed(tmp_path / "ours", OWN_COMMAND)
    theirs = _observed(tmp_path / "theirs", [followed_server])
    assert_alike(ours, theirs, _VARIABLE.values(), _ALLOWED)
