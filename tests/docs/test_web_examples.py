"""The Django and FastAPI examples, with an embedded server and with a URL."""

from __future__ import annotations

import re
import shutil
from pathlib import Path

import pytest

from tests.docs.commands import commands, documented, lines
from tests.docs.pages import EXAMPLES
from tests.support.patience import wait_for
from tests.support.terminal import Terminal, need

pytestmark = pytest.mark.slow
CUSTOMER = f"python {Path(__file__).with_name('django_customer.py')}"
REMEDY = "run one pubsub-server and connect each to its URL"


def _copy(example, directory):
    left_by_readers = shutil.ignore_patterns("db.sqlite3", "streams", "data")
    return shutil.copytree(EXAMPLES / example, directory / example, ignore=left_by_readers)


@pytest.fixture
def django_shop(tmp_path):
    """A terminal in a copy of the example, which has its tables and the user Ann."""
    _, migrate, create_user, *_ = lines(commands("docs/howto/django.rst")[0])
    # gunicorn keeps a control socket in one of these directories
    places = {"HOME": str(tmp_path), "XDG_RUNTIME_DIR": str(tmp_path)}
    with Terminal(_copy("django_shop", tmp_path), **places) as terminal:
        terminal.run(migrate)
        terminal.run(f"DJANGO_SUPERUSER_PASSWORD=secret {create_user} --noinput")
        yield terminal


def _wait_for_port(terminal, port):
    probe = f"import socket, sys; sys.exit(socket.socket().connect_ex(('127.0.0.1', {port})))"
    terminal.run(f'until python -c "{probe}"; do sleep 0.1; done')


def _reload(terminal, mark):
    """Edit the settings repeatedly, since ``runserver`` misses an edit just after its start."""
    terminal.run(f"echo '(BASE_DIR / \"{mark}\").touch()' >> mysite/settings.py")
    terminal.run(f"until [ -e {mark} ]; do touch mysite/settings.py; sleep 0.1; done")
    _wait_for_port(terminal, 8000)


@documented
def test_django_embeds_the_server_across_a_reload(command, django_shop):
    *_, runserver, worker = lines(command)
    terminal = django_shop
    terminal.type(runserver)
    _wait_for_port(terminal, 8000)
    terminal.run(f"{CUSTOMER} order tea")
    terminal.see("tea: queued")
    _reload(terminal, "first")
    terminal.type(f"{worker} & worker=$!")
    terminal.see("Packed order 1")

    _reload(terminal, "second")
    terminal.run(f"{CUSTOMER} collect cake")
    terminal.see("Packed order 2")
    terminal.run("kill $worker; wait $worker")

    # A second web process hears of the store and its remedy, not of the port.
    terminal.run("! python -m mysite.wsgi")
    terminal.see(REMEDY)


@documented
def test_gunicorn_workers_share_a_server(command, django_shop):
    need("openssl", "apt-get install openssl")
    export, server, gunicorn, worker = lines(command)
    terminal = django_shop
    terminal.run(f"! {export.split()[1]} python manage.py check")
    terminal.see("RuntimeError: Set NATS_TOKEN")
    terminal.run(export)
    terminal.type(server)
    terminal.see("Server is ready")
    log = "--access-logfile=access.log --access-logformat=%(p)s%(m)s%(U)s%(s)s"
    terminal.type(f"GUNICORN_CMD_ARGS='{log}' {gunicorn}")
    terminal.type(f"{worker} &")
    _wait_for_port(terminal, 8000)
    terminal.run(f"{CUSTOMER} collect tea cake")
    terminal.see("tea: packed")
    terminal.see("cake: packed")
    access = terminal.directory / "access.log"
    wait_for(lambda: access.read_text().count("POST/302") == 2, "the log of both orders")
    assert len(set(re.findall(r"<(\d+)>POST/302", access.read_text()))) == 2


@documented
def test_django_example_passes_its_tests(command, tmp_path):
    with Terminal(_copy("django_shop", tmp_path)) as terminal:
        terminal.run(command, takes=120)
        terminal.see(" 17 passed")


def test_fastapi_example_passes_its_tests(pytester):
    pytester.runpytest_subprocess(_copy("embedded", pytester.path)).assert_outcomes(passed=3)


@documented
def test_uvicorn_workers_need_a_url(command, tmp_path):
    need("curl", "apt-get install curl")
    server, uvicorn = lines(command)
    with Terminal(_copy("embedded", tmp_path)) as terminal:
        terminal.type(f"{uvicorn.partition(' ')[2]} & uvicorn=$!")
        terminal.see(REMEDY)
        terminal.run("kill $uvicorn || true; wait")

        terminal.type(server)
        terminal.see("Server is ready")
        terminal.type(f"{uvicorn} 2> uvicorn.log &")
        terminal.run(
            'until [ "$(grep -c "startup complete" uvicorn.log)" = 2 ]; do sleep 0.1; done'
        )
        curl = "curl -sf --noproxy '*' -w '\\n' http://127.0.0.1:8000/orders"
        terminal.run(f"""{curl} -H Content-Type:application/json -d '{{"id":1,"article":"tea"}}'""")
        terminal.run(f"until {curl}/1; do sleep 0.1; done")
        terminal.see('"packed tea"')
