"""The requests for pages in the system account: their names and options."""

from __future__ import annotations

from pubsub.config.options import MqttOptions, Options
from pubsub.monitor.answers import ANSWERS
from pubsub.monitor.requests import page_requests
from tests.monitor.fakes import FakeServer
from tests.support.finished import finished


def test_each_request_declares_its_options() -> None:
    server = FakeServer()
    server.options = Options(mqtt=MqttOptions(port=1883))
    pages = page_requests(server)
    assert pages.keys() == {*ANSWERS, "DASHBOARD"}
    kinds = {kind for page in pages.values() for kind in page.fields.values()}
    assert kinds == {"int", "uint64", "bool", "string", "[]string", "time.Duration"}
    assert pages["CONNZ"].struct == "ConnzEventOptions"


def test_jsz_for_the_leader_is_left_to_other_servers(server: FakeServer) -> None:
    page = page_requests(server)["JSZ"]
    assert page.is_for_another_server({"leader_only": True})
    assert not page.is_for_another_server({})
    assert finished(page.answer({}))["disabled"] is True
