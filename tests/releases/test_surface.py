"""What the user docs of the last release show still exists, or has an upgrade step."""

from __future__ import annotations

import importlib
import re
from functools import cache
from pathlib import Path

import pytest
from zope.interface.interface import InterfaceClass

from pubsub import interfaces, part_interfaces, store_interfaces
from pubsub.router import mqtt_interfaces
from tests.releases import surface

ROOT = Path(__file__).parents[2]
#: The server implements these, and plugins call them: they may get members.
PROVIDED = {
    "IAccounts", "IInternalClient", "ILinkHandler", "ILinkReports", "IMqttHandler", "IRestriction",
    "IServerAccess", "IServerIdentity", "IUsers",
}  # fmt: skip


@cache
def recorded() -> dict[str, list[str] | None]:
    lines = Path(__file__).with_name("documented.txt").read_text().splitlines()
    return {line.partition("(")[0]: split(line) for line in lines}


def upgrade_steps() -> set[str]:
    """The literals of the news fragments that have an upgrade step."""
    texts = [path.read_text("utf-8") for path in ROOT.glob("newsfragments/*.removal.rst")]
    steps = [text for text in texts if re.search(r"Upgrade\s+step", text)]
    return {literal for text in steps for literal in re.findall(r"``([^`]+)``", text)}


def has_step(name: str, steps: set[str]) -> bool:
    """Whether a step names it, alone or with its module or class. A member goes with its class."""
    if " " in name:
        return name.partition(" ")[2].lstrip("-") in {each.lstrip("-") for each in steps}
    module, owner, *member = re.split(r"[:.](?!.*:)", name)
    if not member:
        return bool({owner, f"{module}.{owner}"} & steps)
    if not exists(f"{module}:{owner}"):
        return has_step(f"{module}:{owner}", steps)
    return f"{owner}.{member[0]}" in steps or {owner, *member} <= steps


def split(text: str) -> list[str] | None:
    inner = text.partition("(")[2].removesuffix(")")
    return [part for part in inner.split(", ") if part] if "(" in text else None


@cache
def find(name: str) -> object:
    """Raises AttributeError, ImportError or KeyError if the name is gone."""
    module, _, dotted = name.partition(":")
    first, _, member = dotted.partition(".")
    owner = getattr(importlib.import_module(f"pubsub.{module}"), first)
    if not member:
        return owner
    return surface.members(owner)[member]


def exists(name: str) -> bool:
    try:
        find(name)
    except AttributeError, ImportError, KeyError:
        return False
    return True


def accepts(new: list[str], old: list[str]) -> bool:
    """Whether each call that fits the old parameters means the same with the new ones."""

    def positional(parts):
        stars = [index for index, part in enumerate(parts) if part.startswith("*")]
        return [part.rstrip("=") for part in parts[: min(stars, default=None)]]

    kept = all(part in new or f"{part}=" in new for part in old if part != "*")
    optional = all(part in old or part[0] == "*" or part[-1] == "=" for part in new)
    before = positional(old)
    return kept and optional and positional(new)[: len(before)] == before


@cache
def broken() -> list[str]:
    """The recorded names that are gone, or that no longer take their parameters."""
    present = {*surface.settings(), *surface.pages()}

    def works(name, old):
        if " " in name:
            return name in present
        return exists(name) and (
            old is None or accepts(split(surface.call_of(find(name))) or [], old)
        )

    return [name for name, old in recorded().items() if not works(name, old)]


def test_each_documented_name_works_or_has_an_upgrade_step() -> None:
    steps = upgrade_steps()
    assert [name for name in broken() if not has_step(name, steps)] == []


def test_each_new_member_that_plugins_need_has_an_upgrade_step() -> None:
    steps = upgrade_steps()
    # a step tells where the members of a deleted interface are now
    members = [name.rpartition(".") for name in broken() if re.search(r":\w+\.", name)]
    moved = {member for owner, _, member in members if not exists(owner)}
    grown = [
        f"{key}.{member}"
        for module in (interfaces, part_interfaces, store_interfaces, mqtt_interfaces)
        for name, interface in vars(module).items()
        if (key := f"{module.__name__.removeprefix('pubsub.')}:{name}") in recorded()
        if isinstance(interface, InterfaceClass) and name not in PROVIDED
        for member in {*interface.names(all=True)} - moved
    ]
    assert [name for name in grown if name not in recorded() and not has_step(name, steps)] == []


def test_this_version_can_be_recorded() -> None:
    names = {line.partition("(")[0] for line in surface.documented(ROOT)}
    assert {"embed:serve", "interfaces:Identity.user", "option port", "page /varz"} <= names
    # in __all__, but on no page
    assert "errors:go_quote" not in names


@pytest.mark.parametrize(
    ("name", "step", "other"),
    [
        ("config.build:gone", "config.build.gone", "config.build"),
        ("interfaces:IGone.member", "IGone", "member"),
        ("interfaces:ILink.gone", "ILink.gone", "ILink"),
        ("option cluster.gone", "cluster.gone", "cluster"),
    ],
)
def test_check_notices_a_missing_step(name, step, other) -> None:
    assert has_step(name, {step})
    assert not has_step(name, {other})


@pytest.mark.parametrize(
    "new", ["(a)", "(b=, a=)", "(a, c=, b=)", "(a, b)", "(a, b=, *, c)", "(a, *, b=)", "(x, b=)"]
)
def test_check_notices_a_broken_signature(new) -> None:
    assert accepts(split("(a=, b=, c=, *, d=)"), split("(a, b=)"))
    assert not accepts(split(new), split("(a, b=)"))
