"""Names by which servers recognise origins; the hashes are those of nats-server 2.15.3."""

from __future__ import annotations

from pathlib import Path

import pytest

from pubsub.jetstream.origins.names import (
    Delivered,
    SourcePosition,
    consumer_id,
    given_consumer,
    index_name,
    read_delivered,
    read_source,
    write_source,
)
from pubsub.jetstream.streams.config import StreamSource
from tests.jetstream.origins.worlds import Files, add, wait


def _source(**fields: object) -> StreamSource:
    return StreamSource.from_json(fields)


@pytest.mark.parametrize(
    ("fields", "index"),
    [
        ({"name": "O"}, "O > >"),
        ({"name": "O", "filter_subject": "a.*"}, "O a.* >"),
        (
            {"name": "O", "subject_transforms": [{"src": "a", "dest": "b"}, {}]},
            "O a\f> b\f>",
        ),
        ({"name": "O", "external": {"api": "$JS.hub.API", "deliver": ""}}, "O:bTMUkJQk > >"),
        ({"name": "O", "consumer": {"name": "c", "deliver_subject": "d"}}, "O:C=k1i3jIye > >"),
    ],
)
def test_the_index_name_contains_place_filters_and_destinations(
    fields: dict[str, object], index: str
) -> None:
    assert index_name(_source(**fields)) == index


def test_an_existing_consumer_is_named_with_its_stream() -> None:
    consumer = {"name": "c", "deliver_subject": "d"}
    assert given_consumer(_source(name="O", consumer=consumer)) == "O c"


def test_the_names_of_consumers_are_those_of_nats_server() -> None:
    source, filtered = _source(name="W"), _source(name="W", filter_subject="a")
    assert consumer_id("MW", "$G", "", None) == "wlikDEbF"
    assert consumer_id("S", "$G", "", "") == "N6lXlrSF"
    ids = {
        consumer_id("S", "$G", "", index_name(source)),
        consumer_id("S", "$G", "", index_name(filtered)),
        consumer_id("S", "$G", "hub", ""),
        "N6lXlrSF",
    }
    assert len(ids) == 4


@pytest.mark.parametrize(
    "reply",
    [b"$JS.ACK.O.c.1.5.6.7.8", b"$JS.ACK.hub.hash.O.c.1.5.6.7.8", b"$JS.ACK.d.h.O.c.1.5.6.7.8.x"],
)
def test_the_reply_subject_describes_the_delivery(reply: bytes) -> None:
    assert read_delivered(reply) == Delivered(b"c", 1, 5, 6, 7, 8)


@pytest.mark.parametrize(
    "reply",
    [
        b"",
        b"a.b.O.c.1.5.6.7.8",
        b"$JS.ACK.O.c.1.5.6.7",
        b"$JS.ACK.O.c.1.x.6.7.8",
        b"$JS.ACK.O.c.1.99999999999999999999.6.7.8",
        b"$JS.ACK.O.c.1.5.6.99999999999999999999.8",
        b"$JS.ACK.O.c.1.999999999999999999999.6.7.8",
    ],
)
def test_other_reply_subjects_are_not_deliveries(reply: bytes) -> None:
    assert read_delivered(reply) is None


def test_the_header_for_a_source_is_that_of_nats_server() -> None:
    value = write_source("K k.t >", 13, b"k.t", "Eo3huJSE")
    assert value == b"K 13 k.t > k.t Eo3huJSE"
    assert read_source(value) == SourcePosition("K k.t >", 13, "Eo3huJSE")
    assert read_source(write_source("K > >", 1, b"a", "")) == SourcePosition("K > >", 1, "")


@pytest.mark.parametrize("value", [b"", b"K 13", b"$JS.ACK.O.c.1.5.6.7.8", b"K x > > a"])
def test_older_headers_have_no_position(value: bytes) -> None:
    assert read_source(value) is None


def test_a_consumer_keeps_its_name_while_other_sources_come_and_go(tmp_path: Path) -> None:
    files, names = Files(tmp_path), set()
    world = files.start()
    world.stream("O", retention="interest")
    own, site = {"name": "O"}, {"name": "O", "external": {"api": "$JS.b.API"}}
    add(world, sources=[own, site])
    filtered = own | {"filter_subject": "O.a"}
    for sources in ([own, site], [own], [filtered], [filtered, site], [filtered, own]):
        assert len(names) < 2
        assert "error" not in world.request("STREAM.UPDATE.M", {"name": "M", "sources": sources})
        world.close()
        world = files.start()
        wait(world, 2)
        names.update(world.request("CONSUMER.NAMES.O")["consumers"])
    # two sources of one origin never share a consumer
    assert len(names) == 2
    world.close()
