"""The accounts of a server, and the calls that configure the router."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

import pytest
from twisted.internet.defer import Deferred, fail, succeed
from zope.interface.verify import verifyObject

from pubsub.accounts.plans import Plan, Planner
from pubsub.errors import ClosedState, ConfigError, CredentialsError, ImportCycle
from pubsub.interfaces import IAccounts
from pubsub.values.accounts import (
    AccountLimits,
    AccountOptions,
    LatencyOptions,
    MappingEntry,
    ServiceExport,
    ServiceImport,
    StreamExport,
    StreamImport,
    TraceOptions,
    WeightedDestination,
)
from tests.accounts.fakes import NOW, World

E = AccountOptions("E", exports=(StreamExport("s.>"), ServiceExport("q")))
I = AccountOptions("I", imports=(StreamImport("E", "s.a"), ServiceImport("E", "q")))  # noqa: E741
#: the claims of accounts from JWTs
JWT = object()


def mapping(source: str, to: str) -> MappingEntry:
    return MappingEntry(source, (WeightedDestination(to),))


def test_registry_provides_i_accounts() -> None:
    verifyObject(IAccounts, World().accounts)


def test_global_and_system_account_always_exist() -> None:
    world = World()
    assert list(world.accounts.names()) == ["$G", "$SYS"]
    assert world.accounts.find("$G") == AccountOptions("$G")
    assert world.accounts.find("A") is None
    assert list(World(system_account="").accounts.names()) == ["$G"]
    assert list(World(system_account="S").accounts.names()) == ["$G", "S"]


def test_global_account_can_be_configured() -> None:
    limited = AccountOptions("$G", limits=AccountLimits(max_connections=1))
    assert World(limited).accounts.find("$G") == limited


def test_router_receives_imports() -> None:
    """In whatever order the accounts are configured."""
    for configured in ((E, I), (I, E)):
        world = World(*configured)
        assert world.router.imported_streams("I", b"s.>") == [("E", b"s.a")]
        assert world.router.requests("I") == {"q": "E"}
        assert world.router.requests("E") == {}


def test_every_account_has_the_system_services() -> None:
    world = World(E)
    assert [route.subject for route in world.router.services["$G"]] == [
        b"$SYS.REQ.ACCOUNT.PING.CONNZ",
        b"$SYS.REQ.SERVER.PING.CONNZ",
        b"$SYS.REQ.ACCOUNT.PING.STATZ",
        b"$SYS.REQ.USER.INFO",
    ]
    info = world.router.services["E"][3]
    assert info.share
    assert info.mapper is not None
    assert info.mapper.map(info.subject) == (b"$SYS.REQ.USER.E.INFO", True)


def test_router_receives_mappings_until_they_are_removed() -> None:
    world = World(replace(E, mappings=(mapping("a", "b"),)))
    mapper = world.router.mappers["E"]
    assert mapper is not None
    assert mapper.map(b"a") == (b"b", True)
    world.accounts.update(E)
    assert world.router.mappers["E"] is None


def test_router_traces_by_traceparent_in_accounts_with_a_destination() -> None:
    traced = replace(E, trace=TraceOptions("t"))
    world = World(traced, I)
    assert world.router.traced == {"E"}
    world.accounts.update(E)
    assert world.router.traced == set()
    world.accounts.update(traced)
    world.accounts.update(replace(I, trace=TraceOptions("t", 5)))
    assert world.router.traced == {"E", "I"}
    world.accounts.remove("E")
    assert world.router.traced == {"I"}


def test_mappings_depend_on_the_cluster_name() -> None:
    """The name may come from other servers; accounts without mappings are not updated."""
    there = MappingEntry("a", (WeightedDestination("c", 100, "C"), WeightedDestination("b")))
    world = World(replace(E, mappings=(there,)), I)
    mapped = []
    for cluster in ("C", "C", "D"):
        world.accounts.in_cluster(cluster)
        mapper = world.router.mappers["E"]
        assert mapper is not None
        mapped.append((mapper, mapper.map(b"a")[0]))
    assert [subject for _, subject in mapped] == [b"c", b"c", b"b"]
    assert mapped[0][0] is mapped[1][0]
    assert "I" not in world.router.mappers


def test_router_receives_only_changes() -> None:
    """Each call makes it check every subscription."""
    world = World(E, I)
    world.router.calls.clear()
    world.accounts.replace_all((E, I))
    world.accounts.update(replace(E, limits=AccountLimits(max_payload=5)))
    assert world.router.calls == []
    world.accounts.update(replace(I, imports=I.imports[:1]))
    assert world.router.calls == [("services", "I")]


@pytest.mark.parametrize(
    "wrong",
    [
        (I,),
        (E, replace(I, imports=(StreamImport("E", "t"),))),
        (replace(E, exports=(StreamExport("a..b"),)),),
        (replace(E, mappings=(mapping("a", "b.$1"),)),),
        (
            AccountOptions("A", exports=(ServiceExport("q"),), imports=(ServiceImport("B", "q"),)),
            AccountOptions("B", exports=(ServiceExport("q"),), imports=(ServiceImport("A", "q"),)),
        ),
    ],
)
def test_invalid_configuration_changes_nothing(wrong: tuple[AccountOptions, ...]) -> None:
    world = World(E, I)
    client = world.client("I")
    world.router.calls.clear()
    with pytest.raises(ConfigError):
        world.accounts.replace_all(wrong)
    assert list(world.accounts.names()) == ["$G", "$SYS", "E", "I"]
    assert world.router.calls == []
    assert client.happened == []


def test_invalid_update_changes_nothing() -> None:
    world = World(E, I)
    world.router.calls.clear()
    back = ServiceImport("I", "q")
    with pytest.raises(ConfigError, match="not authorized"):
        world.accounts.update(replace(E, imports=(back,)))
    with pytest.raises(ConfigError, match='"X" account not defined'):
        world.accounts.update(AccountOptions("N", imports=(StreamImport("X", "s"),)))
    assert world.accounts.find("E") is E
    assert world.accounts.find("N") is None
    assert world.router.calls == []


def test_update_that_closes_a_cycle_is_refused() -> None:
    world = World(E, replace(I, exports=(ServiceExport("q"),)))
    with pytest.raises(ImportCycle, match="import forms a cycle: E -> I -> E"):
        world.accounts.update(replace(E, imports=(ServiceImport("I", "q"),)))


def test_removed_export_ends_the_imports(log: list[str]) -> None:
    """Until it returns."""
    world = World(E, I)
    world.accounts.update(replace(E, exports=(ServiceExport("q"),)))
    assert world.router.imported_streams("I", b"s.a") == []
    assert world.router.requests("I") == {"q": "E"}
    reason = (
        'Error adding stream import "s.a" from account "E": '
        'stream import not authorized (account "I")'
    )
    assert list(world.accounts.incomplete("I")) == [reason]
    assert log == [reason]
    world.accounts.update(E)
    assert world.router.imported_streams("I", b"s.a") == [("E", b"s.a")]
    assert list(world.accounts.incomplete("I")) == []
    assert list(world.accounts.incomplete("nowhere")) == []


def test_changed_response_type_reaches_the_importers() -> None:
    world = World(E, I)
    world.accounts.update(replace(E, exports=(ServiceExport("q", response_threshold=1.0),)))
    route = world.router.services["I"][0]
    assert route.threshold == 1.0
    assert route.export == ("E", "q")


class TestRemoving:
    """Removal of accounts."""

    def test_clients_are_closed(self) -> None:
        """With nats-server's text for an account that its resolver has deleted."""
        world = World(E, I)
        client, other = world.client("E"), world.client("I")
        world.accounts.remove("E")
        assert client.happened == ["Account Authentication Expired"]
        assert other.happened == []
        assert world.accounts.find("E") is None
        assert world.accounts.connections("E") == 0
        assert world.client("E").refused is not None

    def test_silent_removal_sends_no_error(self) -> None:
        """As in a reload."""
        world = World(E)
        client = world.client("E")
        world.accounts.remove("E", silently=True)
        assert client.happened == [ClosedState.CLIENT_CLOSED]

    def test_imports_from_it_end_until_it_returns(self) -> None:
        world = World(E, I)
        world.accounts.remove("E")
        assert world.router.imported_streams("I", b"s.a") == []
        assert world.router.requests("I") == {}
        world.accounts.update(E)
        assert world.router.imported_streams("I", b"s.a") == [("E", b"s.a")]
        assert world.router.requests("I") == {"q": "E"}

    def test_imports_and_mappings_of_a_removed_account_end(self) -> None:
        world = World(E, replace(I, mappings=(mapping("a", "b"),), expires=NOW + 60))
        world.accounts.remove("I")
        assert world.router.streams["I"] is None
        assert world.router.services["I"] == ()
        assert world.router.mappers["I"] is None
        assert not world.clock.getDelayedCalls()

    def test_unknown_account_is_ignored(self) -> None:
        accounts = World().accounts
        before = accounts.names()
        accounts.remove("nowhere")
        assert accounts.names() == before

    def test_global_account_stays_with_default_options(self) -> None:
        world = World(AccountOptions("$G", limits=AccountLimits(max_connections=9)))
        client = world.client("$G")
        world.accounts.remove("$G")
        assert world.accounts.find("$G") == AccountOptions("$G")
        assert client.happened == [AccountOptions("$G")]

    def test_account_missing_after_a_reload_is_removed(self) -> None:
        """Its clients are closed without an error, and the router gets no more updates for it."""
        world = World(E, I)
        importer, client = world.client("I"), world.client("E")
        world.accounts.replace_all(())
        assert importer.happened == client.happened == [ClosedState.CLIENT_CLOSED]
        world.router.calls.clear()
        world.accounts.update(E)
        assert ("streams", "I") not in world.router.calls


class TestReloading:
    """Accounts changed by a reload."""

    def test_only_clients_of_changed_accounts_are_updated(self) -> None:
        world = World(E, I)
        client, other = world.client("E"), world.client("I")
        changed = replace(E, limits=AccountLimits(max_payload=1))
        world.accounts.replace_all((changed, I))
        assert client.happened == [changed]
        assert other.happened == []

    def test_accounts_from_jwts_stay(self) -> None:
        world = World()
        world.accounts.update(replace(E, claims=JWT))
        client = world.client("E")
        world.accounts.replace_all(())
        assert world.accounts.find("E") is not None
        assert client.happened == []


class TestExpiry:
    """Expiry of accounts."""

    def test_clients_are_closed_and_new_ones_refused(self) -> None:
        world = World(replace(E, expires=NOW + 60))
        client = world.client("E")
        world.clock.advance(59)
        assert client.happened == []
        world.clock.advance(1)
        assert client.happened == ["Account Authentication Expired"]
        refused = world.client("E").refused
        assert refused is not None
        assert refused.closed_state is ClosedState.AUTHENTICATION_EXPIRED

    def test_new_expiry_replaces_the_old_one(self) -> None:
        world = World(replace(E, expires=NOW + 60))
        client = world.client("E")
        world.accounts.update(E)
        world.clock.advance(100)
        assert client.happened == [E]

    def test_expiry_in_the_past_applies_at_once(self) -> None:
        world = World(E)
        client = world.client("E")
        world.accounts.update(replace(E, expires=NOW - 1))
        assert client.happened == ["Account Authentication Expired"]


class TestActivations:
    """Imports that need a token."""

    PRIVATE = replace(E, exports=(StreamExport("s.>", token_required=True),))
    IMPORTER = AccountOptions("I", imports=(StreamImport("E", "s.a", token="jwt"),), claims=JWT)

    def test_expired_activation_ends_the_import(self) -> None:
        world = World()
        until = NOW + 60

        def check(*_: object) -> float | None:
            return until if world.clock.seconds() < until else None

        world.accounts.check_activation = check
        world.accounts.update(self.PRIVATE)
        world.accounts.update(self.IMPORTER)
        assert world.router.imported_streams("I", b"s.a") == [("E", b"s.a")]
        world.clock.advance(60)
        assert world.router.imported_streams("I", b"s.a") == []

    def test_configured_account_cannot_import_with_an_activation(self) -> None:
        world = World(self.PRIVATE)
        with pytest.raises(ConfigError, match="stream import not authorized"):
            world.accounts.update(replace(self.IMPORTER, claims=None))


class TestMissing:
    """JWT accounts arrive one by one."""

    IMPORTER = replace(I, claims=JWT)

    def test_imports_begin_when_the_account_arrives(self) -> None:
        world = World()
        world.accounts.update(self.IMPORTER)
        assert world.router.requests("I") == {}
        world.accounts.update(E)
        assert world.router.requests("I") == {"q": "E"}
        assert world.router.imported_streams("I", b"s.a") == [("E", b"s.a")]

    def test_missing_account_is_requested_once(self) -> None:
        world = World()
        requested: list[str] = []
        answer: Deferred[Any] = Deferred()

        def missing(name: str) -> Deferred[Any]:
            requested.append(name)
            return answer

        world.accounts.missing = missing
        world.accounts.update(self.IMPORTER)
        world.accounts.update(replace(self.IMPORTER, name="J"))
        assert requested == ["E"]
        world.accounts.update(E)
        answer.callback(None)
        assert world.router.requests("I") == world.router.requests("J") == {"q": "E"}
        assert requested == ["E"]

    @pytest.mark.parametrize("exists", [True, False])
    def test_warning_waits_for_the_lookup(self, log: list[str], exists: bool) -> None:
        world = World()
        answer: Deferred[Any] = Deferred()
        world.accounts.missing = lambda name: answer
        world.accounts.update(self.IMPORTER)
        if exists:
            world.accounts.update(E)
        answer.callback(None)
        assert any("account not defined" in line for line in log) != exists

    def test_account_may_be_found_at_once(self) -> None:
        world = World()
        world.accounts.missing = lambda name: succeed(world.accounts.update(E))
        world.accounts.update(self.IMPORTER)
        assert world.router.requests("I") == {"q": "E"}

    def test_account_that_was_not_found_is_requested_again_later(self) -> None:
        world = World()
        requested: list[str] = []

        def missing(name: str) -> Deferred[Any]:
            requested.append(name)
            return fail(CredentialsError("no such account"))

        world.accounts.missing = missing
        world.accounts.update(self.IMPORTER)
        world.accounts.update(replace(self.IMPORTER, name="J"))
        assert requested == ["E", "E"]

    def test_lookup_may_return_nothing(self) -> None:
        """It calls ``update`` if it finds the account."""
        world = World()
        requested: list[str] = []
        world.accounts.missing = requested.append
        world.accounts.update(self.IMPORTER)
        assert requested == ["E"]

    def test_invalid_mappings_in_a_jwt_are_logged_and_left_out(self, log: list[str]) -> None:
        world = World()
        world.accounts.update(replace(E, claims=JWT, mappings=(mapping("a", "b.$1"),)))
        assert "Error adding mapping of account" in log[0]
        assert world.accounts.find("E") is not None

    def test_invalid_exports_in_a_jwt_are_left_out(self) -> None:
        world = World()
        world.accounts.update(replace(E, claims=JWT, exports=(StreamExport("a..b"),)))
        assert world.accounts.find("E") is not None


class Publisher:
    """The server's own client in an account."""

    def __init__(self, account: str) -> None:
        self.account = account
        self.published: list[bytes] = []
        self.closed = False

    def publish(self, subject: bytes, payload: bytes) -> int:
        self.published.append(subject)
        return 1

    def close(self) -> None:
        self.closed = True


class TestLatency:
    """Measurements are published in the account that exports."""

    MEASURED = replace(E, exports=(ServiceExport("q", latency=LatencyOptions("lat")),))
    IMPORTER = replace(I, imports=(ServiceImport("E", "q"),))

    def make(self) -> tuple[World, list[Publisher]]:
        world = World(self.MEASURED, self.IMPORTER)
        made: list[Publisher] = []

        def internal_client(account: str) -> Publisher:
            made.append(Publisher(account))
            return made[-1]

        class Client:
            def request_info(self, detailed: bool) -> bytes:
                return b"{}"

        world.accounts.internal_client = internal_client
        world.accounts.client_of = lambda link: Client()
        return world, made

    def measure(self, world: World) -> None:
        observer = world.router.services["I"][0].observer
        assert observer is not None
        link: Any = object()
        observer.answered(observer.requested(link, b"r", b""), None, b"r")

    def test_metrics_are_published_later_by_one_client_per_account(self) -> None:
        """Not while the router delivers."""
        world, made = self.make()
        self.measure(world)
        assert made == []
        world.clock.advance(0)
        self.measure(world)
        world.clock.advance(0)
        assert [(client.account, client.published) for client in made] == [("E", [b"lat", b"lat"])]

    def test_requests_without_a_client_are_not_measured(self) -> None:
        world = World(self.MEASURED, self.IMPORTER)
        observer = world.router.services["I"][0].observer
        assert observer is not None
        link: Any = object()
        assert observer.requested(link, b"r", b"") is None

    def test_metric_of_a_removed_account_is_dropped(self) -> None:
        world, made = self.make()
        self.measure(world)
        world.accounts.remove("E")
        world.clock.advance(0)
        assert made == []

    def test_publishing_client_is_closed_with_its_account(self) -> None:
        world, made = self.make()
        self.measure(world)
        world.clock.advance(0)
        world.accounts.remove("E")
        assert made[0].closed
        world, made = self.make()
        self.measure(world)
        world.clock.advance(0)
        self.measure(world)
        world.accounts.close()
        world.clock.advance(0)
        assert made[0].closed
        assert made[0].published == [b"lat"]
        assert not world.clock.getDelayedCalls()

    def test_without_a_system_account_latency_is_not_measured(self) -> None:
        world = World(self.MEASURED, self.IMPORTER, system_account="")
        assert world.router.services["I"][0].observer is None


def test_new_exports_of_the_system_account_reach_every_account() -> None:
    world = World(E)
    world.accounts.update(
        AccountOptions("$SYS", exports=(ServiceExport("$SYS.REQ.ACCOUNT.*.CONNZ"),))
    )
    assert world.router.services["E"][0].export == ("$SYS", "$SYS.REQ.ACCOUNT.*.CONNZ")
    assert world.router.services["E"][0].response.name == "SINGLETON"


def test_reload_plans_only_changed_accounts_and_their_importers(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    relay = AccountOptions("R", exports=(ServiceExport("q"),), imports=(ServiceImport("E", "q"),))
    last = AccountOptions("L", imports=(ServiceImport("R", "q"),))
    others = [AccountOptions(f"A{n}", mappings=(mapping("a", "b"),)) for n in range(50)]
    world, planned, plan = World(), [], Planner.plan
    world.accounts.replace_all([E, relay, last, *others])

    def counted(planner: Planner, account: AccountOptions, *, strict: bool) -> Plan:
        planned.append(account.name)
        return plan(planner, account, strict=strict)

    def reload(*accounts: AccountOptions) -> list[str]:
        planned.clear()
        world.accounts.check([*accounts, *others])
        world.accounts.replace_all([*accounts, *others])
        return planned

    monkeypatch.setattr(Planner, "plan", counted)
    # no mapping changes, so none may be compiled
    monkeypatch.setattr("pubsub.accounts.registry.AccountMapper", None)
    assert reload(E, relay, last) == []
    assert reload(E, relay, last, I) == ["I"]
    assert reload(replace(E, exports=(ServiceExport("q"),)), relay, last) == ["E", "R", "L"]
    with pytest.raises(ImportCycle):
        reload(replace(E, imports=(ServiceImport("R", "q"),)), relay, last)
    with pytest.raises(ConfigError, match="not defined"):
        reload(relay, last)
