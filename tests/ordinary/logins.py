"""Layouts of servers with logins, which refuse strangers on their other ports.

Each server has a machine of its own, since a server trusts its own machine. The files are those
that people write for nats-server: no route has a password, and no monitoring port has users.
"""

from tests.support.credentials import minted
from tests.support.patience import wait_for

#: ``app`` does the work, and ``sys`` is for tools that watch the servers.
USERS = {
    "accounts": {
        "APP": {"jetstream": "enabled", "users": [{"user": "app", "password": "secret"}]},
        "SYS": {"users": [{"user": "sys", "password": "secret"}]},
    },
    "system_account": "SYS",
}
LOGIN, SYSTEM_LOGIN = "app:secret@", "sys:secret@"
_MEMBERS = ("n1", "n2", "n3")


def _await_routes(deployment, names):
    def is_complete(name):
        routes = deployment.page(name, "routez")["routes"]
        return len({route["remote_id"] for route in routes}) == len(names) - 1

    wait_for(lambda: all(map(is_complete, names)), "a route between each two servers")


def workers(deployment):
    """One server with two workers."""
    deployment.start_on("n1", {**USERS, **({"workers": 2} if deployment.is_ours else {})}, LOGIN)
    deployment.await_health()


def cluster(deployment):
    """Three members that list each other by address, and a leaf node that logs in as a user."""
    routes = [f"nats://{deployment.machines.address(name)}:6222" for name in _MEMBERS]
    config = {**USERS, "cluster": {"name": "main", "port": 6222, "routes": routes}}
    for name in _MEMBERS:
        deployment.start_on(name, {**config, "leafnodes": {"port": 7422}}, LOGIN)
    deployment.start_on("leaf", {"leafnodes": {"remotes": [{"url": f"nats://{LOGIN}n2:7422"}]}})
    _await_routes(deployment, _MEMBERS)
    deployment.await_health()


def mixed(deployment):
    """A cluster that lists all its members. One is nats-server, which stores nothing."""
    names = (*_MEMBERS, "peer")
    routes = [f"nats://{name}:6222" for name in names]
    config = {**USERS, "cluster": {"name": "main", "port": 6222, "routes": routes}}
    deployment.start_on("peer", config, LOGIN, is_peer=True)
    for name in _MEMBERS:
        deployment.start_on(name, config, LOGIN)
    _await_routes(deployment, names)
    deployment.await_health()


def operator(deployment):
    """A hub with an operator, and a leaf node that logs in with a JWT."""
    unlimited = dict.fromkeys(("subs", "data", "payload"), -1)
    limits = dict.fromkeys(("conn", "leaf", "disk_storage", "streams", "consumer"), -1)
    user = minted.jwt("user", bearer_token=True, **unlimited)
    config = {
        "operator": minted.jwt("operator"),
        "system_account": minted.OTHER_ACCOUNT,
        "resolver": "MEMORY",
        "resolver_preload": {
            minted.ACCOUNT: minted.jwt("account", limits=unlimited | limits),
            minted.OTHER_ACCOUNT: minted.jwt("account", claims={"sub": minted.OTHER_ACCOUNT}),
        },
        "default_sentinel": user,
        "leafnodes": {"port": 7422},
    }
    deployment.start_on("n1", config)
    credentials = deployment.directory / "leaf.creds"
    parts = {"NATS USER JWT": minted.jwt("user", **unlimited), "USER NKEY SEED": minted.SEED}
    credentials.write_text(
        "".join(f"-----BEGIN {k}-----\n{v}\n------END {k}------\n" for k, v in parts.items())
    )
    remote = {"url": "nats://n1:7422", "credentials": str(credentials)}
    deployment.start_on("leaf", {"leafnodes": {"remotes": [remote]}})
    deployment.await_health()


def _pod(number):
    return f"nats-{number}.nats-headless"


def _chart(replicas):
    """What the official Helm chart renders, with users in ``config.merge``."""
    routes = [f"nats://{_pod(number)}:6222" for number in range(replicas)]
    return {
        **USERS,
        "cluster": {"name": "nats", "no_advertise": True, "port": 6222, "routes": routes},
        "lame_duck_duration": "30s",
        "lame_duck_grace_period": "10s",
    }


def helm(deployment):
    """The Helm chart with three replicas. A pod has a name in DNS only when it exists."""
    for number, name in enumerate(_MEMBERS):
        deployment.start_on(name, _chart(3), LOGIN, host=_pod(number))
    _await_routes(deployment, _MEMBERS)
    deployment.await_health()


def helm_scaled(deployment):
    """A fourth pod starts before the reloaders of the others have seen the new configuration."""
    helm(deployment)
    deployment.start_on("n4", _chart(4), LOGIN, host=_pod(3))
    for name in _MEMBERS:
        deployment.change(name, _chart(4))
    _await_routes(deployment, (*_MEMBERS, "n4"))
    deployment.await_health()
