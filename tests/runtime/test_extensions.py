"""The switch for the compiled modules, and the advice for parts that are missing."""

from __future__ import annotations

import importlib.metadata
import json
import shlex
import sys
from pathlib import Path

import pytest

from pubsub.runtime import extensions
from pubsub.runtime.extensions import advice_for_extra, are_enabled, build_report, tools_command

PYTHON = shlex.quote(sys.executable)


@pytest.fixture(autouse=True)
def records(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> dict[str, str]:
    """The installer's files of an installation in which nothing is built."""
    files = {"INSTALLER": "pip\n", "direct_url.json": ""}
    monkeypatch.setattr(extensions, "_recorded", files.get)
    monkeypatch.setattr(extensions, "_PACKAGE", tmp_path)
    return files


@pytest.mark.parametrize(("value", "enabled"), [("", True), ("0", True), ("1", False)])
def test_variable_switches_extensions_off(
    monkeypatch: pytest.MonkeyPatch, value: str, enabled: bool
) -> None:
    monkeypatch.setenv("PUBSUB_NO_EXTENSIONS", value)
    assert are_enabled() is enabled


def test_extensions_are_enabled_by_default(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delenv("PUBSUB_NO_EXTENSIONS", raising=False)
    assert are_enabled()


@pytest.mark.parametrize(
    ("extra", "libraries"),
    [
        ("argon2", {"argon2-cffi"}),
        ("oidc", {"PyJWT"}),
        ("opentelemetry", {"opentelemetry-sdk", "opentelemetry-exporter-otlp-proto-http"}),
        ("postgresql", {"psycopg[binary]"}),
        ("s3", {"botocore"}),
    ],
)
def test_advice_installs_the_libraries_for_this_python(extra: str, libraries: set[str]) -> None:
    """It does not name this package, which no index has."""
    words = shlex.split(advice_for_extra(extra))
    assert words[:4] == [sys.executable, "-m", "pip", "install"]
    assert {word.replace("<", ">").partition(">")[0] for word in words[4:]} == libraries


def test_advice_without_an_installation_names_the_source(monkeypatch: pytest.MonkeyPatch) -> None:
    requires = importlib.metadata.requires
    monkeypatch.setattr(importlib.metadata, "requires", lambda name: requires("not-installed"))
    assert "pip install '.[s3]' in the source" in advice_for_extra("s3")


def test_report_names_exactly_what_is_missing(tmp_path: Path) -> None:
    def add(name: str) -> list[str]:
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text("why\n")
        return [line.partition(",")[0] for line in build_report().splitlines() if line[0] != " "]

    modules = "pubsub: the compiled modules were not built"
    raft = "pubsub: the Raft library was not built (why)"
    assert add("consensus/engine/build-failure.txt") == [modules, raft]
    assert add("router/native/engine.so") == [raft]
    add("consensus/engine/libraft.so")
    assert build_report() == ""
    assert add("router/native/build-failure.txt") == [f"{modules} (why)"]


GIT = {"url": "ssh://git@host/a", "vcs_info": {"vcs": "git", "commit_id": "12ab"}}
UNKNOWN = "/path/to/the/source/of/pubsub"


@pytest.mark.parametrize(
    ("origin", "source"),
    [
        (GIT, "git+ssh://git@host/a@12ab"),
        ({**GIT, "subdirectory": "b"}, "'git+ssh://git@host/a@12ab#subdirectory=b'"),
        ({"url": "file:///a%20b", "dir_info": {}}, "file:///a%20b"),
        ({"url": "file:///a", "dir_info": {"editable": True}}, "--editable file:///a"),
        ({"url": "file:///a.tar.gz"}, "file:///a.tar.gz"),
        ({"url": "file:///a.whl"}, UNKNOWN),
        ({"url": "https://host/a.tar.gz?token=secret"}, UNKNOWN),
        ([], UNKNOWN),
    ],
)
def test_rebuild_names_the_installed_source(records: dict[str, str], origin, source: str) -> None:
    """test_debian.py runs these commands."""
    records["direct_url.json"] = json.dumps(origin)
    options = "--force-reinstall --no-deps"
    assert build_report().endswith(f"{PYTHON} -m pip install {options} --no-cache-dir {source}\n")
    records["INSTALLER"] = "uv"
    assert build_report().endswith(f"uv pip install --python {PYTHON} {options} {source}\n")


def test_extra_in_an_environment_of_uv_needs_no_pip(records: dict[str, str]) -> None:
    records["INSTALLER"] = "uv"
    assert advice_for_extra("s3").startswith(f"uv pip install --python {PYTHON} 'botocore")


@pytest.mark.parametrize(
    ("program", "user", "command"),
    [
        ("apt-get", 0, "apt-get install gcc python3-dev golang-go"),
        ("dnf", 1000, "sudo dnf install gcc python3-devel golang"),
        ("other", 0, ""),
    ],
)
def test_tools_come_from_the_package_manager(monkeypatch, program, user, command) -> None:
    monkeypatch.setattr(sys, "platform", "linux")
    monkeypatch.setattr("os.geteuid", lambda: user)
    monkeypatch.setattr("shutil.which", lambda name: name == program)
    assert tools_command() == command
