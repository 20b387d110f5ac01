"""The gateway's connections: limits, logins, TLS, reloads and workers."""

from __future__ import annotations

import socket
import ssl
import time
from contextlib import suppress
from math import inf
from urllib.parse import urlsplit

import pytest
from zope.interface.verify import verifyObject

from pubsub.config.build import configure
from pubsub.errors import ConfigError, ReloadRefused
from pubsub.http_gateway.part import HttpGatewayPlugin
from pubsub.interfaces import Identity
from pubsub.launch.configured import try_out
from pubsub.part_interfaces import IClientPort, IServerPartPlugin
from pubsub.testing.child import ChildServer
from tests.auth.jwt.world import World
from tests.http_gateway.caller import GATEWAY, basic
from tests.mqtt.device import Nats
from tests.support.certs import Authority
from tests.support.patience import PATIENCE, wait_for
from tests.support.ports import free_port

POST = b"POST /v1/publish/a HTTP/1.1\r\nHost: localhost\r\n"


def connect(lab, data=b""):
    raw = socket.create_connection(
        ("127.0.0.1", urlsplit(lab.server.http_gateway_url).port), PATIENCE
    )
    lab.stack.enter_context(raw).sendall(data)
    return raw


def let_time_pass(lab):
    """Let all deadlines expire; return the number of connections that had one."""

    def expire(gateway):
        limited = [each for each in gateway._channels if each.deadline < float("inf")]
        for each in limited:
            each.deadline = 0
        gateway.tick()
        return len(limited)

    return lab.gateway(expire)


@pytest.mark.parametrize(
    ("text", "error"),
    [
        ("http_gateway { port: 1 }", "f:1:1: http_gateway needs a tls block"),
        ("http_gateway { no_tls: true }", "needs listen or port"),
        ("http_gateway { port: 1, no_tls: true, allowed_origins: a }", "f:1:39: allowed_origins"),
        ("http_gateway { port: 1, no_tls: true, pass_headers: cookie }", "show credentials"),
        ('http_gateway { port: 1, no_tls: true, pass_headers: "X-*" }', "not the name"),
        ("http_gateway { port: 4222, no_tls: true }", "already used by port"),
        ("http_gateway { port: 1, tls { cert_file: x, key_file: y } }", "f:1:"),
    ],
)
def test_a_mistake_has_its_position(text, error):
    with pytest.raises(ConfigError, match=error):
        try_out(configure(path="f", text=text).options)


def test_the_default_health_check_of_haproxy_needs_no_login(lab):
    lab.start(GATEWAY + "authorization { token: secret }")
    assert connect(lab, b"OPTIONS / HTTP/1.0\r\n\r\n").recv(12) == b"HTTP/1.1 204"


def test_idle_connections_do_not_lock_their_user_out(lab):
    users = "authorization { users: [{user: a, password: secret}, {user: b, password: secret}] }\n"
    lab.start(GATEWAY + users + "max_connections_per_user: 2")

    def logins():
        return lab.server.submit(lambda server: [*server.registry.open]).result()

    assert lab.caller("b")("POST publish/x").status == 204
    pool = [lab.caller("a") for _ in range(3)]
    assert [each("POST publish/x").status for each in (*pool[:2], pool[0])] == [204] * 3
    other, recent, _oldest = logins()
    assert pool[2]("POST publish/x").status == 204
    assert logins()[:-1] == [other, recent]
    assert [each("POST publish/x").status for each in pool * 2] == [204] * 6
    # A NATS client takes a place, too. A call in progress keeps its own.
    service = lab.nats("a", "slow")
    pool[2].begin("POST request/slow?timeout=60")
    wait_for(lambda: lab.gateway(lambda it: any(each.requests for each in it._channels)))
    assert pool[0]("POST publish/x").status == 429
    service.close()


def test_a_large_body_is_refused_before_it_is_read(lab):
    lab.start(GATEWAY, max_payload=20_000, max_pending=30_000)
    verifyObject(IServerPartPlugin, HttpGatewayPlugin())
    lab.gateway(lambda gateway: verifyObject(IClientPort, gateway.port))
    assert lab.caller()("POST publish/a", b"x" * 20_000).status == 204
    reader = lab.nats("", "a")
    for rest, status in [
        (b"Content-Length: 20001\r\nExpect: 100-continue\r\n\r\n", b"413"),
        (b"Transfer-Encoding: chunked\r\n\r\n4e21\r\n%b\r\n0\r\n\r\n" % (b"x" * 20_001), b"413"),
        (b"Content-Length: %b\r\nA: b\r\n\r\n" % (b"9" * 5000), b"400"),
    ]:
        assert (
            connect(lab, POST + rest + POST + b"\r\n").recv(999).startswith(b"HTTP/1.1 " + status)
        )
    assert lab.caller()("POST publish/a", b"x" * 5_000_000).json()["error"]["code"] == 413
    late = connect(lab, POST + b"Content-Length: 20000\r\n\r\n" + b"x" * 19_000)
    wait_for(lambda: lab.gateway(lambda gateway: gateway.bodies), "the first body")
    assert lab.caller()("POST publish/a", b"x" * 19_000).status == 503
    assert lab.caller()("POST publish/a", b"small").status == 204
    assert reader.receive()[3] == b"small"
    let_time_pass(lab)
    assert late.recv(999).startswith(b"HTTP/1.1 408")
    let_time_pass(lab)
    wait_for(lambda: not lab.gateway(lambda gateway: gateway.bodies + len(gateway._channels)))


def test_pipelined_calls_are_answered_in_order(lab):
    lab.start(GATEWAY)
    pair = POST + b"Content-Length: 1\r\n\r\nx" + b"GET /x HTTP/1.1\r\n\r\n"
    with connect(lab, pair * 200 + POST + b"Connection: close\r\n\r\n").makefile("rb") as answers:
        statuses = [line[9:12] for line in answers if line.startswith(b"HTTP/1.1")]
    assert statuses == [b"204", b"404"] * 200 + [b"204"]


def test_peers_that_do_not_read_get_no_more_and_are_closed(lab):
    lab.start(GATEWAY + "buckets { b {} }", jetstream=True)
    for number in range(30):
        assert lab.caller()(f"PUT kv/b/{number}", b"x" * 500_000).status == 200
    connect(lab, b"GET /v1/kv/b/1 HTTP/1.1\r\n\r\n" * 500)
    connect(lab, b"GET /v1/streams/KV_b/events HTTP/1.1\r\n\r\n")

    def buffered(gateway):
        blocked = [each.transport for each in gateway._channels if each.is_blocked]
        sizes.extend(len(each.dataBuffer) + each._tempDataLen for each in blocked)
        return len(blocked)

    # the kernel may enlarge its buffers, so a connection does not stay blocked
    sizes = []
    for _ in range(2):
        wait_for(lambda: lab.gateway(buffered) == 2, "full buffers")
    assert max(sizes) < 1_500_000
    wait_for(lambda: not let_time_pass(lab) and not lab.gateway(lambda each: each._channels))
    wait_for(lambda: not lab.server.submit(lambda server: len(server.registry.open)).result())


def test_limits_and_reloads_apply_to_calls_under_way(lab):
    def config(password):
        user = f"{{ user: ann, password: {password} }}"
        limits = "limits { max_connections: 2, max_payload: 900 }"
        account = f"users: [{user}], jetstream: enabled, {limits}"
        return f"{GATEWAY}accounts {{ A {{ {account}, streams {{ S {{}} }} }} }}"

    lab.start(config("secret"), jetstream=True)
    caller, events = lab.caller("ann"), lab.caller("ann").follow("S/events")
    assert caller("POST publish/a", b"x" * 901).status == 413
    assert caller("POST publish/a").status == 204
    assert lab.caller("ann")("POST publish/a").status == 429
    lab.reload(config("other"))
    assert [each["data"]["error"]["code"] for each in events] == [401]
    assert caller("POST publish/a").status == 401
    caller.authorization = basic("ann", "other")
    assert caller("POST publish/a", Origin="https://a.test").status == 204
    events = lab.caller("", caller.authorization).follow("S/events", Origin="https://a.test")
    lab.reload(config("other").replace("a.test", "b.test"))
    with suppress(OSError):
        assert not [*events]
    assert caller("POST publish/a", Origin="https://a.test").status == 403
    with pytest.raises(ReloadRefused, match="HTTPGateway"):
        lab.reload(config("other").replace(GATEWAY, ""))


@pytest.mark.parametrize("over", ["error", "drop"])
def test_a_rate_limit_holds_across_connections(lab, over):
    limit = "account { messages: 0.001 }, burst: 1000, over: " + over
    lab.start(f"{GATEWAY}hooks: [{{ plugin: rate_limit, options {{ {limit} }} }}]")
    assert [lab.caller()("POST publish/a").status for _ in range(3)] == [204, 429, 429]
    caller = lab.caller()
    assert [caller("POST publish/a").status for _ in range(3)] == [429] * 3


def test_an_unavailable_dependency_gets_a_retryable_status(lab, logged_failures):
    def authenticate(attempt):
        return {"ann": Identity("ann"), "eve": None}[attempt.connect["user"]]

    def hook(link, subject, reply, headers, payload):
        return {b"yes": True, b"no": False}[subject]

    lab.start(GATEWAY, authenticators=[authenticate], hooks=[hook])
    assert [lab.caller(user)("POST publish/yes").status for user in ("eve", "x")] == [401, 503]
    ann = lab.caller("ann")
    assert [ann(f"POST publish/{each}").status for each in ("x", "no", "yes")] == [503, 403, 204]
    logged_failures.flush(KeyError)
    (failure,) = lab.caller("x").follow("S/events", Last_Event_ID="1")
    assert failure["data"]["error"]["code"] == 503
    world = World(now=time.time())
    lab.start(f"""{GATEWAY} authorization {{ users: [{{ user: auth, password: secret }}]
        timeout: 0.2, auth_callout {{ issuer: {world.account.public_key}, auth_users: [auth] }} }}
        """)
    assert lab.caller("ann")("POST publish/a").status == 503
    with socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        resolver = f"URL(http://127.0.0.1:{closed.getsockname()[1]}/)"
        lab.start(f'{GATEWAY} operator: "{world.operator_jwt()}", resolver: "{resolver}"')
        token = world.user_jwt(bearer_token=True)
        assert lab.caller("", f"Bearer {token}")("POST publish/a").status == 503


def test_a_webhook_has_its_query_and_the_listed_headers(lab):
    lab.start(GATEWAY).reload(GATEWAY.replace("no_tls", "pass_headers: X-GitHub-Event, no_tls"))
    reader, call = lab.nats("", "a"), "POST publish/a?x=1;timeout=0&access_token=t&x=%0A&flag"
    assert lab.caller()(call, x_github_event="push", X_Other="no").status == 204
    assert reader.receive()[2].splitlines()[1:-1] == [
        b"X-GitHub-Event: push",
        b"Http-Query: x=1;timeout=0&x=%0A&flag",
    ]


@pytest.mark.parametrize("has_tls", [False, True])
def test_a_sender_that_half_closes_is_served(lab, tmp_path, has_tls):
    authority = Authority(tmp_path)
    own = authority.issue("server")
    tls = f'tls {{ cert_file: "{own.cert_file}", key_file: "{own.key_file}", timeout: 60 }}'
    lab.start(GATEWAY.replace("no_tls: true", tls) if has_tls else GATEWAY)
    service, raw = lab.nats("", "echo"), connect(lab)
    if has_tls:
        context = ssl.create_default_context(cafile=authority.cert_file)
        raw = lab.stack.enter_context(context.wrap_socket(raw, server_hostname="127.0.0.1"))
    raw.sendall(b"POST http://x/v1/request/echo?timeout=99 HTTP/1.1\r\n\r\n" + POST + b"\r\n")
    socket.socket.shutdown(raw, socket.SHUT_WR)
    wait_for(lambda: lab.gateway(lambda each: any(c.probe_at < inf for c in each._channels)))
    service.publish(service.receive()[1], b"")
    with raw.makefile("rb") as answers:
        assert [line[9:12] for line in answers if b"HTTP/1.1 2" in line] == [b"200", b"204"]


def test_requests_without_a_login_keep_nobody_out(lab, monkeypatch):
    users = "authorization { users: [{ user: ann, password: secret }, { user: guest }] }"
    lab.start(GATEWAY + users, max_payload=200_000, max_pending=210_000, no_auth_user="guest")
    body = b"Content-Length: 200000\r\n\r\n" + b"x" * 20_000
    assert b" 401 " in connect(lab, POST + b"Authorization: Bearer x\r\n" + body).recv(999)
    guest, ann = connect(lab, POST + body), lab.caller("ann")
    wait_for(lambda: lab.gateway(lambda gateway: gateway.bodies) == 20_000, "the first body")
    assert ann("POST publish/a", b"x" * 200_000).status == 204
    assert b" 503 " in guest.recv(999)
    monkeypatch.setattr("pubsub.http_gateway.unauthenticated._BUDGET", 50_000)
    silent = [connect(lab) for _ in range(10)]
    assert b" 503 " in silent[0].recv(999)
    assert lab.caller("ann")("POST publish/a").status == ann("POST publish/a").status == 204


def test_a_connection_subscribes_again_when_its_inbox_was_removed(lab):
    user = "{ user: ann, password: secret, permissions { subscribe: '_INBOX.>' } }"
    config = f"{GATEWAY}authorization {{ users: [{user}] }}, streams {{ S {{}} }}"
    ann = lab.start(config, jetstream=True).caller("ann")
    assert ann("POST store/S").json()["seq"] == 1
    lab.reload(config.replace("_INBOX", "other"))
    lab.reload(config)
    assert ann("POST store/S").json()["seq"] == 2


def test_a_large_value_can_be_read_at_a_leaf_node(lab):
    port = free_port()
    base = 'max_payload: 9000, default_js_domain { "$G": "" }\n'
    lab.start(
        f'{base}leafnodes {{ listen: "127.0.0.1:{port}" }}, buckets {{ b {{}} }}', jetstream=True
    )
    lab.start(f'{GATEWAY}{base}leafnodes {{ remotes: [{{ url: "nats://127.0.0.1:{port}" }}] }}')
    caller = lab.caller()
    wait_for(lambda: caller("PUT kv/b/k", b"x" * 8000).status == 200, "the hub")
    wait_for(lambda: caller("GET kv/b/k").body == b"x" * 8000, "the value")


def test_only_the_first_read_waits_for_a_bucket_without_direct_gets(lab):
    leaves = f'leafnodes {{ listen: "127.0.0.1:{free_port()}" }}'
    lab.start(GATEWAY + leaves + ", buckets { b { allow_direct: false } }", jetstream=True)
    assert lab.caller()("PUT kv/b/k", b"v").status == 200
    watcher = lab.nats(subject="$JS.API.DIRECT.>")
    wait_for(lambda: lab.caller()("GET kv/b/k?timeout=1").body == b"v")
    assert watcher.receive()[0].endswith(".k")
    watcher = lab.nats(subject="$JS.API.DIRECT.>")
    assert lab.caller()("GET kv/b/k?timeout=60").body == b"v"
    watcher.publish("$JS.API.DIRECT.marker", b"")
    assert watcher.receive()[0].endswith(".marker")


def test_a_declared_stream_is_unavailable_until_it_is_created(lab):
    config = f"""{GATEWAY} accounts {{
        A {{ jetstream: on, users: [{{ user: ann, password: secret }}], buckets {{ b {{}} }} }}
        B {{ jetstream: on, users: [{{ user: bob, password: secret }}] }} }}"""
    lab.start(config, jetstream=True)
    assert lab.nats("ann").request("$JS.API.STREAM.DELETE.KV_b")["success"]
    for call in "GET kv/b/k", "PUT kv/b/k", "GET streams/KV_b/events":
        wait_for(lambda call=call: lab.caller("ann")(f"{call}?timeout=0.3").status == 503)
        assert lab.caller("bob")(call).status == 404
    reader = lab.caller("ann")
    reader.begin("GET streams/KV_b/events?timeout=60")
    lab.reload(config)
    with reader.connection.getresponse() as response:
        assert response.status == 200


def test_a_slow_reader_stays_while_it_makes_progress(lab):
    lab.start(GATEWAY + "streams { S {} }", jetstream=True, max_payload=3_000_000)
    # JSON takes six bytes for each, which is more than the kernel holds
    assert lab.caller()("POST store/S", bytes(3_000_000), Connection="close").status == 200
    with connect(lab, b"GET /v1/streams/S/events HTTP/1.1\r\n\r\n").makefile("rb") as events:
        wait_for(lambda: lab.gateway(lambda each: any(c.is_blocked for c in each._channels)))
        assert len(events.read(7_000_000)) == 7_000_000
        let_time_pass(lab)
        assert events.readline().endswith(b'"}\n')


def test_a_bearer_is_a_token_or_a_jwt(lab):
    lab.start(GATEWAY + "authorization { token: t0ken }\nstreams { S {} }", jetstream=True)
    assert lab.caller("", "Bearer other")("POST store/S").status == 401
    assert lab.caller("", "bearer t0ken")("POST store/S").status == 200
    assert "t0ken" not in str(next(lab.caller().follow("S/events?access_token=t0ken")))
    world = World(now=time.time())
    lab.start(f"""{GATEWAY} operator: "{world.operator_jwt()}", resolver: MEMORY
        resolver_preload {{
          {world.account.public_key}: "{world.account_jwt()}"
          {world.system.public_key}: "{world.account_jwt(world.system, name="SYS")}"
        }}""")
    for is_bearer, status in (True, 204), (False, 401):
        token = world.user_jwt(bearer_token=is_bearer)
        assert lab.caller("", f"Bearer {token}")("POST publish/a").status == status


def test_a_certificate_is_a_login_until_its_authority_is_removed(lab, tmp_path):
    authority, other = Authority(tmp_path), Authority(tmp_path, "other")
    own = authority.issue("server")

    def tls(trusted):
        files = f'cert_file: "{own.cert_file}", key_file: "{own.key_file}"'
        return (
            f'tls {{ {files}, ca_file: "{trusted.cert_file}", verify_and_map: true, timeout: 60 }}'
        )

    def caller(name):
        context, issued = (
            ssl.create_default_context(cafile=authority.cert_file),
            authority.issue(name, client=True),
        )
        context.load_cert_chain(issued.cert_file, issued.key_file)
        return lab.caller(tls=context)

    users = 'authorization { users: [{ user: "CN=ann" }] }\n'
    lab.start(
        f"{users}http_gateway {{ port: -1, {tls(authority)} }}".replace(
            "port:", 'host: "127.0.0.1", port:'
        )
    )
    ann = caller("ann")
    assert (ann("POST publish/a").status, caller("eve")("POST publish/a").status) == (204, 401)
    assert ann("POST publish/a", b"x" * 3_000_000).status == 413
    assert ann("POST publish/a").status == 204
    lab.reload(f'{users}http_gateway {{ host: "127.0.0.1", port: -1, {tls(other)} }}')
    wait_for(lambda: ann("POST publish/a").status == 401, "the refusal")
    # Without its certificate, the name of such a user is not enough.
    lab.start(users + GATEWAY + tls(authority))
    assert lab.caller("", basic("CN=ann", ""))("POST publish/a").status == 401


def test_all_workers_take_calls_and_stamp_them(lab, tmp_path):
    config = GATEWAY + "workers: 2, stamp_sender: S, streams { S {} }"
    with ChildServer(tmp_path, config, jetstream=True) as server:
        wait_for(lambda: lab.caller(server=server)("POST store/S").status == 200, "the stream")
        events = [lab.caller(server=server).follow("S/events?deliver=new") for _ in range(8)]
        for number in range(2, 10):
            assert lab.caller(server=server)("POST store/S").json()["seq"] == number
            for each in events:
                assert next(each)["data"]["headers"] == {"Pubsub-Account": ["$G"]}
        with Nats(server.port) as client:
            assert client.request("$JS.API.STREAM.INFO.S")["state"]["consumer_count"] == 8
