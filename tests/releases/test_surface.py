"""Programs that were written for a release keep working."""

from __future__ import annotations

import importlib
import runpy
from functools import cache
from pathlib import Path

import pytest
from zope.interface.interface import InterfaceClass

from pubsub import interfaces, part_interfaces, store_interfaces
from tests.releases import surface

#: the oldest first
RELEASES = [
    "480bba1f",
    "09fdc4bc",
    "7773f4eb",
    "bde7eefa",
    "0.3.0",
    "0.4.0",
    "0.4.1",
    "0.5.0",
    "0.5.1",
    "0.6.0",
]
#: The server implements these, and plugins call them: they may get members.
PROVIDED = {"IAccounts", "IServerAccess", "IServerIdentity", "IUsers", "IInternalClient"}
#: The second release had put new fields between the old ones. Only one order can hold.
REORDERED = {
    "AccountOptions", "GatewayOptions", "LeafNodeOptions", "Options", "RouterSettings",
    "ServerPeer", "ServiceRoute", "TlsOptions",
}  # fmt: skip
#: The links of this package take it, but those of the first release need not.
OPTIONAL = {"interfaces:ILink.subscriptions": ["limit="]}
#: The manual has never shown these.
REMOVED = {"config.options:WebSocketOptions.trusts_any_page"}


@cache
def recorded(release: str) -> dict[str, list[str] | None]:
    lines = Path(__file__).with_name(f"{release}.txt").read_text().splitlines()
    return {line.partition("(")[0]: split(line) for line in lines}


def split(text: str) -> list[str] | None:
    inner = text.partition("(")[2].removesuffix(")")
    return [part for part in inner.split(", ") if part] if "(" in text else None


@cache
def find(name: str) -> object:
    """Raises AttributeError or KeyError if the name is gone."""
    module, _, dotted = name.partition(":")
    first, _, member = dotted.partition(".")
    owner = getattr(importlib.import_module(f"pubsub.{module}"), first)
    if not member:
        return owner
    extras = getattr(interfaces, f"{first}Extras", None)
    return (surface.members(extras) | surface.members(owner))[member]


def accepts(new: list[str], old: list[str], *, in_order: bool = True) -> bool:
    """Whether each call that fits the old parameters means the same with the new ones."""

    def positional(parts):
        stars = [index for index, part in enumerate(parts) if part.startswith("*")]
        return [part.rstrip("=") for part in parts[: min(stars, default=None)]]

    kept = all(part in new or f"{part}=" in new for part in old if part != "*")
    optional = all(part in old or part[0] == "*" or part[-1] == "=" for part in new)
    before = positional(old)
    return kept and optional and (positional(new)[: len(before)] == before or not in_order)


@pytest.mark.parametrize("release", RELEASES)
def test_every_name_and_parameter_still_exists(release) -> None:
    present = {*surface.settings(), *surface.pages()}
    broken = []
    for name, old in recorded(release).items():
        if " " in name:
            broken += [name] * (name not in present)
            continue
        try:
            new = split(surface.call_of(find(name)))
        except (AttributeError, KeyError):
            broken += [name] * (name not in REMOVED)
            continue
        in_order = release != RELEASES[1] or name.partition(":")[2] not in REORDERED
        if old is not None and not accepts(
            (new or []) + OPTIONAL.get(name, []), old, in_order=in_order
        ):
            broken.append(f"{name}: {old} became {new}")
    assert broken == []


def test_this_version_can_be_recorded(capsys) -> None:
    runpy.run_path(surface.__file__, run_name="__main__")
    names = {line.partition("(")[0] for line in capsys.readouterr().out.splitlines()}
    assert {"embed:serve", "interfaces:Identity.user", "option port", "page /varz"} <= names


def test_interfaces_of_plugins_require_no_new_member() -> None:
    grown = []
    for module in (interfaces, part_interfaces, store_interfaces):
        for name, interface in vars(module).items():
            key = f"{module.__name__.removeprefix('pubsub.')}:{name}"
            first = next((recorded(each) for each in RELEASES if key in recorded(each)), None)
            # each member of the extras is optional: ``pubsub.router.adapters`` stands in for it
            is_required = name not in PROVIDED and not name.endswith("Extras")
            if first and isinstance(interface, InterfaceClass) and is_required:
                members = (f"{key}.{member}" for member in interface.names(all=True))
                grown += [member for member in members if member not in first]
    assert grown == []


@pytest.mark.parametrize(
    "new", ["(a)", "(b=, a=)", "(a, c=, b=)", "(a, b)", "(a, b=, *, c)", "(a, *, b=)", "(x, b=)"]
)
def test_check_notices_a_broken_signature(new) -> None:
    assert accepts(split("(a=, b=, c=, *, d=)"), split("(a, b=)"))
    assert not accepts(split(new), split("(a, b=)"))
