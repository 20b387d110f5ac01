"""Checks the names of clusters, from the configuration and from other servers."""

from __future__ import annotations

__all__ = ["NO_CLUSTER", "cluster_name_fault"]

#: The placeholder on routes for the cluster of a leaf node without one (nats-server:
#: leafNoOriginCluster). So no cluster may have this name.
NO_CLUSTER = "_"
#: The most characters in a name. Lines on routes contain the name that a leaf node has chosen, and
#: a line that is too long closes the route. nats-server has no such limit.
_LONGEST = 512


def cluster_name_fault(name: str) -> str:
    """Return why a cluster cannot have that name, with nats-server's text; ``""`` if the name is
    valid.

    Names are fields of protocol lines, so no character that separates these is allowed.
    """
    if any(character in name for character in " \t\r\n"):
        return "cluster name cannot contain spaces"
    if name == NO_CLUSTER:
        return "cluster name is reserved"
    if len(name) > _LONGEST:
        return f"cluster name cannot have more than {_LONGEST} characters"
    return ""
