"""Servers, and the backup commands in this process."""

from __future__ import annotations

from base64 import b64decode

import pytest

from pubsub.admin.main import main
from tests.jetstream.processes.clients import Site, code

KINDS = ["native", pytest.param("newer", marks=pytest.mark.interop)]


class Commands:
    """Each method returns the exit code; ``output`` is what it has printed."""

    def __init__(self, site, capsys, place):
        self.site, self._capsys, self.place, self.output = site, capsys, str(place), ""

    def url(self, *names):
        return ",".join(f"nats://127.0.0.1:{self.site.servers[name].port}" for name in names)

    def run(self, *arguments):
        status = main(arguments)
        self.output = "".join(self._capsys.readouterr())
        return status

    def backup(self, *flags, server="old"):
        return self.run("backup", "--server", self.url(server), "--to", self.place, *flags)

    def restore(self, *flags, server="new"):
        return self.run("restore", "--server", self.url(server), "--from", self.place, *flags)

    def backups(self, *flags):
        return self.run("backups", "--from", self.place, *flags)

    def times(self):
        """Those of all runs."""
        self.backups()
        return [line.split()[1] for line in self.output.splitlines()[1:] if line[0] == " "]

    def kinds(self):
        """By stream, whether the last run has taken a ``snapshot`` or an ``increment``."""
        words = (line.replace(",", "").split() for line in self.output.splitlines())
        return {it[0][:-1]: it[1] for it in words if it[1] in ("snapshot", "increment")}


@pytest.fixture(scope="module")
def site(tmp_path_factory):
    with Site(tmp_path_factory.mktemp("servers")) as made:
        yield made


def empty_server(site, name, kind="native", options=""):
    """A client of a server without streams, which is started once for all tests of a module."""
    key = f"{name}-{kind}-{len(options)}"
    if key not in site.servers:
        site.start(key, kind, site.jetstream(key, options))
    site.servers[name] = site.servers[key]
    return emptied(site.client("", name))


def emptied(client):
    for name in client.insist("STREAM.NAMES")["streams"] or ():
        assert not code(client.api(f"STREAM.DELETE.{name}"))
    return client


def start_cluster(site, name, kind="native", top=""):
    """Start three servers; return their names."""
    names = [f"{name}{number}" for number in range(3)]
    for each in names:
        site.start(each, kind, site.jetstream(each), site.cluster(each, names, name), top)
    site.await_health(*names)
    return names


def stored_messages(client, stream):
    """All that gets return."""
    found, request = [], {"seq": 1, "next_by_subj": ">"}
    while not code(answer := client.api(f"STREAM.MSG.GET.{stream}", request)):
        found.append(answer["message"])
        request["seq"] = found[-1]["seq"] + 1
    assert code(answer) == 10037, answer
    return found


def contents(client, stream):
    """The subject and the payload of each message, by sequence."""
    return {
        each["seq"]: (each["subject"], b64decode(each.get("data") or "").decode())
        for each in stored_messages(client, stream)
    }


def publish(client, subjects, payload="x"):
    """Store many messages."""
    *first, last = subjects
    for start in range(0, len(first), 1000):
        client.sync(*(f"PUB {it} {len(payload)}\r\n{payload}" for it in first[start:][:1000]))
    assert not code(client.request(last, payload))
