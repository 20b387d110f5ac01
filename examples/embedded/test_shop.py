"""Tests the shop against a real server. FastAPI's test client needs httpx2."""

import time

import pytest
from fastapi.testclient import TestClient
from shop import CONFIG, app

TEA = {"id": 1, "article": "tea"}


@pytest.fixture(scope="session")
def server(pubsub_session_server_factory):
    return pubsub_session_server_factory(CONFIG)


@pytest.fixture
def client(server, monkeypatch):
    monkeypatch.setenv("NATS_URL", server.url)
    with TestClient(app) as client:
        yield client
    server.reset()


def parcel(client, number):
    """Wait for the worker."""
    deadline = time.monotonic() + 30
    while (response := client.get(f"/orders/{number}")).status_code == 404:
        assert time.monotonic() < deadline
        time.sleep(0.01)
    return response.json()


def test_order_is_packed(client):
    assert client.get("/orders/1").status_code == 404
    assert client.post("/orders", json=TEA).json() == "accepted"
    assert parcel(client, 1) == "packed tea"


def test_repeated_order_is_recognized(client):
    assert [client.post("/orders", json=TEA).json() for _ in range(2)] == ["accepted", "known"]


def test_embedded_server_keeps_parcels_across_a_restart(monkeypatch, tmp_path):
    monkeypatch.delenv("NATS_URL", raising=False)
    monkeypatch.chdir(tmp_path)
    with TestClient(app) as client:
        client.post("/orders", json=TEA)
        assert parcel(client, 1) == "packed tea"
    with TestClient(app) as client:
        assert client.get("/orders/1").json() == "packed tea"
