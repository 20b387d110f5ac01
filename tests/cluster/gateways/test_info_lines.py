"""The INFO lines that this server sends on gateways, byte by byte."""

from __future__ import annotations

import pytest

from pubsub._release import NATS_VERSION
from pubsub.cluster.gateways.info_lines import (
    ALL_SUBS_COMPLETE,
    ALL_SUBS_START,
    command_line,
    gossip_line,
)
from pubsub.wire.server_lines import GatewayInfo
from tests.cluster.gateways.raw import a_server

BARE = '"version":"","proto":0,"go":"","host":"","port":0,"headers":false,"max_payload":0'


def test_info_names_the_cluster_and_its_servers() -> None:
    assert a_server(user="u").gateways.info_line() == (
        b'INFO {"server_id":"NA","server_name":"a","version":"%b","proto":3,"go":"python",'
        b'"host":"a","port":7222,"headers":true,"auth_required":true,"max_payload":1048576,'
        b'"gateway":"A","gateway_urls":["a:7222"],"gateway_url":"a:7222","gateway_nrp":true,'
        b'"gateway_iom":true}\r\n' % NATS_VERSION.encode()
    )


def test_gossip_info_names_another_cluster_and_its_servers() -> None:
    """The fields that Go writes even if they are empty are included."""
    assert gossip_line("GWN", "B", ["b:1", "b:2"], server_name="n").decode() == (
        f'INFO {{"server_id":"GWN","server_name":"n",{BARE},"gateway":"B",'
        '"gateway_urls":["b:1","b:2"],"gateway_cmd":1}\r\n'
    )
    assert b"gateway_urls" not in gossip_line("N", "B", [])


@pytest.mark.parametrize("number", [ALL_SUBS_START, ALL_SUBS_COMPLETE])
@pytest.mark.parametrize("account", ["$G", "é", "\udcff"])
def test_command_info_names_an_account(number: int, account: str) -> None:
    line = command_line("A", number, account)
    assert line.startswith(f'INFO {{"server_id":"","server_name":"",{BARE},'.encode())
    info = GatewayInfo.parse(line[5:])
    assert (info.gateway, info.command, info.payload) == ("A", number, account)
