"""The server inside other programs. The how-to has the example for pytest-asyncio."""

from __future__ import annotations

import asyncio
import json
import re
import signal
import subprocess
import sys
from contextlib import closing, contextmanager
from http.client import HTTPConnection
from pathlib import Path

import nats

from pubsub.embed import serve
from pubsub.testing.logged import logged_exception
from tests.support.patience import PATIENCE, wait_for

EXAMPLE = Path(__file__).parents[3] / "examples" / "embedded"


@contextmanager
def shop(directory, loop, ending):
    """Run the example under uvicorn, and yield a function that sends a request."""

    def request(path, body=None):
        with closing(HTTPConnection("127.0.0.1", port, timeout=PATIENCE)) as connection:
            headers = {"Content-Type": "application/json"}
            connection.request("POST" if body else "GET", path, body and json.dumps(body), headers)
            return json.load(connection.getresponse())

    command = [sys.executable, "-m", "uvicorn", "shop:app", "--app-dir", EXAMPLE]
    command += ["--port", "0", "--loop", loop]
    with subprocess.Popen(command, cwd=directory, stderr=subprocess.PIPE, text=True) as process:
        try:
            log = ""
            while not (found := re.search(r"running on http://127.0.0.1:(\d+)", log)):
                log += (line := process.stderr.readline())
                assert line, log
            port = int(found[1])
            yield request
            process.send_signal(ending)
            log += process.communicate(timeout=PATIENCE)[1]
        finally:
            process.kill()
    assert "Application shutdown complete" in log
    assert not logged_exception(log)


def test_fastapi_and_faststream_work_off_a_queue_under_uvicorn(tmp_path):
    with shop(tmp_path, "uvloop", signal.SIGINT) as request:
        assert request("/orders/1") == {"detail": "not packed yet"}
        order = {"id": 1, "article": "tea"}
        assert [request("/orders", order), request("/orders", order)] == ["accepted", "known"]
        wait_for(lambda: request("/orders/1") == "packed tea")

    async def order_while_the_shop_is_closed():
        async with (
            serve(jetstream=True, store_dir=tmp_path / "data") as server,
            await nats.connect(server.url) as client,
        ):
            js = client.jetstream(timeout=PATIENCE)
            await js.publish("orders.new", b'{"id": 2, "article": "cake"}')
            return (await js.stream_info("ORDERS")).state

    state = asyncio.run(order_while_the_shop_is_closed())
    assert (state.messages, state.last_seq) == (1, 2)
    with shop(tmp_path, "asyncio", signal.SIGTERM) as request:
        wait_for(lambda: request("/orders/2") == "packed cake")


def test_server_lives_across_the_cells_of_a_jupyter_kernel(tmp_path, monkeypatch):
    from jupyter_client.manager import AsyncKernelManager

    for name in ("IPYTHONDIR", "JUPYTER_DATA_DIR", "JUPYTER_CONFIG_DIR", "TMPDIR"):
        monkeypatch.setenv(name, str(tmp_path))
    cells = [
        "import nats, signal; from pubsub.embed import serve",
        "from pubsub.interfaces import Identity",
        "async def accept(attempt): return Identity()",
        "server = serve(jetstream=True, authenticators=[accept]).start()",
        "js = (await nats.connect(server.url)).jetstream(timeout=60)",
        "await js.add_stream(name='S')",
        "with serve() as interrupted: signal.raise_signal(signal.SIGINT)",
        "async with serve() as other: await (await nats.connect(other.url)).close()",
        "assert (await js.publish('S')).seq == 1 and not interrupted.running",
    ]

    async def main():
        manager = AsyncKernelManager()
        await manager.start_kernel(cwd=str(tmp_path))
        kernel = manager.client()
        try:
            kernel.start_channels()
            await kernel.wait_for_ready(PATIENCE)
            options = {"timeout": PATIENCE, "stop_on_error": False}
            replies = [await kernel.execute_interactive(cell, **options) for cell in cells]
            return [reply["content"].get("ename", reply["content"]["status"]) for reply in replies]
        finally:
            kernel.stop_channels()
            await manager.shutdown_kernel()

    assert asyncio.run(main()) == [*["ok"] * 6, "KeyboardInterrupt", "ok", "ok"]
