"""A single server goes on with each store of a release, and with its backups.
``tests/testdata/stores/write_servers.py`` wrote them."""

from __future__ import annotations

import json
import tarfile
from contextlib import closing
from functools import partial
from pathlib import Path

import pytest

from tests.mqtt.device import PUBCOMP, PUBREC, PUBREL, Device
from tests.releases import contents
from tests.releases.stored import SocketClient, server_for
from tests.support.databases import database, missing
from tests.support.patience import wait_for

pytestmark = pytest.mark.slow

STORES = Path(__file__).parents[1] / "testdata/stores"


@pytest.fixture(params=sorted(each.name for each in STORES.glob("servers-*.tar.gz")))
def stores(request: pytest.FixtureRequest, tmp_path: Path) -> Path:
    options = {"filter": "data"} if hasattr(tarfile, "data_filter") else {}
    with tarfile.open(STORES / request.param) as archive:
        archive.extractall(tmp_path, **options)
    return tmp_path


def _backups(stores: Path) -> list[str]:
    return [name for name in contents.STREAMS if (stores / f"backups/{name}.json").exists()]


@pytest.mark.parametrize("backend", ["file", "sqlite", "postgresql"])
def test_streams_and_mqtt_sessions_go_on(stores: Path, backend: str) -> None:
    url = ""
    if backend == "postgresql":
        if missing():
            pytest.skip(missing())
        url = database().url_of(database().new_database())
        database().sql((stores / "postgresql.sql").read_text(), url)
    with server_for(stores, backend, url) as server, closing(Device(server.mqtt_port)) as device:
        device.connect("sender", clean=False)
        login = partial(SocketClient, server.port)
        contents.check(login, wait_for)
        device.offer("MQTT/a", b"once", 0x0C)
        device.expect(PUBREC)
        device.answer(PUBREL, 1)
        device.expect(PUBCOMP)
        assert login("A").publish("MQTT.a")["seq"] == 2
        if "FAIR" in _backups(stores):
            contents.check_predecessor(login("A"), wait_for)
            contents.check_turns(login("A"))
            contents.check_letters(login("A"), wait_for)
        if "QUOTA" in _backups(stores):
            contents.check_quota(login)
            contents.accept_dead_letter(login("A"))
            server.restart()
            wait_for(lambda: contents.has_moved_job(login("A")))


def test_backups_are_restored(stores: Path) -> None:
    with server_for(stores / "new", "file") as server:
        client = SocketClient(server.port, "A")
        for name in _backups(stores):
            described = json.loads((stores / f"backups/{name}.json").read_text())
            subject = client.request(f"STREAM.RESTORE.{name}", described)["deliver_subject"]
            client.send(subject, (stores / f"backups/{name}.s2").read_bytes())
            assert "error" not in client.publish(subject)
        contents.check(partial(SocketClient, server.port), wait_for)
        if "QUOTA" in _backups(stores):
            contents.check_quota(partial(SocketClient, server.port))
        if "FAIR" in _backups(stores):
            contents.check_turns(client)
            contents.check_predecessor(client, wait_for)
