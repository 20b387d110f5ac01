"""The hooks of ``examples/``: their own tests, and each in a real server."""

from __future__ import annotations

import asyncio
import json
import re
import shutil
import subprocess
import sys
from pathlib import Path

import nats
import nats.errors
import pytest
from nats.js.errors import BadRequestError

from pubsub.testing.plugin import ServerFactory
from tests.support.needs.router import native_backend
from tests.support.patience import PATIENCE

EXAMPLES = Path(__file__).parents[2] / "examples"
SCHEMA = EXAMPLES / "schema_hook"
RATES = EXAMPLES / "rate_limit"


@pytest.fixture(params=["native", "python"])
def router(request: pytest.FixtureRequest) -> str:
    """Both routers, if available."""
    if request.param == "native":
        native_backend()
    return str(request.param)


def test_tests_of_the_schema_hook_pass() -> None:
    result = subprocess.run(
        [sys.executable, "-m", "pytest", "-q", "-p", "no:cacheprovider"],
        cwd=SCHEMA,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
    )
    assert result.returncode == 0, result.stdout
    assert re.search(r"\b\d+ passed", result.stdout)


async def _order(url: str) -> tuple[list[bytes], list[str], str]:
    """Return the received messages of two orders, the errors, and the answer to a third order."""
    errors: list[str] = []

    async def failed(error: Exception) -> None:
        errors.append(str(error))

    client = await nats.connect(url, error_cb=failed)
    orders = await client.subscribe("orders.>")
    await client.publish("orders.new", b'{"item": "tea", "count": 0}')
    await client.publish("orders.new", json.dumps({"item": "tea", "count": 1}).encode())
    streams = client.jetstream(timeout=PATIENCE)
    await streams.add_stream(name="CHANGES", subjects=["orders.*.changed"])
    with pytest.raises(BadRequestError) as refusal:
        await streams.publish("orders.7.changed", b"{}")
    received = [(await orders.next_msg(PATIENCE)).data]
    assert client.is_connected
    assert orders.pending_msgs == 0
    await client.close()
    return received, errors, str(refusal.value.description)


def test_schema_hook_refuses_invalid_messages(
    pubsub_server_factory: ServerFactory, monkeypatch: pytest.MonkeyPatch, router: str
) -> None:
    monkeypatch.syspath_prepend(str(SCHEMA))
    config = (SCHEMA / "server.conf").read_text()
    config = config.replace('"schemas"', json.dumps(str(SCHEMA / "schemas")))
    server = pubsub_server_factory(config, jetstream=True, args=["--router", router])
    received, (error,), answer = asyncio.run(_order(server.url))
    assert [json.loads(text) for text in received] == [{"item": "tea", "count": 1}]
    assert "$.count: 0 is less than the minimum of 1" in error
    assert "is a required property" in answer


def test_invalid_hook_options_prevent_the_start(tmp_path: Path) -> None:
    for part in ("pubsub_schema", "twisted"):
        shutil.copytree(SCHEMA / part, tmp_path / part)
    config = tmp_path / "server.conf"
    config.write_text('port: -1\nhooks: [{ plugin: schema, options { subjects { a: "absent" } } }]')
    result = subprocess.run(
        [sys.executable, "-m", "pubsub", "-c", str(config)],
        cwd=tmp_path,
        env={"PYTHONPATH": ":".join([str(tmp_path), *sys.path, str(EXAMPLES.parent)])},
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
        timeout=60,
    )
    assert result.returncode == 1, result.stdout
    assert "schema: absent cannot be used" in result.stdout
    assert "Traceback" not in result.stdout


@pytest.mark.slow
def test_rate_limit_example_limits_one_user(
    pubsub_server_factory: ServerFactory, monkeypatch: pytest.MonkeyPatch, router: str
) -> None:
    monkeypatch.setenv("PASSWORD", "secret")
    server = pubsub_server_factory((RATES / "server.conf").read_text(), args=["--router", router])

    def flood(user: str, password: str) -> tuple[int, list[str]]:
        url = server.url.replace("nats://", f"nats://{user}:{password}@")
        output = subprocess.run(
            [sys.executable, str(RATES / "flood.py"), url],
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            timeout=60,
        ).stdout
        first, *errors = output.splitlines()
        received = re.fullmatch(r"100 messages sent, (\d+) received", first)
        assert received, output
        return int(received[1]), errors

    received, errors = flood("guest", "guest")
    # 10 at once, and one for each 100 ms that passed on a busy machine
    assert 10 <= received < 100
    assert errors
    assert all("rate limit exceeded" in error for error in errors)
    assert flood("shop", "secret") == (100, [])
    assert flood("import", "secret") == (100, [])
    assert "user 'guest' of account 'GUESTS' had messages dropped" in server.log
