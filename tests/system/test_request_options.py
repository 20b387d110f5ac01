"""The JSON options of requests, read as in Go, and the filters for servers."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

import pytest

from pubsub.config.options import Options
from pubsub.system.request_options import RequestError, is_for_this_server, read_options
from pubsub.wire.info import ServerInfo
from tests.support.finished import finished

FIELDS = {"limit": "int", "auth": "bool", "sort": "string", "cid": "uint64", "for": "time.Duration"}
STRUCT = "ConnzEventOptions"
INFO = ServerInfo("NAB", "edge-1", "2.15.0", "CPython", "10.0.0.1", 4222, 1048576, cluster="east")
OPTIONS = Options(server_tags=("rack:1", "big"))


@pytest.mark.parametrize("data", [b"", b"null", b"{}", b' {"unknown": [1]} ', b'{"limit": null}'])
def test_missing_options_are_empty(data: bytes) -> None:
    assert finished(read_options(data, FIELDS, STRUCT)) == {}


def test_option_names_are_not_case_sensitive() -> None:
    data = b'{"LIMIT": 5, "Auth": true, "sort": "cid", "server_name": "x", "tags": ["a", null]}'
    assert finished(read_options(data, FIELDS, STRUCT)) == {
        "limit": 5, "auth": True, "sort": "cid", "server_name": "x", "tags": ("a", "")
    }  # fmt: skip


@pytest.mark.parametrize(
    ("data", "text"),
    [
        (b"[]", "cannot unmarshal array into Go value of type server.ConnzEventOptions"),
        (b'"x"', "cannot unmarshal string into Go value of type server.ConnzEventOptions"),
        (b"1", "cannot unmarshal number into Go value of type server.ConnzEventOptions"),
        (b'{"auth": "x"}', "string into Go struct field ConnzEventOptions.auth"),
        (b'{"auth": {}}', "object into Go struct field"),
        (b'{"limit": 1.5}', "number 1.5 into Go struct field"),
        (b'{"for": 1.5}', "number 1.5 into Go struct field ConnzEventOptions.for"),
        (b'{"for": "1s"}', "of type time.Duration"),
        (b'{"limit": true}', "bool into Go struct field"),
        (b'{"cid": -1}', "number -1 into Go struct field"),
        (b'{"limit": 99999999999999999999}', "number into Go struct field"),
        (b'{"limit": 1e999}', "number into Go struct field"),
        (b'{"tags": [1]}', "number into ConnzEventOptions.tags.0 of type string"),
        (b'{"auth":', "unexpected end of JSON input"),
        (b"\xff", r"invalid character '\xff' looking for beginning of value"),
        (b"[" * 100_000, "exceeded max depth"),
        (b'{"limit": ' + b"9" * 10_000 + b"}", ""),
        (b"{" + b'"limit":1,' * 1000 + b'"limit":1}', "more than 1000 fields"),
    ],
)
def test_invalid_options_are_refused(data: bytes, text: str) -> None:
    with pytest.raises(RequestError) as caught:
        finished(read_options(data, FIELDS, STRUCT))
    assert text in str(caught.value)
    assert len(str(caught.value)) < 200


@pytest.mark.parametrize(
    ("filters", "answer"),
    [
        ({}, True),
        ({"server_name": "edge"}, True),
        ({"server_name": "edge", "exact_match": True}, False),
        ({"server_name": "edge-1", "exact_match": True}, True),
        ({"server_name": "other"}, False),
        ({"host": "10."}, True),
        ({"host": "11."}, False),
        ({"cluster": "ea"}, True),
        ({"cluster": "west"}, False),
        ({"tags": ["RACK:1", "big"]}, True),
        ({"tags": ["big", "small"]}, False),
        ({"domain": "hub"}, False),
        ({"domain": ""}, True),
    ],
)
def test_filters_select_servers(filters: dict[str, Any], answer: bool) -> None:
    assert is_for_this_server(filters, INFO, OPTIONS) is answer


def test_domain_filter_must_match_exactly() -> None:
    assert is_for_this_server({"domain": "hub"}, replace(INFO, domain="hub"), OPTIONS)
