"""Stream and service imports, subject by subject, with the cases of nats-server's
addShadowSubscriptions."""

from __future__ import annotations

import pytest
from hypothesis import given
from hypothesis import strategies as st
from zope.interface.verify import verifyObject

from pubsub.accounts.imports import (
    ServiceSpec,
    StreamImports,
    StreamSpec,
    service_route,
    service_spec,
    stream_spec,
)
from pubsub.errors import ConfigError
from pubsub.interfaces import IStreamImports, ISubjectMapper
from pubsub.router.subjects import is_subset, matches
from pubsub.values.accounts import (
    LatencyOptions,
    ResponseType,
    ServiceExport,
    ServiceImport,
    StreamImport,
)


def shadows_of(subject: bytes, *imports: StreamImport) -> list[tuple[bytes, bytes]]:
    """The subjects of the subscriptions in the exporting account, each with the subject that a
    message on it (wildcards replaced) has in the importing account."""
    made = StreamImports([stream_spec(import_) for import_ in imports])
    verifyObject(IStreamImports, made)
    found = []
    for shadow in made.shadows(subject):
        assert shadow.account == "E"
        sent = shadow.subject.replace(b"*", b"any").replace(b">", b"more.rest")
        if shadow.mapper is None:
            found.append((shadow.subject, sent))
        else:
            verifyObject(ISubjectMapper, shadow.mapper)
            delivered, always = shadow.mapper.map(sent)
            assert always
            found.append((shadow.subject, delivered))
    return found


PLAIN = StreamImport("E", "s.*.x")


@pytest.mark.parametrize(
    ("subject", "there"),
    [
        # the subject itself, a subset, a superset
        (b"s.*.x", b"s.*.x"),
        (b"s.1.x", b"s.1.x"),
        (b"s.>", b"s.*.x"),
        (b">", b"s.*.x"),
        (b"*.*.*", b"s.*.x"),
        # partial overlaps
        (b"*.1.*", b"s.1.x"),
        (b"*.1.>", b"s.1.x"),
        (b"s.1.*", b"s.1.x"),
    ],
)
def test_subscription_receives_the_overlap_with_the_import(subject: bytes, there: bytes) -> None:
    ((shadow, _),) = shadows_of(subject, PLAIN)
    assert shadow == there


@pytest.mark.parametrize("subject", [b"s", b"s.1", b"s.1.y", b"t.>", b"*.*", b"s.1.x.y", b"*.1.y"])
def test_subscription_without_overlap_receives_nothing(subject: bytes) -> None:
    assert shadows_of(subject, PLAIN) == []


PREFIXED = StreamImport("E", "s.>", "from.e.s.>")


@pytest.mark.parametrize(
    ("subject", "there", "here"),
    [
        (b"from.e.s.>", b"s.>", b"from.e.s.more.rest"),
        (b"from.e.s.a", b"s.a", b"from.e.s.a"),
        (b"from.e.s.a.*", b"s.a.*", b"from.e.s.a.any"),
        (b"from.>", b"s.>", b"from.e.s.more.rest"),
        (b"*.*.*.b", b"s.b", b"from.e.s.b"),
        (b"*.*.s.*.c", b"s.*.c", b"from.e.s.any.c"),
    ],
)
def test_prefix_is_added_to_delivered_subjects(subject: bytes, there: bytes, here: bytes) -> None:
    assert shadows_of(subject, PREFIXED) == [(there, here)]


SWAPPED = StreamImport("E", "a.*.b.*", "z.$2.$1")


@pytest.mark.parametrize(
    ("subject", "there", "here"),
    [
        (b"z.*.*", b"a.*.b.*", b"z.any.any"),
        (b"z.2.1", b"a.1.b.2", b"z.2.1"),
        (b"z.2.*", b"a.*.b.2", b"z.2.any"),
        (b"*.*.1", b"a.1.b.*", b"z.any.1"),
        (b"z.>", b"a.*.b.*", b"z.any.any"),
        (b"*.2.>", b"a.*.b.2", b"z.2.any"),
    ],
)
def test_reordered_wildcards_are_mapped_both_ways(
    subject: bytes, there: bytes, here: bytes
) -> None:
    assert shadows_of(subject, SWAPPED) == [(there, here)]


def test_three_rotated_wildcards_are_mapped_both_ways() -> None:
    """In this case, the two directions differ."""
    turned = StreamImport("E", "a.*.*.*", "b.{{wildcard(2)}}.$3.{{ Wildcard( 1 ) }}")
    assert stream_spec(turned) == StreamSpec(
        "E",
        b"a.*.*.*",
        b"b.*.*.*",
        b"b.{{wildcard(2)}}.$3.{{ Wildcard( 1 ) }}",
        b"a.$3.$1.$2",
    )
    assert shadows_of(b"b.1.2.3", turned) == [(b"a.3.1.2", b"b.1.2.3")]


def test_renamed_subject_is_received_by_any_matching_subscription() -> None:
    renamed = StreamImport("E", "there", "here.now")
    assert shadows_of(b"here.now", renamed) == [(b"there", b"here.now")]
    assert shadows_of(b"here.*", renamed) == [(b"there", b"here.now")]
    assert shadows_of(b">", renamed) == [(b"there", b"here.now")]
    assert shadows_of(b"there", renamed) == []


@pytest.mark.parametrize(("subject", "to"), [("s", ""), ("s", "t"), ("s.*", "t.$1")])
def test_traces_continue_if_the_import_allows_it(subject: str, to: str) -> None:
    for allowed in (False, True):
        import_ = StreamImport("E", subject, to, allow_trace=allowed)
        (shadow,) = StreamImports([stream_spec(import_)]).shadows(b">")
        assert shadow.allow_trace is allowed


def test_mapping_that_changes_nothing_is_left_out() -> None:
    """Such imports take the fast path."""
    (shadow,) = StreamImports([stream_spec(StreamImport("E", "s.*", "s.$1"))]).shadows(b"s.1")
    assert shadow.mapper is None


def test_several_imports_are_applied_in_the_configured_order() -> None:
    assert [there for there, _ in shadows_of(b">", PLAIN, PREFIXED, SWAPPED)] == [
        b"s.*.x",
        b"s.>",
        b"a.*.b.*",
    ]


_tokens = st.sampled_from([b"a", b"b", b"c"])
_patterns = st.lists(st.sampled_from([b"a", b"b", b"c", b"*"]), min_size=1, max_size=4)


@given(remote=_patterns, wanted=_patterns, tails=st.tuples(st.booleans(), st.booleans()),
       sent=st.lists(_tokens, min_size=1, max_size=5))  # fmt: skip
def test_message_is_received_exactly_if_its_mapped_subject_matches(
    remote: list[bytes], wanted: list[bytes], tails: tuple[bool, bool], sent: list[bytes]
) -> None:
    stream = b".".join(remote + [b">"] * tails[0])
    pattern = b".".join([b"p", *wanted] + [b">"] * tails[1])
    message = b".".join(sent)
    import_ = StreamImport("E", stream.decode(), "p." + stream.decode())
    shadows = StreamImports([stream_spec(import_)]).shadows(pattern)
    reached = any(matches(message, shadow.subject) for shadow in shadows)
    assert all(is_subset(shadow.subject, stream) for shadow in shadows)
    assert reached == (matches(message, stream) and matches(b"p." + message, pattern))


@pytest.mark.parametrize(
    ("import_", "text"),
    [
        (StreamImport("E", "a..b"), "invalid subject"),
        (StreamImport("E", "a", "b c"), "invalid subject"),
        (StreamImport("E", "a.*.*", "b.$1"), "not using all of the token wildcard(s)"),
        (StreamImport("E", "a.*.*", "b.$1.$1"), "not using all of the token wildcard(s)"),
        (StreamImport("E", "a.*", "b.$2"), "wildcard index out of range"),
        (StreamImport("E", "a.>", "b.c"), "invalid subject"),
        (
            StreamImport("E", "a.*", "b.{{partition(3,1)}}"),
            "the only mapping function allowed for import transforms is {{Wildcard()}}",
        ),
    ],
)
def test_invalid_stream_imports_are_refused(import_: StreamImport, text: str) -> None:
    """The text is nats-server's, and names the import."""
    with pytest.raises(ConfigError) as raised:
        stream_spec(import_)
    assert text in raised.value.message
    assert f'stream import "{import_.subject}" from account "E"' in raised.value.message


# --- services ------------------------------------------------------------------------------


def requested_subject(subject: bytes, import_: ServiceImport) -> bytes:
    """The subject in the exporting account for a request on ``subject``."""
    route = service_route(service_spec(import_, None), None, "SYS")
    assert matches(subject, route.subject)
    if route.mapper is None:
        return subject
    verifyObject(ISubjectMapper, route.mapper)
    there, always = route.mapper.map(subject)
    assert always
    return there


@pytest.mark.parametrize(
    ("import_", "local", "sent", "there"),
    [
        (ServiceImport("E", "q"), b"q", b"q", b"q"),
        (ServiceImport("E", "q", "here"), b"here", b"here", b"q"),
        (ServiceImport("E", "q.*"), b"q.*", b"q.1", b"q.1"),
        (ServiceImport("E", "q.*", "here.*"), b"here.*", b"here.1", b"q.1"),
        (ServiceImport("E", "q.*.*", "h.$2.$1"), b"h.*.*", b"h.2.1", b"q.1.2"),
        (ServiceImport("E", "q.>", "h.>"), b"h.>", b"h.a.b", b"q.a.b"),
        (ServiceImport("E", "q", "h.*"), b"h.*", b"h.1", b"q"),
    ],
)
def test_service_request_is_mapped_to_the_exporting_account(
    import_: ServiceImport, local: bytes, sent: bytes, there: bytes
) -> None:
    assert service_spec(import_, None).local == local
    assert requested_subject(sent, import_) == there


@pytest.mark.parametrize(
    ("import_", "text"),
    [
        (ServiceImport("E", "q."), "invalid subject"),
        (ServiceImport("E", "q.*.*", "h.$1"), "not using all of the token wildcard(s)"),
        (ServiceImport("E", "q.*", "h"), "failed to create mapping transform"),
        (ServiceImport("E", "q.>", "h.*"), "failed to create mapping transform"),
    ],
)
def test_invalid_service_imports_are_refused(import_: ServiceImport, text: str) -> None:
    """The text is nats-server's, and names the import."""
    with pytest.raises(ConfigError) as raised:
        service_spec(import_, None)
    assert text in raised.value.message
    assert f'service import "{import_.subject}" from account "E"' in raised.value.message


def test_service_import_takes_response_type_and_latency_from_the_export() -> None:
    latency = LatencyOptions("lat")
    export = ServiceExport(
        "q.*",
        response_type=ResponseType.CHUNKED,
        response_threshold=3.0,
        latency=latency,
        allow_trace=True,
    )
    spec = service_spec(ServiceImport("E", "q.1", share=True), export)
    assert spec == ServiceSpec(
        "E", b"q.1", b"q.1", b"", ResponseType.CHUNKED, 3.0, True, "q.*", latency, True
    )
    observer = object()
    route = service_route(spec, observer, "SYS")  # type: ignore[arg-type]
    assert route.export == ("E", "q.*")
    assert route.response is ResponseType.CHUNKED
    assert route.threshold == 3.0
    assert route.share
    assert route.allow_trace
    assert route.observer is observer


@pytest.mark.parametrize(
    ("to", "wanted"),
    [("b.*", b"b.c"), ("b.*", b"*.c"), ("b.>", b"b.c.d"), ("b.>", b">"), ("b.$1", b"b.$1")],
)
def test_literal_import_gets_its_destination_as_it_is_written(to: str, wanted: bytes) -> None:
    assert shadows_of(wanted, StreamImport("E", "a", to)) == [(b"a", to.encode())]
    assert shadows_of(b"c.c", StreamImport("E", "a", to)) == []


def test_literal_service_may_look_like_a_transform() -> None:
    route = service_route(service_spec(ServiceImport("E", "a.$1", "b"), None), None, "")
    assert route.mapper.map(b"b") == (b"a.$1", True)
