"""An HTTP client for the gateway's tests."""

from __future__ import annotations

import json
from base64 import b64encode
from http.client import HTTPConnection, HTTPSConnection
from itertools import islice
from typing import NamedTuple
from urllib.parse import urlsplit

from tests.support.patience import PATIENCE

GATEWAY = (
    'http_gateway { listen: "127.0.0.1:-1", no_tls: true, allowed_origins: "https://a.test" }\n'
)


def basic(user, password="secret"):
    return "Basic " + b64encode(f"{user}:{password}".encode()).decode()


class Reply(NamedTuple):
    status: int
    headers: object
    body: bytes

    def json(self):
        assert self.headers["Content-Type"] == "application/json"
        return json.loads(self.body)


class Caller:
    """One connection. In the names of headers, ``_`` stands for ``-``."""

    def __init__(self, url, authorization="", tls=None):
        address = urlsplit(url).netloc
        if tls is None:
            self.connection = HTTPConnection(address, timeout=PATIENCE)
        else:
            self.connection = HTTPSConnection(address, timeout=PATIENCE, context=tls)
        self.authorization = authorization
        self.response = None

    def begin(self, call, body=None, **headers):
        method, path = call.split()
        named = {"Authorization": self.authorization, **headers}
        sent = {name.replace("_", "-"): value for name, value in named.items() if value}
        self.connection.request(method, f"/v1/{path}", body, sent)

    def answer(self):
        response = self.connection.getresponse()
        return Reply(response.status, response.headers, response.read())

    def __call__(self, call, body=None, **headers):
        self.begin(call, body, **headers)
        return self.answer()

    def follow(self, path, **headers):
        """Return an iterator over the events, each a dictionary of its fields."""
        self.begin(f"GET streams/{path}", **headers)
        self.response = self.connection.getresponse()
        assert self.response.status == 200, self.response.read()
        assert self.response.headers["Content-Type"] == "text/event-stream"
        return _events(self.response)

    def close(self):
        if self.response is not None:
            self.response.close()
        self.connection.close()


def _events(response):
    event = {}
    for line in response:
        name, _, value = line.decode().rstrip("\n").partition(": ")
        if name:
            event[name] = json.loads(value) if name == "data" else value
        elif line == b"\n":
            if "data" in event:
                yield event
            event = {}


def take(events, count):
    return [
        (each["event"], *each["data"].values()) if "event" in each else each["data"]["seq"]
        for each in islice(events, count)
    ]
