"""The shell blocks of the documentation are run, except those in ``NOT_RUN``.

Each page has a session here. The sessions run the commands as printed; a few replace a path outside
the test's directory, a secret or a duration. tests/docs/commands.py lists the blocks that no test
runs, with the reasons, and those that have a test of their own. Commands within sentences are not
run.
"""

from __future__ import annotations

import fcntl
import re
import shutil
import sys
import tempfile
from collections.abc import Callable, Iterator
from pathlib import Path
from textwrap import indent

import pytest

from pubsub.consensus import library
from tests.admin.stores import damage, fill, write_stream
from tests.docs.commands import NOT_RUN, OWN_TEST, PAGES, commands, for_session, lines
from tests.docs.pages import BLOCKS, EXAMPLES
from tests.support.needs.router import native_backend
from tests.support.oidc_provider import packages
from tests.support.paths import ROOT
from tests.support.terminal import Terminal, need

Start = Callable[..., Terminal]
Session = Callable[[list[str], Start], None]
SESSIONS: dict[str, Session] = {}
#: pages whose commands take several seconds
SLOW: set[str] = set()


def session(page: str, *, slow: bool = False) -> Callable[[Session], Session]:
    """Register a function that runs the commands of a page, which it receives in order."""

    def register(function: Session) -> Session:
        SESSIONS[page] = function
        if slow:
            SLOW.add(page)
        return function

    return register


@pytest.fixture
def start(tmp_path: Path) -> Start:
    """``start("security/token")``: a terminal in a copy of that example; ``start()``: in a
    checkout whose ``.venv`` is the environment of this test."""

    def start(example: str = "", **environment: str) -> Terminal:
        place = tmp_path / "place" / example
        if example:
            shutil.copytree(EXAMPLES / example, place)
        else:
            place.mkdir()
            for path in ROOT.iterdir():
                # a server of the reader may have left the last two
                if path.name not in (".venv", "data", "twistd.pid"):
                    (place / path.name).symlink_to(path)
            (place / ".venv").symlink_to(sys.prefix)
        return Terminal(place, **environment)

    return start


@pytest.fixture
def port_4222() -> Iterator[None]:
    """Lock the port in the pages, since several tests may run at the same time."""
    with (Path(tempfile.gettempdir()) / "pubsub-tests-4222.lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        yield


@pytest.mark.parametrize("name", sorted({*PAGES, *NOT_RUN, *OWN_TEST}))
def test_each_command_is_tested_or_listed_with_a_reason(name: str) -> None:
    blocks = commands(name)
    existing = {*range(len(blocks)), *(line for block in blocks for line in lines(block))}
    excluded, separate = set(NOT_RUN.get(name, {})), set(OWN_TEST.get(name, {}))
    assert excluded | separate <= existing
    assert not excluded & separate
    assert name in SESSIONS or not for_session(name)


def test_assigned_tests_exist() -> None:
    sources = "".join(each.read_text() for each in Path(__file__).parent.glob("test_*.py"))
    tests = re.findall(r"(?m)^@documented\n(?:@.*\n)*def (\w+)", sources)
    assert {name for page in OWN_TEST.values() for name in page.values()} <= {*tests}


SERVER = "pubsub-server -c server.conf &"
READY = "Server is ready"
INSTALL_NATS = "go install github.com/nats-io/natscli/nats@v0.5.1"


def subscribe(terminal: Terminal, command: str, server: str = SERVER) -> None:
    """Start the server of an example, and a subscriber that runs until the test ends."""
    terminal.type(server)
    terminal.see(READY)
    terminal.type(f"{command} &")
    terminal.see("Subscribing on ")


@session("README.md")
def readme(blocks: list[str], start: Start) -> None:
    (daemon,) = blocks
    with start() as terminal:
        terminal.type(f"{daemon} &")
        terminal.see(READY)
        terminal.run("nats stream add ORDERS --subjects orders --defaults")
        terminal.see("Stream ORDERS was created")


@session("CONTRIBUTING.md", slow=True)
def contributing(blocks: list[str], start: Start) -> None:
    test, reference = blocks
    page = "docs/reference/options.rst"
    with start(PYTEST_ADDOPTS="-p no:cacheprovider") as terminal:
        terminal.run(test)
        terminal.see(" passed")
        assert reference.endswith(f" {page}")
        terminal.run(reference.replace(page, "options.rst"))
        terminal.run(f"cmp options.rst {page}")


#: settings with which pip installs into the directory of the example, without a network
PIP = {
    "PIP_TARGET": "installed",
    "PYTHONPATH": "installed",
    "PIP_NO_INDEX": "1",
    "PIP_NO_DEPS": "1",
    "PIP_NO_BUILD_ISOLATION": "0",
    "PIP_DISABLE_PIP_VERSION_CHECK": "1",
    "PYTEST_ADDOPTS": "-p no:cacheprovider",
}


@session("examples/schema_hook/README.md", slow=True)
def schema_hook(blocks: list[str], start: Start) -> None:
    serve, test = blocks
    with start("schema_hook", **PIP) as terminal:
        terminal.type(f"{serve} &")
        terminal.see(READY)
        terminal.run(test)
        terminal.see(" passed")


#: replaces the identity provider
ENDPOINT = f"""
python {ROOT / "tests/support/oidc_endpoint.py"} > port &
while ! test -s port; do sleep 0.1; done
sed -i "s|https://login.example.com|http://127.0.0.1:$(cat port)|" server.conf
"""


@session("examples/oidc_authenticator/README.md", slow=True)
def oidc_authenticator(blocks: list[str], start: Start) -> None:
    serve, test = blocks
    page = "examples/oidc_authenticator/README.md"
    (client,) = [b.text for b in BLOCKS if b.kind == "client" and str(b).startswith(page)]
    program = f"async def main():\n{indent(client, '    ')}\n    await nc.close()\n"
    with start("oidc_authenticator", **PIP) as terminal:
        terminal.write("client.py", f"import asyncio\n{program}asyncio.run(main())\n")
        terminal.run(ENDPOINT)
        terminal.type(f"{serve.replace('=secret', '=hush')} &")
        terminal.see(READY)
        terminal.run("ACCESS_TOKEN=ann python client.py")
        terminal.run(test)
        terminal.see(" passed")


@session("docs/howto/security/oidc.rst", slow=True)
def shop(blocks: list[str], start: Start) -> None:
    modules = packages() / "node_modules"
    with start("shop", PYTHONUNBUFFERED="1") as terminal:
        terminal.run(f"[ -e node_modules ] || ln -s {modules} .")
        terminal.type(*blocks)
        for text in "The provider is ready", READY, "Serving HTTP":
            terminal.see(text)


@session("docs/tutorial/index.rst")
def tutorial(blocks: list[str], start: Start) -> None:
    need("nc", "apt-get install netcat-openbsd")
    server, client, first_messages, connect, configured, authorized, check = blocks
    listen, publish = first_messages.splitlines()
    with start() as terminal:
        terminal.run("cp examples/hello.py examples/server.conf .; rm .venv examples")
        subscribe(terminal, listen, f"{server} &\nFIRST=$!")
        # the input stays open, as at a terminal
        terminal.type(f"(echo PING; sleep 60) | {connect} &")
        terminal.see("PONG")
        terminal.run(publish)
        terminal.run(client)
        terminal.see("nice to meet you, joe")
        terminal.run("kill $FIRST; wait $FIRST")
        terminal.run(check)
        terminal.see("is valid")
        terminal.type(f"{configured} &")
        terminal.see("Listening for client connections on 127.0.0.1:4222")
        terminal.see("[INF] Server is ready\n")
        terminal.run(authorized)


@session("docs/tutorial/streams.rst")
def streams(blocks: list[str], start: Start) -> None:
    server, store, read, limit, configured, read_again = blocks
    page = "docs/tutorial/streams.rst"
    (config,) = [b.text for b in BLOCKS if b.kind == "config" and str(b).startswith(page)]
    with start() as terminal:
        terminal.type(f"{server} &\nFIRST=$!")
        terminal.see(READY)
        terminal.run(store)
        terminal.see("one tea")
        terminal.run(read)
        terminal.see("Acknowledged message")
        terminal.run(limit)
        terminal.see("Maximum Age")
        terminal.run("kill $FIRST; wait $FIRST")
        terminal.write("streams.conf", config)
        terminal.type(f"{configured} &")
        terminal.run("until nats stream info ORDERS; do sleep 0.2; done")
        terminal.run(read_again)
        terminal.see("str seq: 2 ")


@session("docs/tutorial/replicas.rst", slow=True)
def replicas(blocks: list[str], start: Start) -> None:
    need("curl", "apt-get install curl")
    if (missing := library.missing()) is not None:
        pytest.skip(missing)
    servers, store, kill, go_on, wipe, healthy, stop = blocks
    with start() as terminal:
        terminal.run(servers)
        page = "curl -fs http://127.0.0.1:822$n"
        formed = f"{page}/jsz | grep -q meta_cluster && {page}/healthz"
        terminal.run(f"for n in 1 2 3; do until {formed}; do sleep 0.2; done; done")
        terminal.run(store)
        terminal.see("one tea")
        terminal.run(kill)
        terminal.run("until nats consumer info ORDERS kitchen; do sleep 0.2; done")
        terminal.run(go_on)
        terminal.see("tries: 1 / cons seq: 2 / str seq: 2 / pending: 1")
        terminal.see("OFFLINE")
        terminal.run(wipe)
        terminal.run(healthy)
        terminal.run("""curl -s http://127.0.0.1:822${leader#n}/jsz | grep '"messages": 3,'""")
        terminal.run(f"{stop}\nwait")


@session("docs/howto/mqtt.rst")
def mqtt(blocks: list[str], start: Start) -> None:
    need("mosquitto_pub", "apt-get install mosquitto-clients")
    server, store, command = blocks
    with start("mqtt") as terminal:
        terminal.type(f"{server} &")
        terminal.see(READY)
        terminal.run(store)
        terminal.see("Nmqtt-Pub: 1")
        terminal.run(command)
        terminal.see("valves/7/set half open")


@session("docs/howto/websocket.rst")
def browser(blocks: list[str], start: Start) -> None:
    """tests/interop/test_browser.py runs the script of the page."""
    serve, publish = blocks
    with start("browser") as terminal:
        terminal.run(serve)
        terminal.see("Listening for websocket clients on ws://127.0.0.1:8080")
        terminal.see(READY)
        terminal.run(publish)
        terminal.see("Published")


@session("docs/topics/mirrors-and-sources.rst")
def mirrors_and_sources(blocks: list[str], start: Start) -> None:
    (create,) = blocks
    with start() as terminal:
        terminal.type("pubsub-server -js -sd ./streams &")
        terminal.see(READY)
        terminal.run("nats stream add ORDERS --subjects 'orders.>' --defaults")
        terminal.run("nats stream add INVOICES --subjects 'invoices.>' --defaults")
        terminal.run("nats pub --jetstream orders.new 'one tea'")
        terminal.run(create)
        terminal.run("until nats stream get BACKUP 1; do sleep 0.2; done")
        terminal.see("one tea")


@session("docs/howto/fleet.rst")
def fleet(blocks: list[str], start: Start) -> None:
    site, store, hub, read, command, work = lines(blocks[0])
    with start("fleet") as terminal:
        terminal.type(site)
        terminal.see("OUTBOX is created")
        terminal.run(store)
        terminal.type(hub)
        for each in (read, command, work):
            terminal.run(f"until {each}; do sleep 0.5; done")
        terminal.see("\n71.5\n")
        terminal.see("\nclose valve\n")
        terminal.see("tries: 1 / cons seq: 1 / str seq: 1 / pending: 0")
        for info in (
            "stream info OUTBOX -j | grep 'messages",
            "c info COMMANDS worker -j | grep 'k_pending",
        ):
            terminal.run(f"until nats {info}\": 0'; do sleep 0.5; done")


@session("docs/howto/stream-storage.rst")
def stream_storage(blocks: list[str], start: Start) -> None:
    add, create_key, take_over, orphans = blocks
    page = "docs/howto/stream-storage.rst"
    config = next(b.text for b in BLOCKS if b.kind == "config" and str(b).startswith(page))
    with start() as terminal:
        archive = 'archive { options { path: "./archive" } }\n    store_dir'
        terminal.write("server.conf", config.replace("store_dir", archive))
        terminal.run("mkdir archive")
        terminal.run(create_key)
        terminal.type(SERVER)
        terminal.see(READY)
        terminal.run(add)
        terminal.run("nats stream info LOGS")
        terminal.see("Compression: S2")
        terminal.run(take_over)
        terminal.see("is now the only owner")
        terminal.run(orphans)
        terminal.see("orphans: 0")


@session("docs/howto/back-up-streams.rst")
def back_up_streams(blocks: list[str], start: Start) -> None:
    save, restore, save_account, restore_account, remove, undo = blocks
    with start() as terminal:
        terminal.write("queue.conf", "streams { JOBS { protected: true } }")
        terminal.type("pubsub-server -js -sd ./streams -c queue.conf &")
        terminal.see(READY)
        terminal.run("nats stream add ORDERS --subjects 'orders.>' --defaults")
        terminal.run("nats pub --jetstream orders.new 'one tea'")
        terminal.run(save)
        terminal.run(restore)
        terminal.run(save_account)
        terminal.run("nats stream rm ORDERS --force")
        terminal.run(f"{restore_account.strip()} || true")
        terminal.see('stream "JOBS" exists already')
        terminal.run(remove)
        terminal.run(restore_account)
        terminal.run("nats stream get ORDERS 1")
        terminal.see("one tea")
        terminal.run("nats stream purge ORDERS --force")
        terminal.run(undo)
        terminal.see("Jobs for ORDERS: 1")


@session("docs/howto/continuous-backups.rst", slow=True)
def continuous_backups(blocks: list[str], start: Start) -> None:
    save, restore, go_back = blocks
    with start() as terminal:
        terminal.type("pubsub-server -js -sd ./streams &")
        terminal.see(READY)
        terminal.run("nats stream add ORDERS --subjects 'orders.>' --defaults")
        terminal.run("nats pub --jetstream orders.new 'one tea'")
        terminal.run(save)
        terminal.see("All runs are whole.")
        terminal.run("nats stream rm ORDERS --force")
        terminal.run(restore)
        terminal.run("nats stream purge ORDERS --force")
        terminal.run(go_back.replace("2h", "0s"))
        terminal.run("nats stream get ORDERS 1")
        terminal.see("one tea")


@session("docs/howto/failed-jobs.rst")
def failed_jobs(blocks: list[str], start: Start) -> None:
    """test_queue_incident.py runs the same commands with real workers."""
    with start() as terminal:
        terminal.write("queue.conf", "streams { JOBS { consumers { w {} } }, FAILED {} }")
        terminal.type("pubsub-server -js -sd ./streams -c queue.conf &")
        terminal.see(READY)
        terminal.run("until nats consumer info JOBS w && nats stream info FAILED; do sleep 1; done")
        fields = "Reason:KeyError", "Stream:JOBS", "Subject:JOBS", "Consumer:w"
        terminal.run(
            "nats pub --jetstream FAILED job"
            + "".join(f" -H Dead-Letter-{each}" for each in fields)
        )
        for block, result in zip(blocks, ("Jobs for JOBS: 1", "Replayed: 1"), strict=True):
            terminal.run(block)
            terminal.see(result)


@session("docs/howto/repair-streams.rst")
def repair_streams(blocks: list[str], start: Start) -> None:
    check, repair = blocks
    with start() as terminal:
        terminal.write("server.conf", 'jetstream { store_dir: "./streams" }')
        messages = fill(terminal.directory / "streams")
        terminal.run(check)
        terminal.see("1 stream with 10 readable messages: no damage found")
        damage(messages, b"payload 4")
        terminal.run(repair)
        terminal.see("A > S is repaired: 9 messages")


@session("docs/howto/from-nats-server.rst")
def from_nats_server(blocks: list[str], start: Start) -> None:
    """The paths are made relative. tests/interop/test_nats_store.py has a real nats-server."""
    check, move, take, take_from, give = (block.replace(" /", " ./") for block in blocks)
    with start() as terminal:
        terminal.run("mkdir -p etc/nats var/lib/pubsub")
        terminal.write("etc/nats/server.conf", 'jetstream { store_dir: "./var/lib/nats" }')
        write_stream(terminal.directory / "var/lib/nats", "ORDERS")
        terminal.run(check)
        terminal.see("/etc/nats/server.conf is valid (sha256:")
        terminal.run(take)
        terminal.run(take_from)
        terminal.run("ls var/lib/pubsub/pubsub/streams/A/ORDERS.*; rm -r var/lib/nats/jetstream")
        terminal.run(give)
        terminal.run("ls var/lib/nats/jetstream/A/streams/ORDERS/msgs/1.blk")
        terminal.write("old.conf", 'jetstream { store_dir: "./old" }, streams { S {} }')
        terminal.type("pubsub-server -c old.conf &")
        terminal.see("S is created")
        terminal.type("pubsub-server -js -sd ./new -p 4223 2> new.log &")
        terminal.run(f"until grep -q '{READY}' new.log; do sleep 0.1; done")
        terminal.run(move)
        terminal.see("the same on both sides: 1.")


def write_configuration(terminal: Terminal, name: str) -> None:
    page = (ROOT / "docs/howto" / name).read_text(encoding="utf-8")
    terminal.write("server.conf", page.partition(":class: config")[2].partition(".. code")[0])


@session("docs/howto/stamp-sender.rst")
def stamp_sender(blocks: list[str], start: Start) -> None:
    run, publish, show = blocks[0].splitlines()
    with start() as terminal:
        write_configuration(terminal, "stamp-sender.rst")
        terminal.type(run)
        terminal.see("ORDERS is created")
        terminal.run(publish)
        terminal.run(show)
        terminal.see("Pubsub-User: shop")
        terminal.run(f"! {show} | grep -q boss")


@session("docs/howto/http-gateway.rst")
def http_gateway(blocks: list[str], start: Start) -> None:
    need("curl", "apt-get install curl")
    run, *calls, follow = lines("\n".join(blocks))
    with start() as terminal:
        write_configuration(terminal, "http-gateway.rst")
        terminal.type(run)
        terminal.see("KV_settings is created")
        for call in calls:
            terminal.run(f"{call}; echo")
        for answer in '"seq":1}', '"revision":1}', '"revision":2}', "\nred\n":
            terminal.see(answer)
        terminal.type(f"{follow} &")
        terminal.see('"data":"tea"')
        terminal.see('"X-GitHub-Event":["push"],"Http-Query":["shop=7"]')


@session("docs/howto/declare-streams.rst")
def declare_streams(blocks: list[str], start: Start) -> None:
    check, run, show = blocks[0].splitlines()
    with start() as terminal:
        write_configuration(terminal, "declare-streams.rst")
        terminal.run(check)
        terminal.type(run)
        terminal.see("ORDERS > billing is created")
        terminal.run(show)


@session("docs/howto/trace-messages.rst")
def trace_messages(blocks: list[str], start: Start) -> None:
    (trace,) = blocks
    with start() as terminal:
        terminal.type("pubsub-server -js -sd ./streams &")
        terminal.see(READY)
        terminal.run("nats stream add ORDERS --subjects 'orders.>' --defaults")
        terminal.run(trace)
        terminal.see('stream:"ORDERS" subject:"orders.new"')


@session("docs/reference/command-line.rst")
def command_line(blocks: list[str], start: Start) -> None:
    (command,) = blocks
    with start("security/accounts") as terminal:
        terminal.type(f"{command} &")
        terminal.see(READY)


@session("docs/howto/prometheus.rst", slow=True)
def prometheus(blocks: list[str], start: Start) -> None:
    need("curl", "apt-get install curl")
    serve, read = blocks[0].splitlines()
    check, watch = blocks[1].splitlines()
    with start("prometheus") as terminal:
        terminal.type(serve)
        terminal.see(READY)
        terminal.run(read)
        terminal.see('gnatsd_varz_connections{server_id="edge"} 0')
        for program in ("promtool", "prometheus"):
            need(program, "apt-get install prometheus")
        terminal.run("sed -i 's/15s/1s/' prometheus.yml")
        terminal.run(check)
        rules = (ROOT / "examples/prometheus/alerts.yml").read_text(encoding="utf-8")
        terminal.see(f"SUCCESS: {rules.count('- alert: ')} rules found")
        terminal.type(watch)
        query = "http://127.0.0.1:9090/api/v1/query?query=gnatsd_varz_connections"
        terminal.run(f"until curl -s '{query}' | grep edge; do sleep 0.2; done")


@session("docs/howto/test-your-application.rst")
def compare(blocks: list[str], start: Start) -> None:
    need("nats-server", "apt-get install nats-server")
    (command,) = blocks
    with start("testing", PYTEST_ADDOPTS="-p no:cacheprovider --rootdir=.") as terminal:
        terminal.run(command)
        terminal.see(" passed")


@session("docs/howto/tls.rst")
def tls(blocks: list[str], start: Start) -> None:
    (command,) = blocks
    need("nats", INSTALL_NATS)
    with start("security/accounts") as terminal:
        terminal.run(command)
        files = "--tlscert server-cert.pem --tlskey server-key.pem"
        terminal.type(f"pubsub-server --tls {files} &")
        terminal.see(READY)
        terminal.run("nats --server tls://localhost:4222 --tlsca server-cert.pem pub greet hello")


def token(blocks: list[str], start: Start) -> None:
    server, client = blocks
    with start("security/token") as terminal:
        subscribe(terminal, client, f"{server} &")


def password(blocks: list[str], start: Start) -> None:
    client, script = blocks
    with start("security/password") as terminal:
        subscribe(terminal, client)
        for number, line in enumerate(script.splitlines()):
            typed = "" if "echo" in line else "echo s3cr3t | "
            terminal.run(f"{typed}{line}")
            terminal.see(["$2b$11$", "$argon2id$", "$2b$11$", "$2b$11$"][number])


def nkeys(blocks: list[str], start: Start) -> None:
    keys, client = blocks
    with start("security/nkeys") as terminal:
        terminal.run(keys)
        subscribe(
            terminal,
            client,
            f"export SENSOR READER=$(pubsub-passwd --nkey user | tail -1)\n{SERVER}",
        )


def certificates(blocks: list[str], start: Start) -> None:
    authority, client = blocks
    with start("security/tls") as terminal:
        terminal.run(authority)
        subscribe(terminal, client)


@session("docs/howto/security/authentication.rst")
def authentication(blocks: list[str], start: Start) -> None:
    token(blocks[:2], start)
    password(blocks[2:4], start)
    nkeys(blocks[4:6], start)
    certificates(blocks[6:], start)


@session("docs/howto/security/proxies.rst")
def proxies(blocks: list[str], start: Start) -> None:
    proxy, client = blocks
    with start("security/proxies") as terminal:
        terminal.type(f"{proxy} &")
        terminal.see(READY)
        terminal.type(f"{client} &")
        terminal.see("Subscribing on greet")


@session("docs/howto/security/operator.rst")
def operator(blocks: list[str], start: Start) -> None:
    need("nsc", "go install github.com/nats-io/nsc/v2@v2.16.0")
    create, push, client = blocks
    with start("security/operator") as terminal:
        # nsc stores its keys below these directories
        terminal.run("unset NKEYS_PATH NSC_HOME")
        terminal.run("export HOME=$PWD XDG_CONFIG_HOME=$PWD/config XDG_DATA_HOME=$PWD/data")
        terminal.run(create)
        terminal.run("pubsub-server -t -c memory.conf")
        terminal.type("pubsub-server -c full.conf &")
        terminal.see(READY)
        terminal.run(push)
        terminal.type(f"{client} &")
        terminal.see("Subscribing on greet")


@session("docs/howto/security/live.rst")
def live(blocks: list[str], start: Start) -> None:
    (client,) = blocks
    with start("security/live") as terminal:
        terminal.type("python people.py &")
        terminal.see("nats://127.0.0.1:4222")
        terminal.type(f"{client} &")
        terminal.see("Subscribing on news.>")


@session("docs/howto/security/sharing.rst")
def sharing(blocks: list[str], start: Start) -> None:
    both, measurements = blocks
    answer, ask = both.splitlines()
    with start("security/sharing") as terminal:
        terminal.type(SERVER)
        terminal.see(READY)
        terminal.type(f"{answer} &")
        terminal.see("Listening on ")
        terminal.run(ask)
        terminal.see("\ndone\n")
    with start("security/latency") as terminal:
        subscribe(terminal, measurements)


@session("docs/howto/security/accounts.rst")
def accounts(blocks: list[str], start: Start) -> None:
    client, both = blocks
    with start("security/accounts") as terminal:
        subscribe(terminal, client)
    servers, events = both.splitlines()
    with start("security/system") as terminal:
        terminal.type(SERVER)
        terminal.see(READY)
        terminal.run(servers)
        terminal.type(f"{events} &")
        terminal.see("Listening for ")


@session("docs/howto/security/permissions.rst")
def permissions(blocks: list[str], start: Start) -> None:
    (client,) = blocks
    with start("security/permissions") as terminal:
        subscribe(terminal, client)


@pytest.mark.parametrize(
    "page", [pytest.param(page, marks=[pytest.mark.slow] * (page in SLOW)) for page in SESSIONS]
)
def test_commands_of_a_page_work(page: str, start: Start, port_4222: None) -> None:
    blocks = commands(page)
    assert blocks
    if any(re.search(r"(?<![\w/-])nats ", block) for block in blocks):
        need("nats", INSTALL_NATS)
    if any("pubsub-epoll" in block for block in blocks):
        native_backend()
    SESSIONS[page](for_session(page), start)
