"""The INFO line that this server sends on routes, byte by byte."""

from __future__ import annotations

from typing import Any

from pubsub._release import NATS_VERSION
from pubsub.cluster.routes.info_lines import permission_lists, server_info_line
from pubsub.cluster.routes.members import ClusterMembers
from pubsub.interfaces import Permissions
from pubsub.wire.server_lines import RouteInfo
from tests.cluster.network import Network, info_of


def info_line_of(members: ClusterMembers, **details: Any) -> bytes:
    return server_info_line(members.context, members.port, members.urls.own, **details)


def test_without_a_pool_its_fields_are_left_out() -> None:
    node = Network().node("a")
    assert info_line_of(node.members) == (
        b'INFO {"server_id":"NA","server_name":"a","version":"%b","proto":3,"go":"python",'
        b'"host":"a","port":6222,"headers":true,"max_payload":1048576,"cluster":"C",'
        b'"connect_urls":["a:4222"],"lnoc":true,"lnocu":true,"ln":true}\r\n' % NATS_VERSION.encode()
    )


def test_with_a_pool_size_index_and_account_are_included() -> None:
    node = Network().node(
        "a", name="", pool_size=5, user="u", no_advertise=True, advertise="out:1",
        permissions=Permissions(subscribe_deny=("x",)),
    )  # fmt: skip
    line = info_line_of(node.members, account="A", pool_idx=2, gossip_mode=1, ldm=True)
    info = info_of(line.decode())
    assert (info["route_pool_size"], info["route_pool_idx"], info["route_account"]) == (5, 2, "A")
    assert (info["host"], info["port"], info["ip"]) == ("out", 1, "nats-route://out:1/")
    assert (info["cluster_dynamic"], info["auth_required"], info["ldm"]) == (True, True, True)
    assert (info["export"], info["gossip_mode"]) == ({"deny": ["x"]}, 1)
    assert "connect_urls" not in info


def test_permissions_leave_out_empty_lists() -> None:
    """``import`` lists the subjects that the cluster may publish to this server."""
    permissions = Permissions(("a",), ("b",), (), ("d",))
    assert permission_lists(permissions) == ((("a",), ("b",)), (None, ("d",)))
    imports, exports = permission_lists(permissions)
    read = RouteInfo(imports=imports, exports=exports).permissions
    assert read == Permissions(("a",), ("b",), None, ("d",))
    assert permission_lists(None) == (None, None)
