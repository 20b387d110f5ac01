"""The ports that workers share."""

from __future__ import annotations

from dataclasses import replace

import pytest

from pubsub.config.options import LeafNodeOptions, Options, WebSocketOptions
from pubsub.errors import ListenError
from pubsub.launch.workers.ports import WorkerPorts


def test_all_workers_get_the_port_for_clients_and_one_the_port_for_monitoring() -> None:
    ports = WorkerPorts(Options(host="127.0.0.1", port=-1, http_port=-1))
    first, second = ports.bind(0), ports.bind(1)
    assert set(first) == {"port", "http_port"}
    assert set(second) == {"port"}
    assert first["port"].getsockname() == second["port"].getsockname()
    for each in (*first.values(), *second.values()):
        each.listen()
    # a worker that starts again gets the same ports
    address = first["http_port"].getsockname()
    for each in first.values():
        each.close()
    again = ports.bind(0)
    assert again["http_port"].getsockname() == address
    for each in (*again.values(), *second.values()):
        each.close()


def test_port_in_use_is_an_error_that_names_the_option() -> None:
    ports = WorkerPorts(Options(host="127.0.0.1", port=-1))
    with ports.bind(0)["port"] as listening:
        listening.listen()
        number = listening.getsockname()[1]
        with pytest.raises(ListenError, match=f"127.0.0.1:{number}.*in use"):
            WorkerPorts(Options(host="127.0.0.1", port=number))


def test_workers_share_the_port_for_websocket_unless_leaf_nodes_use_it() -> None:
    websocket = WebSocketOptions(host="127.0.0.1", port=-1)
    options = Options(host="127.0.0.1", port=-1, websocket=websocket)
    ports = WorkerPorts(options)
    first, second = ports.bind(0), ports.bind(1)
    assert first["websocket"].getsockname() == second["websocket"].getsockname()
    ports = WorkerPorts(replace(options, leafnodes=LeafNodeOptions(port=-1)))
    assert set(ports.bind(0)) == set(ports.bind(1)) == {"port"}
