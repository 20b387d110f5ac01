"""The table: a kind of work, beside something slow, from some place.

The combinations are chosen by risk; ``limits.py`` says which limits each row comes near. Rows of
one layout share its servers, in this order, so those that leave many streams or sessions are last.
"""

from typing import NamedTuple

#: The clients of each kind of work: functions in ``load/``, or in ``scripts.py``.
WORK = {
    "creations": ("tenants", "consumers"),
    "gets": ("lookups", "gets"),
    "watches": ("watches", "histories"),
    "applications that start": ("applications",),
    "bulk load": ("bulk", "burst", "jobs", "webhooks"),
    "much in memory": ("registry", "cache", "invoices"),
    "steady feed": ("feed", "stored-feed"),
    "shared service": ("service",),
    "devices that reconnect": ("devices",),
    "monitoring": ("probes", "exporter", "surveyor", "top", "cli"),
}
BESIDE = ("nothing", "slow client", "slow link", "slow disk")
ORIGINS = ("same server", "another member", "another worker", "gateway", "leaf node", "HAProxy")

_ORIGIN_OF = {"n1": "same server", "remote": "gateway", "haproxy": "HAProxy"}
_ORIGIN_OF |= dict.fromkeys(("n2", "n3", "n4", "peer"), "another member")
_ORIGIN_OF |= dict.fromkeys(("leaf", "slow-leaf"), "leaf node")


class Row(NamedTuple):
    name: str
    client: str
    layout: str
    #: The places of the clients; the bystander is at the first one.
    entries: list
    #: The place of the slow clients, if there are any.
    slow: str
    #: ``count`` of items, ``size`` of each in bytes, ``rate`` per second, number of ``writers``,
    #: and the ``pace`` of a slow client in bytes per second
    sizes: dict

    @property
    def work(self):
        return next(work for work, clients in WORK.items() if self.client in clients)

    @property
    def beside(self):
        if self.slow:
            return "slow client"
        if "slow-leaf" in self.entries:
            return "slow link"
        return "slow disk" if self.layout.endswith("slow-disk") else "nothing"

    @property
    def is_paced(self):
        """Whether a slow client of the publisher's own server sets the pace of a feed. That is the
        price of losing no local burst, where nats-server closes the client. So the feed's lag is
        not compared, and the log must name its cause."""
        return self.client == "feed" and self.slow == "n1"

    @property
    def origin(self):
        # These rows have clients at both workers.
        return "another worker" if "workers" in self.layout else _ORIGIN_OF[self.entries[0]]


def _row(client, where, layout, entries="n1", slow="", **sizes):
    return Row(f"{client}-{where}", client, layout, entries.split(), slow, sizes)


#: 12 MB/s for 15 s, of which a slow client reads 5.
_FEED = {"count": 45_000, "rate": 3000, "size": 4000}
#: This one is long enough to fill the queue of a slow client, and still ends at its pace.
_LONG_FEED = {**_FEED, "count": 60_000, "pace": 8_000_000}
_STORED_FEED = {"count": 7500, "rate": 500, "size": 16_000}
_SERVICE = {"count": 10, "rate": 4, "size": 500_000}
#: 150 MB, which is more than twice ``max_pending``.
_BURST = {"count": 15_000, "size": 10_000}
_MEMBERS = "n2 n3 n1"

ROWS = (
    _row("burst", "local", "single", **_BURST),
    _row("feed", "slow-client", "single", slow="n1", **_LONG_FEED),
    _row("service", "slow-client", "single", slow="n1", **_SERVICE),
    _row("gets", "large", "single", count=2000, size=20_000),
    _row("webhooks", "local", "single", count=3000, size=20_000),
    _row("watches", "local", "single", count=1000),
    # By default, a stream has at most 1,000 consumers, and nats-server needs one for each device.
    _row("devices", "local", "single", count=990),
    _row("gets", "slow-disk", "single-slow-disk", count=20_000, writers=8),
    _row("bulk", "slow-disk", "single-slow-disk", count=32_000, size=6000, writers=4),
    _row("applications", "slow-disk", "single-slow-disk", count=300),
    _row("devices", "slow-disk", "single-slow-disk", count=500),
    _row("tenants", "slow-disk", "single-slow-disk", count=1000),
    _row("applications", "tls", "tls", count=300),
    _row("applications", "passwords", "passwords", "haproxy", count=300),
    _row("burst", "workers", "workers", "n1 n1", **_BURST),
    _row("feed", "workers", "workers", "n1 n1", slow="n1", **_LONG_FEED),
    _row("service", "workers", "workers", slow="n1", **_SERVICE),
    _row("gets", "workers", "workers", count=20_000),
    _row("applications", "workers", "workers", count=300),
    _row("registry", "small", "small", count=760_000),
    _row("cache", "small", "small", count=645_000),
    _row("invoices", "small", "small", count=1_600_000),
    _row("registry", "small-member", "cluster-small", "n2", count=665_000),
    _row("cache", "small-member", "cluster-small", "n2", count=545_000),
    _row("feed", "slow-member", "cluster", slow="n2", **_FEED),
    _row("service", "slow-member", "cluster", "n2 n3", slow="n2", **_SERVICE),
    _row("stored-feed", "slow-member", "cluster", "n2", slow="n3", **_STORED_FEED),
    _row("burst", "slow-link", "cluster", "slow-leaf", **_BURST),
    _row("gets", "slow-link", "cluster", "slow-leaf", count=2000, size=20_000),
    _row("bulk", "slow-link", "cluster", "slow-leaf", count=1000, size=60_000, writers=1),
    _row("gets", "member", "cluster", _MEMBERS, count=20_000, writers=4),
    _row("bulk", "member", "cluster", _MEMBERS, count=7200, size=16_000, writers=3),
    _row("lookups", "leaf", "cluster", "leaf", count=2000),
    _row("jobs", "leaf", "cluster", "leaf", count=4000),
    _row("consumers", "member", "cluster", "n2", count=300),
    _row("histories", "member", "cluster", _MEMBERS, count=1000),
    _row("watches", "leaf", "cluster", "leaf", count=1000),
    _row("applications", "haproxy", "cluster", "haproxy", count=300),
    _row("devices", "haproxy", "cluster", "haproxy", count=500),
    _row("bulk", "slow-disks", "cluster-slow-disk", _MEMBERS, count=48_000, size=2000, writers=3),
    _row("tenants", "slow-disks", "cluster-slow-disk", "n2", count=120),
    _row("feed", "gateway", "regions", "remote", slow="remote", **_FEED),
    _row("gets", "gateway", "regions", "remote", count=20_000),
    _row("bulk", "gateway", "regions", "remote", count=20_000, size=1000, writers=2),
    _row("applications", "gateway", "regions", "remote", count=300),
    _row("lookups", "overseas", "continents", "remote", count=2000),
    _row("watches", "overseas", "continents", "remote", count=1000),
    _row("burst", "users-workers", "users-workers", "n1 n1", count=2000),
    _row("exporter", "users-workers", "users-workers"),
    _row("top", "users-workers", "users-workers"),
    _row("gets", "users-member", "users-cluster", _MEMBERS, count=2000),
    _row("jobs", "users-leaf", "users-cluster", "leaf", count=1000),
    _row("gets", "beside-nats", "users-mixed", "peer n2", count=2000),
    _row("jobs", "jwt-leaf", "operator", "leaf", count=1000),
    _row("gets", "helm", "helm", _MEMBERS, count=2000),
    _row("probes", "helm", "helm", _MEMBERS),
    _row("exporter", "helm", "helm", _MEMBERS),
    _row("surveyor", "helm", "helm", _MEMBERS),
    _row("top", "helm", "helm"),
    _row("cli", "helm", "helm", "n2"),
    _row("gets", "helm-scaled", "helm-scaled", "n4", count=2000),
)
