"""Compares the figures of a row on this server with those on nats-server."""

from typing import NamedTuple

#: A bystander may wait so many times as long as on nats-server, and so many seconds more. The
#: longest wait of a run is noisy, and both servers share the processors with their clients.
FACTOR, MARGIN = 3, 1.0
#: Where nats-server completes only a part, its number varies, so this share of it is enough.
SHARE = 0.9


class Figures(NamedTuple):
    """One run of a row."""

    offered: int = 0
    completed: int = 0
    #: the number of items by error
    errors: dict = {}
    seconds: float = 0.0
    #: the longest wait in seconds of the bystander, a healthy subscriber, or a service's client
    wait: float = 0.0
    #: the bystander's calls by error
    bystander_errors: dict = {}
    #: why there are no figures, or why they do not count
    breakdown: str = ""
    #: the seconds by which a feed is behind on purpose; see ``Row.is_paced``
    lag: float = 0.0

    def __str__(self):
        if self.breakdown:
            return "broke down"
        waits = f"wait {self.wait:.2f} s" + f", lag {self.lag:.1f} s" * bool(self.lag)
        return f"{self.completed}/{self.offered} in {self.seconds:.1f} s, {waits}"


def faults(ours, theirs):
    """Return why a row fails; nothing if it passes."""
    runs = {"this server": ours, "nats-server": theirs}
    if broken := [f"with {name}: {run.breakdown}" for name, run in runs.items() if run.breakdown]:
        return broken
    if not theirs.completed:
        return [f"nats-server completes nothing, so the row shows nothing: {theirs.errors}"]
    if ours.offered != theirs.offered:
        return ["the servers were offered different work"]
    found = []
    needed = theirs.completed * (1 if theirs.completed == theirs.offered else SHARE)
    if ours.completed < needed:
        found.append(f"refuses or loses what nats-server completes: {ours.errors}")
    if ours.wait > FACTOR * theirs.wait + MARGIN:
        found.append("a bystander waits much longer than on nats-server")
    if ours.bystander_errors and not theirs.bystander_errors:
        found.append(f"calls of the bystander fail: {ours.bystander_errors}")
    return found
