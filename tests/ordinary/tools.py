"""The programs that watch servers with logins, with their usual flags, on another machine.

An item is something that such a program shows about an application.
"""

import asyncio
import re
import subprocess
import tempfile
import time
from contextlib import closing, contextmanager
from urllib.parse import urlsplit
from urllib.request import Request, urlopen

import nats

from tests.ordinary.logins import LOGIN, SYSTEM_LOGIN
from tests.support.patience import PATIENCE
from tests.support.ports import free_port

PROGRAMS = ("nats", "nats-surveyor", "nats-top", "prometheus-nats-exporter")
#: Those of the official Helm chart, and the startup probe of our values for it.
_PROBES = ("", "?js-server-only=true", "?js-enabled-only=true", "?startup=true")


async def _start(job):
    client, name = await nats.connect(job["home"], name="shop"), job["name"]
    await client.subscribe("orders")
    js = client.jetstream()
    await js.add_stream(name=name, subjects=[name], max_msgs=77, num_replicas=job["replicas"])
    await js.add_consumer(
        name, durable_name="worker", description="invoices", metadata={"team": "billing"}
    )
    for _ in range(3):
        await js.publish(name)
    return client


@contextmanager
def _application(job):
    """A stream with three messages and a consumer, and the client ``shop`` at ``n1``, which
    subscribes to ``orders`` and to its inbox."""
    with closing(asyncio.new_event_loop()) as loop:
        client = loop.run_until_complete(_start(job))
        yield
        loop.run_until_complete(client.close())


def _missing(patterns, text):
    return [None if re.search(each, text, re.MULTILINE) else f"no {each}" for each in patterns]


def _series(name, value=r"\S+", /, **labels):
    """The pattern of a line of metrics."""
    wanted = "".join(f'(?=.*\\b{label}="{text}")' for label, text in labels.items())
    return f"^{name}{wanted}{{.*}} {value}$"


def _scrape(command, port, patterns):
    """Run an exporter until its page has all patterns; the figures of followers can be behind."""
    text, end = "", time.monotonic() + PATIENCE
    with subprocess.Popen(command, stdout=subprocess.DEVNULL) as process:
        try:
            while any(_missing(patterns, text)) and time.monotonic() < end:
                time.sleep(0.2)
                text = _get(f"http://127.0.0.1:{port}/metrics")
        finally:
            process.kill()
    return _missing(patterns, text)


def _get(url, **headers):
    try:
        with urlopen(Request(url, headers=headers), timeout=PATIENCE) as answer:
            return answer.read().decode()
    except OSError as error:
        return str(error)


def _shows(command, pattern):
    done = subprocess.run(command, capture_output=True, text=True, timeout=PATIENCE)
    if done.returncode:
        return f"{command[0]} failed: {done.stderr.strip()[-200:]}"
    return _missing([pattern], done.stdout)[0]


def probes(job):
    """The kubelet requests the address of each pod."""
    urls = [f"{base}/healthz{query}" for base in job["monitoring"] for query in _PROBES]
    pages = [_get(url, **{"User-Agent": "kube-probe/1.34"}) for url in urls]
    return [None if '"status":"ok"' in page else page for page in pages]


def exporter(job):
    """prometheus-nats-exporter reads all its pages."""
    port, stream = free_port(), {"account": "APP", "stream_name": job["name"]}
    command = [
        "prometheus-nats-exporter", "-a", "127.0.0.1", "-p", str(port), "-varz", "-connz_detailed",
        "-routez", "-gatewayz", "-leafz", "-subz", "-healthz", "-accstatz", "-accountz",
        "-jsz", "all", "-jsz_consumer_meta_keys", "team", *job["monitoring"],
    ]  # fmt: skip
    consumer = {"consumer_desc": "invoices", "consumer_meta_team": "billing", **stream}
    patterns = [
        _series("gnatsd_varz_connections", "[1-9].*"),
        _series("gnatsd_varz_server_name"),
        _series("gnatsd_connz_subscriptions", "2", name="shop", account="APP", lang="python3"),
        _series("gnatsd_routez_num_routes"),
        _series("gnatsd_subsz_num_subscriptions", "[1-9].*"),
        _series("gnatsd_healthz_status", "0"),
        _series("gnatsd_accstatz_current_connections", "[1-9].*", account="APP"),
        _series("gnatsd_accountz_client_connections", "[1-9].*", account_name="APP"),
        _series("jetstream_stream_total_messages", "3", **stream),
        _series("jetstream_stream_limit_messages", "77", **stream),
        _series("jetstream_consumer_num_pending", "3", **consumer),
    ]
    with _application(job):
        return _scrape(command, port, patterns)


def surveyor(job):
    """nats-surveyor asks in the system account."""
    port, url = free_port(), job["entries"][0].replace(LOGIN, SYSTEM_LOGIN)
    command = [
        "nats-surveyor", "--addr", "127.0.0.1", "--port", str(port), "--servers", url,
        "--count", str(len(job["entries"])), "--accounts", "--jsz", "all",
    ]  # fmt: skip
    patterns = [
        f"^nats_survey_surveyed_count {len(job['entries'])}$",
        _series("nats_core_connection_count", "[1-9].*", server_name="n1"),
        _series("nats_core_account_conn_count", "[1-9].*", account="APP"),
        _series("nats_stream_total_messages", "3", stream=job["name"]),
        _series("nats_consumer_num_pending", "3", stream=job["name"], consumer_name="worker"),
    ]
    with _application(job):
        return _scrape(command, port, patterns)


def top(job):
    """nats-top lists the connections of ``n1``, also with the column of subscriptions."""
    address = urlsplit(job["monitoring"][0])
    command = ["nats-top", "-s", address.hostname, "-m", str(address.port), "-o", "-"]
    with _application(job):
        return [
            _shows([*command, *flags], r"(?s)Server: n1.* shop +2 .*python3")
            for flags in ([], ["-u"], ["-sort", "subs"])
        ]


def cli(job):
    """The nats command, as a user of the application and of the system account."""
    url, name = job["entries"][0], job["name"]
    system = url.replace(LOGIN, SYSTEM_LOGIN)
    commands = [
        (url, "account info", "APP"),
        (url, "stream report", name),
        (url, f"consumer info {name} worker", "invoices"),
        (url, f"stream get {name} 3 --json", f'"subject": "{name}"'),
        (system, "server list", "n3"),
        (system, "server report connections", "shop"),
        (system, "server report jetstream", "n3"),
        (system, "server request connections --subscriptions", '"orders"'),
        (system, "server check server --name n1", "OK"),
    ]
    with _application(job), tempfile.TemporaryDirectory() as home:
        program = "env", f"XDG_CONFIG_HOME={home}", "nats"
        return [
            _shows([*program, "-s", server, *words.split()], shown)
            for server, words, shown in commands
        ]


TOOLS = {each.__name__: each for each in (probes, exporter, surveyor, top, cli)}
