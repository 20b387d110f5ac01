"""The rules that decide which accounts may import an export."""

from __future__ import annotations

from dataclasses import replace

import pytest

from pubsub.accounts.exports import (
    ImportCheck,
    check_exports,
    check_import,
    find_export,
    is_revoked,
    usable,
)
from pubsub.errors import ConfigError
from pubsub.values.accounts import (
    AccountOptions,
    Export,
    LatencyOptions,
    ResponseType,
    ServiceExport,
    ServiceImport,
    StreamExport,
    StreamImport,
)

B = AccountOptions("B")


def exporter(*exports: StreamExport | ServiceExport) -> AccountOptions:
    return AccountOptions("A", exports=exports)


def may_stream(subject: str, *exports: StreamExport | ServiceExport) -> bool:
    return check_import(B, StreamImport("A", subject), exporter(*exports)).export is not None


def may_call(subject: str, *exports: StreamExport | ServiceExport) -> bool:
    return check_import(B, ServiceImport("A", subject), exporter(*exports)).export is not None


def test_public_export_admits_every_account() -> None:
    """The subject itself, or a part of it."""
    export = StreamExport("s.>")
    assert may_stream("s.>", export)
    assert may_stream("s.a.*", export)
    assert not may_stream(">", export)
    assert not may_stream("t", export)


def test_services_and_streams_are_separate() -> None:
    assert not may_stream("q", ServiceExport("q"))
    assert not may_call("q", StreamExport("q"))
    assert may_call("q", ServiceExport("q"))


@pytest.mark.parametrize("subject", ["", ".", "a..b", "a b", ">.a"])
def test_invalid_subject_cannot_be_imported(subject: str) -> None:
    assert not may_stream(subject, StreamExport(subject), StreamExport(">"))


def test_private_export_admits_listed_accounts() -> None:
    """An empty list admits none."""
    assert may_stream("s", StreamExport("s", accounts=("X", "B")))
    assert not may_stream("s", StreamExport("s", accounts=("X",)))
    assert not may_stream("s", StreamExport("s", accounts=()))


def test_export_of_the_exact_subject_precedes_a_wider_one() -> None:
    everything = StreamExport(">")
    mine = StreamExport("s.*", accounts=("X",))
    assert not may_stream("s.*", everything, mine)
    assert may_stream("s.a", everything, mine)
    assert find_export((everything, mine), "s.a", StreamExport) is everything


def test_token_position_limits_the_import_to_the_importers_name() -> None:
    """A wildcard in its place is refused."""
    export = StreamExport("acc.*.>", account_token_position=2)
    assert may_stream("acc.B.x", export)
    assert may_stream("acc.B.>", export)
    assert not may_stream("acc.A.x", export)
    assert not may_stream("acc.*.x", export)
    assert not may_stream("acc.*.>", export)


def test_token_position_precedes_the_list_of_accounts() -> None:
    """As in nats-server."""
    export = StreamExport("acc.*", accounts=("X",), account_token_position=2)
    assert may_stream("acc.B", export)


class TestActivations:
    """Exports that need a token."""

    IMPORT = ServiceImport("A", "q", token="jwt")
    EXPORT = ServiceExport("q", token_required=True)

    def result(self, outcome: float | bool | None) -> ImportCheck:
        calls: list[tuple[object, ...]] = []

        def check(
            importer: AccountOptions,
            import_: StreamImport | ServiceImport,
            export: Export,
            of: AccountOptions,
        ) -> float | bool | None:
            calls.append((importer, import_, export, of))
            return outcome

        result = check_import(B, self.IMPORT, exporter(self.EXPORT), check)
        assert calls == [(B, self.IMPORT, self.EXPORT, exporter(self.EXPORT))]
        return result

    def test_valid_activation_admits_until_it_expires(self) -> None:
        assert self.result(True) == ImportCheck(self.EXPORT, 0.0)
        assert self.result(0.0) == ImportCheck(self.EXPORT, 0.0)
        assert self.result(1234.0) == ImportCheck(self.EXPORT, 1234.0)

    def test_invalid_activation_is_refused(self) -> None:
        assert self.result(False).export is None
        assert self.result(None).export is None

    def test_import_without_an_activation_is_refused_without_a_check(self) -> None:

        def check(*arguments: object) -> bool:
            raise AssertionError

        import_ = replace(self.IMPORT, token="")
        assert check_import(B, import_, exporter(self.EXPORT), check).export is None

    def test_without_a_checker_every_activation_is_refused(self) -> None:
        """As in a server without JWTs."""
        assert check_import(B, self.IMPORT, exporter(self.EXPORT)).export is None


@pytest.mark.parametrize(
    ("revocations", "revoked"),
    [
        ({}, False),
        ({"B": 10}, True),
        ({"B": 11}, True),
        ({"B": 9}, False),
        ({"*": 10}, True),
        ({"B": 1, "*": 12}, True),
        ({"X": 99}, False),
    ],
)
def test_revocation_covers_activations_issued_before_it(
    revocations: dict[str, int], revoked: bool
) -> None:
    """``*`` revokes those of all accounts."""
    assert is_revoked(StreamExport("s", revocations=revocations), "B", 10) is revoked


LATENCY = LatencyOptions("lat")


@pytest.mark.parametrize(
    ("export", "text"),
    [
        (StreamExport("a..b"), 'stream export "a..b" of account "A": invalid subject'),
        (ServiceExport("a b"), 'service export "a b" of account "A": invalid subject'),
        (StreamExport("a.b", account_token_position=2), "invalid subject: account_token_position"),
        (StreamExport("a.*", account_token_position=3), "invalid subject: account_token_position"),
        (StreamExport("a.*", account_token_position=-1), "invalid subject: account_token_position"),
        (
            ServiceExport("q", latency=LatencyOptions("lat", 101)),
            "bad sampling percentage, should be 1-100",
        ),
        (
            ServiceExport("q", latency=LatencyOptions("lat.*")),
            "invalid publish subject: use a valid subject without wildcards",
        ),
        (
            ServiceExport("q.>", latency=LatencyOptions("q.lat")),
            "invalid publish subject: use a subject that no service export of this account matches",
        ),
        (
            ServiceExport("q", response_type=ResponseType.STREAM, latency=LATENCY),
            "bad service response type: latency requires response_type: singleton",
        ),
    ],
)
def test_invalid_exports_are_refused(export: StreamExport | ServiceExport, text: str) -> None:
    """The texts begin like those of nats-server."""
    with pytest.raises(ConfigError) as raised:
        check_exports(exporter(export))
    assert text in raised.value.message


def test_valid_exports_are_accepted() -> None:
    check_exports(
        exporter(
            StreamExport("s.*", account_token_position=2),
            ServiceExport("q.>", latency=LATENCY),
            ServiceExport("r", latency=LatencyOptions("lat", 0)),
        )
    )


def test_invalid_latency_in_a_jwt_is_left_out_and_the_service_kept() -> None:
    good, bad = (
        ServiceExport("q", latency=LATENCY),
        ServiceExport("q", response_type=ResponseType.CHUNKED, latency=LATENCY),
    )
    assert usable(exporter(good), good) is good
    assert usable(exporter(bad), bad) == replace(bad, latency=None)
