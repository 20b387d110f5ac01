"""Accounts, users and authenticators as a server part."""

from __future__ import annotations

from pathlib import Path

import pytest
import pytest_twisted
from twisted.internet.task import Clock

from pubsub.config.build import configure
from pubsub.config.options import Options
from pubsub.errors import ConfigError
from pubsub.launch.configured import make_server
from pubsub.part_interfaces import Reload
from pubsub.parts.security import accounts_of, system_account_of
from pubsub.values.accounts import (
    AccountOptions,
    MappingEntry,
    ServiceExport,
    StreamImport,
    UserOptions,
    WeightedDestination,
)
from tests.server.conftest import Serve, router, serve

__all__ = ["router", "serve"]

TO_B = MappingEntry("a", (WeightedDestination("b"),))
TO_C = MappingEntry("x", (WeightedDestination("c"),))


def test_top_level_mappings_belong_to_the_global_account() -> None:
    assert list(accounts_of(Options())) == []
    assert list(accounts_of(Options(mappings=(TO_B,)))) == [AccountOptions("$G", mappings=(TO_B,))]
    both = Options(mappings=(TO_B,), accounts=(AccountOptions("$G", mappings=(TO_C,)),))
    assert list(accounts_of(both)) == [AccountOptions("$G", mappings=(TO_B, TO_C))]


def test_system_account_has_a_default_and_may_be_turned_off() -> None:
    assert system_account_of(Options()) == "$SYS"
    assert system_account_of(Options(system_account="ADM")) == "ADM"
    assert system_account_of(Options(no_system_account=True)) == ""


@pytest.mark.parametrize(
    ("lines", "wrong"),
    [
        ("imports: [\n  {stream: {account: B, subject: s}}]", "f.conf:4:3: .*not authorized"),
        ("imports: [\n  {stream: {account: C, subject: s}}]", "f.conf:4:3: .*not defined"),
        ("mappings: {\n  a: b.$1}", "f.conf:.*mapping"),
    ],
)
def test_invalid_accounts_are_refused_with_their_place(lines: str, wrong: str) -> None:
    text = f"accounts {{ B {{}}\n A {{\n  {lines}\n }} }}\n"

    def load() -> None:
        make_server(configure(text=text, path="f.conf").options, Clock())

    with pytest.raises(ConfigError, match=wrong):
        load()


def test_valid_accounts_are_accepted() -> None:
    imports = "imports: [{stream: {account: B, subject: s}}]"
    text = f"accounts {{ B {{ exports: [{{stream: s}}] }}, A {{ {imports} }} }}"
    assert make_server(configure(text=text, path="f.conf").options, Clock())


@pytest_twisted.ensureDeferred
async def test_reload_keeps_changes_of_the_program(serve: Serve, tmp_path: Path) -> None:
    accounts = (AccountOptions("A"), AccountOptions("B"))
    one = await serve(accounts=accounts, users=(UserOptions("u", "x", account="A"),))
    security = one.server.security
    security.live.set_account(AccountOptions("P", exports=(ServiceExport("help"),)))
    security.live.add_user(UserOptions("p", "y", account="P"))
    security.live.drop_user("u")
    new = Options(accounts=accounts[:1], users=(UserOptions("u", "x", account="A"),))
    security.apply(Reload(one.server.options, new), security.prepare(new))
    assert set(security.accounts.names()) == {"$G", "$SYS", "A", "P"}
    assert [user.user for user in security.users] == ["p"]


@pytest_twisted.ensureDeferred
async def test_invalid_accounts_refuse_the_reload_before_any_change(serve: Serve) -> None:
    one = await serve(accounts=(AccountOptions("A"),))
    security = one.server.security
    bad = AccountOptions("B", imports=(StreamImport("A", "nothing"),))
    with pytest.raises(ConfigError, match="not authorized"):
        security.prepare(Options(accounts=(AccountOptions("A"), bad)))
    assert "B" not in security.accounts.names()
