"""The console script."""

from __future__ import annotations

import os
import subprocess
import sys
from pathlib import Path
from types import ModuleType
from typing import Any

import pytest

from pubsub import main as main_module
from pubsub._release import NATS_VERSION, VERSION
from pubsub.config.options import Options
from pubsub.main import main, read_file
from pubsub.process.early import EarlySignals
from pubsub.runtime.extensions import build_report
from tests.support.certs import Authority


@pytest.fixture
def ran(monkeypatch: pytest.MonkeyPatch) -> list[tuple[Options, Any]]:
    """Records the servers that would be started."""
    runs: list[tuple[Options, Any]] = []

    def run(options: Options, command_line: Any, early: EarlySignals, place: None) -> int:
        runs.append((options, command_line))
        return 7

    standalone = ModuleType("pubsub.launch.standalone")
    standalone.run = run  # type: ignore[attr-defined]
    monkeypatch.setitem(sys.modules, "pubsub.launch.standalone", standalone)
    return runs


def test_main_runs_the_server_and_returns_its_exit_code(
    ran: list[tuple[Options, Any]], capsys: pytest.CaptureFixture[str]
) -> None:
    assert main(["-p", "5"]) == 7
    ((options, command_line),) = ran
    assert options.port == 5
    assert command_line.options is options
    assert capsys.readouterr() == ("", "")


def test_arguments_default_to_those_of_the_process(
    ran: list[tuple[Options, Any]], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(sys, "argv", ["pubsub-server", "-p", "6"])
    assert main() == 7
    assert ran[0][0].port == 6


def test_warnings_are_printed_before_the_server_runs(
    ran: list[tuple[Options, Any]], tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    path = tmp_path / "f.conf"
    path.write_text("ping_interval: 5")
    assert main(["-c", str(path)]) == 7
    assert len(ran) == 1
    assert capsys.readouterr().err.startswith(f'{path}:1:1: invalid use of field "ping_interval"')


def test_version_is_the_only_line_on_standard_output(capsys: pytest.CaptureFixture[str]) -> None:
    assert main(["-v"]) == 0
    shown = capsys.readouterr()
    assert shown.out == f"nats-server: v{NATS_VERSION}\n"
    own = f"pubsub-server: v{VERSION}, behaves as nats-server {NATS_VERSION}\n"
    assert shown.err == own + build_report()


def test_help_is_printed_on_standard_output(capsys: pytest.CaptureFixture[str]) -> None:
    assert main(["--help"]) == 0
    assert "Usage: pubsub-server [options]" in capsys.readouterr().out
    assert main(["--help_tls"]) == 0
    assert "cipher suites" in capsys.readouterr().out


def test_unknown_flag_prints_the_usage_and_fails(capsys: pytest.CaptureFixture[str]) -> None:
    assert main(["-foo"]) == 1
    shown = capsys.readouterr()
    assert shown.err.startswith("flag provided but not defined: -foo\n\nUsage: pubsub-server")
    assert shown.out == ""


def test_configuration_error_begins_with_the_program_name(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    path = tmp_path / "f.conf"
    path.write_text("prot: 5")
    assert main(["-c", str(path)]) == 1
    assert capsys.readouterr().err == (
        f'pubsub-server: {path}:1:1: unknown field "prot"; did you mean port?\n'
    )


#: a bcrypt string that takes days to check
COSTLY = "$2a$30$" + "x" * 53


class TestChecking:
    def check(self, tmp_path: Path, text: str) -> int:
        path = tmp_path / "f.conf"
        path.write_text(text)
        return main(["-t", "-c", str(path)])

    def test_valid_file_is_reported_on_standard_error(
        self, tmp_path: Path, capsys: pytest.CaptureFixture[str]
    ) -> None:
        assert self.check(tmp_path, "port: 5\nmappings { a: b }\nrouter: python") == 0
        shown = capsys.readouterr()
        assert shown.out == ""
        assert shown.err.startswith(
            f"pubsub-server: configuration file {tmp_path}/f.conf is valid (sha256:"
        )

    def test_workers_are_checked(self, tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
        assert self.check(tmp_path, "port: 5, workers: 2") == 0
        assert self.check(tmp_path, "workers: 2, listen: ['unix:s']") == 1
        assert "workers: this option needs a TCP port" in (capsys.readouterr().err)

    def test_missing_certificates_are_reported(
        self, tmp_path: Path, capsys: pytest.CaptureFixture[str]
    ) -> None:
        text = f'tls {{ cert_file: "{tmp_path}/no.pem", key_file: "{tmp_path}/no.key" }}'
        assert self.check(tmp_path, text) == 1
        assert "no.pem" in capsys.readouterr().err

    def test_valid_certificates_are_accepted(
        self, tmp_path: Path, capsys: pytest.CaptureFixture[str]
    ) -> None:
        authority = Authority(tmp_path)
        issued = authority.issue("server", names=["localhost"])
        pair = f'cert_file: "{issued.cert_file}", key_file: "{issued.key_file}"'
        assert self.check(tmp_path, f"tls {{ {pair} }}") == 0
        assert self.check(tmp_path, f'tls {{ {pair}, ca_file: "{authority.cert_file}" }}') == 0
        assert self.check(tmp_path, f'tls {{ {pair}, ca_file: "{tmp_path}/no.pem" }}') == 1
        assert "no.pem" in capsys.readouterr().err

    def test_invalid_mapping_is_reported(
        self, tmp_path: Path, capsys: pytest.CaptureFixture[str]
    ) -> None:
        assert self.check(tmp_path, 'mappings { "a.*": "b.$2" }') == 1
        assert "invalid mapping destination" in capsys.readouterr().err

    @pytest.mark.parametrize(
        ("text", "expected"),
        [
            ("authorization { plugin: nowhere }", "no authenticator plugin is called 'nowhere'"),
            ("hooks: [ { plugin: nowhere } ]", "no hook plugin is called 'nowhere'"),
            (
                f'authorization {{ users: [ {{ user: u, password: "{COSTLY}" }} ] }}',
                "password of user 'u': bcrypt cost 30 is not between",
            ),
            (
                f'authorization {{ user: u, password: "{COSTLY}" }}',
                "authorization.password: bcrypt cost 30 is not between",
            ),
            (f'authorization {{ token: "{COSTLY}" }}', "authorization.token: bcrypt cost 30"),
        ],
        ids=["authenticator", "hook", "user", "single user", "token"],
    )
    def test_errors_that_would_prevent_the_start_are_reported(
        self, tmp_path: Path, capsys: pytest.CaptureFixture[str], text: str, expected: str
    ) -> None:
        assert self.check(tmp_path, text) == 1
        assert expected in capsys.readouterr().err

    @pytest.mark.parametrize(
        "text",
        [
            "hooks: [ { plugin: rate_limit, options: { user: { messages: 5 } } } ]",
            "authorization { plugin: userpass, user: u, password: p }",
        ],
    )
    def test_installed_plugins_are_accepted(self, tmp_path: Path, text: str) -> None:
        assert self.check(tmp_path, text) == 0

    def test_unknown_router_is_reported(
        self, tmp_path: Path, capsys: pytest.CaptureFixture[str]
    ) -> None:
        assert self.check(tmp_path, "router: nowhere") == 1
        assert "nowhere" in capsys.readouterr().err


def test_signal_without_a_process_fails(capsys: pytest.CaptureFixture[str]) -> None:
    assert main(["--signal", "quit=none"]) == 1
    assert capsys.readouterr().err == "pubsub-server: invalid pid: none\n"


def test_signal_is_sent(monkeypatch: pytest.MonkeyPatch) -> None:
    sent: list[tuple[str, str, str]] = []

    def send_signal(command: str, expression: str, program: str, **keywords: Any) -> None:
        sent.append((command, expression, program))
        assert os.getpid() not in keywords["find"]()

    monkeypatch.setattr(main_module, "send_signal", send_signal)
    assert main(["--signal", "ldm=12"]) == 0
    assert sent == [("ldm", "12", "pubsub-server")]


def test_module_can_be_run() -> None:
    command = [sys.executable, "-m", "pubsub.main"]
    assert subprocess.check_output([*command, "-v"], stderr=subprocess.DEVNULL) == (
        f"nats-server: v{NATS_VERSION}\n".encode()
    )
    assert subprocess.run([*command, "-foo"], capture_output=True, check=False).returncode == 1


def test_read_file_returns_bytes(tmp_path: Path) -> None:
    (tmp_path / "x").write_bytes(b"\xff\r\n")
    assert read_file(str(tmp_path / "x")) == b"\xff\r\n"
    with pytest.raises(OSError, match="No such file"):
        read_file(str(tmp_path / "y"))
