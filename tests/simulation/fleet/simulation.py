"""One random history of a fleet: a hub of three servers, and sites from one template.

20. Each message that a site has acknowledged reaches the hub once and in order, or the hub reports
    a gap. The mirrors of each site become equal to the hub's streams. A restore excuses only the
    messages that were acknowledged between the image and the restore.
21. Work queues and streams with interest drain, and no consumer is left behind.
22. No site changes another one: not its acknowledgement subjects, the names of its consumers, the
    state of its jobs, or its connection.
23. A link carries at most twice the bytes that were wanted, plus an allowance for each second and
    each connection. It carries no message of another site, and no local acknowledgement.
24. Without a fault no link closes, however large a message or narrow the link is.

``late_arrivals`` adds 28 to 30 at the hub. No server may log an exception either.
"""

from __future__ import annotations

import itertools
import json
import re
from collections import Counter
from collections.abc import Callable
from copy import deepcopy
from functools import partial
from random import Random
from typing import TYPE_CHECKING, Any

from tests.simulation.client import Connection
from tests.simulation.cluster import Cluster
from tests.simulation.fleet import template
from tests.simulation.fleet.site import ENVELOPE, Site, hosted
from tests.simulation.fleet.template import DOWN, MAX_PAYLOAD, UP, WORKED
from tests.simulation.hooks import Hooks
from tests.simulation.late_arrivals import LateArrivals
from tests.simulation.machine import Machine
from tests.simulation.model import Violation, require
from tests.simulation.network import _End

if TYPE_CHECKING:
    from tests.jetstream.world import Received

__all__ = ["EVENTS", "FleetSimulation"]

_AT_SITES = ("join", "leave", "cut", "reset", "reshape", "restart_site", "restore", "set_clock")
_ANYWHERE = (*_AT_SITES, "restart_hub_server", "restart_hub", "step_down", "fill_hub")
EVENTS = (*_ANYWHERE, "delay_at_hub")
#: Seconds in which all has to be copied after the last fault. The simulated TCP has no keepalive,
#: so only PINGs reveal a machine without power.
_RECOVERY = 150.0
#: the delay in each direction, and bytes a second: down to 256 kbit/s and a round trip of 1.5 s
_LINKS = ((0.005, 0), (0.05, 250_000), (0.3, 32_000), (0.75, 32_000))
#: Bytes for the heartbeats of five copies in a second, and for starting them.
_EACH_SECOND, _EACH_START = 800, 15_000
_GAP = re.compile(r" n\d Stream A > LOG: .*(?:sequences (\d+) to (\d+)|has removed (\d+) mess)")


class FleetSimulation:
    """The history of one seed, which also decides all settings.

    :ivar events: what happens, one after the other; see :data:`EVENTS`.
    :ivar large: the stream that gets a message of ``max_payload`` bytes; ``""`` for none.
    :ivar has_gaps: whether ``LOG`` keeps only its last few messages at the sites.
    :ivar sites: those that the hub sources now.
    """

    def __init__(self, seed: int, *, details: bool = False) -> None:
        self.chance = chance = Random(f"fleet {seed}")
        self.totals: Counter[str] = Counter()
        self.count = itertools.count(1).__next__
        self.is_isolated, self.is_narrow = bool(seed & 1), bool(seed & 2)
        self.long_acks, self.has_gaps = chance.random() < 0.2, chance.random() < 0.3
        self.heartbeat = chance.choice(("", "", "30s"))
        self.large = chance.choice(("", "QUEUE", "LOG" if self.has_gaps else "RAW"))
        kinds = chance.choice((_ANYWHERE, _ANYWHERE, _AT_SITES))
        self.events = ["join", *chance.choices(kinds, k=chance.randint(4, 10))]
        self.links, self.recovery = _LINKS, _RECOVERY
        self.cluster = Cluster(3, chance.getrandbits(64), "domain: hub", start=False)
        self.hub, self.after = [*self.cluster], self.cluster.scheduler.after
        self.hooks = Hooks(self.cluster.patch, self.totals)
        self.late = LateArrivals(self, seed, self.hub, [*UP, *DOWN])
        self.events += ["delay_at_hub"] * self.late.is_chosen
        self.sites: list[Site] = []
        self._all: dict[str, Site] = {}
        self._details, self._is_active = details, False
        self._connections: dict[tuple[object, str], Connection] = {}
        #: the machines with a fault that has not ended
        self._faulty: list[Machine] = []
        self._bystander: Site | None = None
        self._sent_down = 0

    def __str__(self) -> str:
        flags = ("is_isolated", "is_narrow", "long_acks", "has_gaps", "heartbeat", "large")
        settings = (f"{name}={value}" for name in flags if (value := getattr(self, name)))
        return f"{' '.join(settings)}; {', '.join(self.events)}"

    @property
    def now(self) -> float:
        """The simulated seconds since the beginning."""
        return self.cluster.scheduler.now

    # the course of a run

    def live(self, prepare: Callable[[FleetSimulation], object] = id) -> None:
        """Run the history.

        :param prepare: called before the servers start.
        :raises Violation: an invariant does not hold.
        """
        with self.cluster:
            prepare(self)
            self.hooks.before(_End, "write", self._written)
            self._found_hub()
            self.join()
            self._settle()
            first = self.sites[0]
            connections, consumers = first.connections, first.consumers("LOG")
            self._bystander = first if set(self.events) <= set(_AT_SITES) else None
            self._is_active = True
            self._act()
            for event in self.events:
                self.totals[f"fault: {event.replace('_', ' ')}"] += 1
                self.cluster.note(event.upper())
                getattr(self, event)()
                self.run(self.chance.uniform(0, 5))
            self._is_active = False
            self._settle()
            if self._bystander:
                is_same = self._leaders("LOG") > 1 or first.consumers("LOG") == consumers
                is_same &= first.connections == connections
                require(is_same, 22, "s1 was interrupted by other sites")
            if self.large:
                self._send_large()
            self._finish()

    def run(self, seconds: float, until: Callable[[], object] = bool) -> None:
        """Let time pass, at most until a condition holds."""
        findings, failures = self.hooks.findings, self.cluster.failures
        self.cluster.scheduler.run(seconds, lambda: findings or failures or until())
        if findings:
            raise findings[0]
        if failures:
            raise Violation(0, failures[0])

    def _wait(self, invariant: int, obstacle: Callable[[], Any]) -> None:
        """Let time pass while a function returns a text, which has to end."""
        end = self.now + self.recovery
        while text := obstacle():
            if self.now > end:
                copies = (each for name in UP for n in self.hub if (each := hosted(n, name)))
                states = (str(each.origins.describe()) for each in copies)
                raise Violation(invariant, "\n".join([text, *states]))
            self.run(1)
            for site in self.sites:
                site.check()

    def _found_hub(self) -> None:
        sites = [f"s{number + 1}" for number in range(self.events.count("join") + 1)]
        isolate = f"isolate_leafnode_interest: {json.dumps(self.is_isolated)}"
        for machine in self.hub:
            machine.config = machine.config.partition("system_account")[0] + self._common(*sites)
            machine.config += f"leafnodes {{ host: {machine.address}, port: 7422, {isolate} }}"
        self.late.configure()
        for machine in self.hub:
            machine.start()
        self.cluster.settle()
        for name, config in (DOWN | {each: template.collector(each, ()) for each in UP}).items():
            self._stream(None, "CREATE", name, config)

    def _common(self, *sites: str) -> str:
        users = template.accounts(sites, narrow=self.is_narrow, long_acks=self.long_acks)
        return f"{users}\nping_interval: 20s\n"

    def _settle(self, *sites: Site) -> None:
        self._wait_for_repairs()
        for site in sites or self.sites:
            self._wait(20, site.uncopied)
            self._wait(21, site.undrained)

    def _wait_for_repairs(self) -> None:
        self._wait(20, lambda: self._faulty and f"{self._faulty} do not start")

    def _leaders(self, stream: str) -> int:
        """How many a stream has had. The hub balances them, and each requests new consumers."""
        return sum(f"> {stream}: this server is its leader" in line for line in self.cluster.log)

    def _send_large(self) -> None:
        site = self.chance.choice(self.sites)
        # a connection that a fault has broken may not have been replaced yet
        site.publish(self.large, 0)
        self.run(0.5)
        self._settle(site)
        self._shape(site, self.chance.choice(self.links[-2:]))
        self.cluster.note(f"A LARGE MESSAGE for {self.large}", site.name)
        self.totals["large messages"] += 1
        connections, carried = site.connections, site.carried
        leaders = self._leaders(name := self.large.replace("RAW", "LOG"))

        def obstacle() -> str:
            require(site.connections == connections, 24, f"the link of {site.name} has closed")
            most = (2 + self._leaders(name) - leaders) * MAX_PAYLOAD
            require(site.carried - carried < most, 23, "a large message is sent again")
            return site.uncopied()

        site.publish(self.large, MAX_PAYLOAD)
        site.publish(self.large, 0)
        self.run(1)
        self._wait(20, obstacle)
        self._wait(21, site.undrained)

    def _finish(self) -> None:
        def surplus(name: str) -> str:
            found = [*self.at_hub(name).consumers]
            return f"consumers are left behind at the hub: {found}" * (len(found) > len(self.sites))

        for site in self.sites:
            self._wait(21, partial(site.surplus, 1))
            self._check_bytes(site)
        for name in DOWN:
            self._wait(21, partial(surplus, name))
        lost = sum(len(site.missing(name)) for site in self._all.values() for name in UP)
        self.totals["messages in reported gaps"] += lost
        # the hub collects gaps for a while before it logs them
        self._wait(20, partial(self._unreported, lost))

    def _unreported(self, lost: int) -> str:
        gaps = filter(None, map(_GAP.search, self.cluster.log))
        reported = sum(int(gap[3] or int(gap[2]) - int(gap[1]) + 1) for gap in gaps)
        return f"{lost} messages are lost, and {reported} are reported" * (lost > reported)

    def _written(self, end: _End, data: bytes) -> None:
        if site := self._all.get(end.host.host) or self._all.get(end.peer.host.host):
            site.carries(bytes(data), is_up=end.host.host in self._all)

    def _check_bytes(self, site: Site) -> None:
        wanted = site.wanted + self._sent_down
        starts = site.connections + sum(each not in _AT_SITES for each in self.events)
        most = 2 * wanted + _EACH_SECOND * (self.now - site.joined) + _EACH_START * starts
        text = f"the link of {site.name} has carried {site.carried} bytes for {wanted}"
        require(site.carried <= most, 23, text)
        self.totals.update({"bytes carried": site.carried, "bytes wanted": wanted})

    # clients

    def connection(self, machine: Machine | None, user: str = "A") -> Connection | None:
        """A connection to a site, or to any server of the hub; ``None`` if that is not ready."""
        place, machine = machine or "hub", machine or self.chance.choice(self.hub)
        if not machine.is_ready or machine.is_stopping:
            return None
        key = machine.process, user
        if key not in self._connections:
            # A stopped process accepts no connection, and so starts no timer for its login.
            if machine.process.is_paused:
                return None
            self._connections[key] = Connection(*key, f"_INBOX.{place}.{self.count()}")
        require(self._connections[key].is_open, 22, f"{user} at {machine} has got an error")
        return self._connections[key]

    def _insist(self, machine: Machine | None, api: str, body: Any) -> None:
        def obstacle() -> str:
            got: list[Received] = []
            if connection := self.connection(machine):
                connection.request(f"$JS.API.{api}", json.dumps(body).encode(), (), got.append)
                self.run(10, got.__len__)
            if self._details:
                self.cluster.note(f"{api}: {got}", str(machine or "--"))
            return "" if got and got[0].payload and "error" not in got[0].json else f"{api}: {got}"

        self._wait(20, obstacle)

    def _stream(self, machine: Machine | None, verb: str, name: str, config: Any) -> None:
        fields = {"name": name, "num_replicas": 1 if machine else 3, **config}
        if self.heartbeat and (config.get("sources") or config.get("mirror")):
            fields["metadata"] = {"pubsub.idle_heartbeat": self.heartbeat}
        self._insist(machine, f"STREAM.{verb}.{name}", fields)

    def _update_hub(self, *names: str, **more: Any) -> None:
        for name in names or UP:
            config = template.collector(name, [site.name for site in self.sites])
            self._stream(None, "UPDATE", name, config | more)

    def at_hub(self, name: str) -> Any:
        """A stream of the hub, at its leader."""

        def leaders() -> list[Any]:
            return [found for machine in self.hub if (found := hosted(machine, name))]

        self._wait(20, lambda: f"{name} has no leader" * (len(leaders()) != 1))
        return leaders()[0]

    def _act(self) -> None:
        """All sites do the same at once, so that their sequences are alike."""
        if not self._is_active:
            return
        chance = self.chance
        name, at_hub = chance.choice((*UP, *UP, *WORKED, *DOWN)), chance.random() < 0.4
        if name in DOWN and (connection := self.connection(None)):
            subject = "plan" if name == "PLAN" else f"$KV.B.{chance.randrange(3)}"
            connection.publish(subject, chance.randbytes(100))
            self._sent_down += 100 + ENVELOPE
        for site in self.sites:
            site.check()
            for _ in range(chance.choice((1, 1, 4)) * (name in site.open)):
                site.publish(name, chance.choice((30, 300, 3000)))
            if name in WORKED and site.open:
                site.work(name, at_hub=at_hub)
        self.after(chance.expovariate(3), self._act)

    # events

    def join(self) -> None:
        """A new site stores a backlog, and then becomes a source."""
        number = len(self._all) + 1
        name, address = f"s{number}", f"198.51.100.{number}"
        store = 'store_dir: "/store", max_file_store: 1GB, max_memory_store: 1GB'
        config = f"server_name: {name}\njetstream {{ domain: {name}, {store} }}"
        config += self._common() + template.remote(name, (f"{n.address}:7422" for n in self.hub))
        machine = Machine(name, address, config, self.cluster.network)
        machine.skew = self.chance.uniform(-2, 2)
        self.cluster.machines.append(machine)
        site = self._all[address] = Site(self, machine)
        self._shape(site, self.chance.choice(self.links))
        machine.start()
        streams = template.site_streams()
        streams["LOG"]["max_msgs"] = 6 if self.has_gaps else -1
        for stream, fields in streams.items():
            self._stream(machine, "CREATE", stream, fields)
        worker = {"durable_name": "worker", "ack_policy": "explicit", "ack_wait": 4 * 10**9}
        for stream in WORKED:
            body = {"stream_name": stream, "config": worker}
            self._insist(machine, f"CONSUMER.CREATE.{stream}.worker", body)
        for stream in ("LOG", "QUEUE") * 2:
            site.publish(stream, 300)
        self.run(0.1)
        site.open = ["QUEUE", "TASKS"]
        self.sites.append(site)
        self._update_hub()
        # what a stream removes before its first reader is there is no gap
        self._wait(20, lambda: f"{name} is not read" * (not site.consumers("EVENTS")))
        self._wait(20, lambda: f"the backlog of {name} is not copied" * bool(site.missing("LOG")))
        site.open += ["LOG", "EVENTS"]

    def leave(self) -> None:
        """A site is drained, removed from the sources, and turned off."""
        self._wait_for_repairs()
        if len(self.sites) < 2:
            return
        site = self.chance.choice([each for each in self.sites if each is not self._bystander])
        site.open = []
        for name in UP:
            site.publish(name, 0)
        self.run(0.5)
        self._wait(20, partial(site.uncopied, ()))
        self.sites.remove(site)
        self._update_hub()
        self._wait(21, partial(site.surplus, 0))
        self._check_bytes(site)
        self.chance.choice((site.machine.crash, site.machine.power_cut))()

    def _victims(self) -> list[Site]:
        """A site without a fault, if there is one."""
        well = [s for s in self.sites if s is not self._bystander and s.machine not in self._faulty]
        return self.chance.sample(well, min(len(well), 1))

    def _shape(self, site: Site, link: tuple[float, float]) -> None:
        self.cluster.note(f"LINK {link}", site.name)
        self.cluster.links(site.machine, delay=link[0], rate=link[1])

    def reshape(self) -> None:
        for site in self._victims():
            self._shape(site, self.chance.choice(self.links))

    def reset(self) -> None:
        for site in self._victims():
            self._reset(site)

    def _reset(self, site: Site) -> None:
        self.cluster.note("CONNECTION RESET", site.name)
        for machine in self.hub:
            self.cluster.network.reset(site.machine.address, machine.address)

    def cut(self) -> None:
        """A link delivers nothing for a while. Its connection may break meanwhile."""
        for site in self._victims():
            seconds = self.chance.choice((2, 12, 25))
            self.cluster.note(f"CUT for {seconds} s", site.name)
            self.cluster.partition(site.machine)
            self._faulty.append(site.machine)
            if self.chance.random() < 0.5:
                self.after(self.chance.uniform(0, seconds), self._reset, site)
            self.after(seconds, self.cluster.heal)
            self.after(seconds, self._faulty.remove, site.machine)

    def _restart(self, machine: Machine) -> None:
        def go_on() -> None:
            if not machine.is_up:
                machine.start()
            if machine.is_stopping or not machine.is_ready:
                self.after(0.5, go_on)
            else:
                self._faulty.remove(machine)

        if machine not in self._faulty:
            end = self.chance.choice((machine.stop, machine.crash, machine.power_cut))
            self.cluster.note(end.__name__.upper(), machine.name)
            self._faulty.append(machine)
            end()
            self.after(self.chance.choice((0.5, 3, 12)), go_on)

    def restart_site(self) -> None:
        for site in self._victims():
            self._restart(site.machine)

    def set_clock(self) -> None:
        for site in self._victims():
            self._set_clock(site.machine, 0, -5, -86400, 86400)

    def _set_clock(self, machine: Machine, *skews: float) -> None:
        machine.skew = self.chance.choice(skews)
        self.cluster.note(f"CLOCK {machine.skew:+.0f} s", machine.name)

    def _fill(self, site: Site) -> None:
        for name in UP:
            for _ in range(self.chance.choice((0, 1, 3, 12))):
                site.publish(name, 30)
        self.run(self.chance.choice((0.01, 0.5, 3)))

    def _boot(self, machine: Machine) -> None:
        machine.start()
        self._wait(20, lambda: f"{machine} does not start" * (not machine.is_ready))

    def restore(self) -> None:
        """A site returns to an image of its running server. It may stay offline over some restarts,
        and its clock may return with the disk."""
        chance = self.chance
        for site in self._victims():
            machine = site.machine
            self._fill(site)
            self.cluster.note("IMAGE", site.name)
            image, stored, time = deepcopy(machine.disk), site.save(), self.now + machine.skew
            image.crash(chance)
            self._fill(site)
            for _ in range(chance.randrange(2)):
                machine.crash()
                self._boot(machine)
                self._fill(site)
            self.run(chance.uniform(0, 6))
            if chance.random() < 0.8:
                self.cluster.partition(machine)
            site.restore(stored)
            for start in range(chance.randint(1, 3)):
                chance.choice((machine.crash, machine.power_cut))()
                if not start:
                    self.cluster.note("RESTORE", site.name)
                    machine.disk = image
                self._set_clock(machine, 0, time - self.now, time - self.now - 3600)
                self._boot(machine)
                self._fill(site)
            self.cluster.heal()

    def restart_hub_server(self) -> None:
        self._restart(self.chance.choice(self.hub))

    def restart_hub(self) -> None:
        for machine in self.hub:
            self._restart(machine)

    def step_down(self) -> None:
        for name in self.chance.sample([*UP, *DOWN], 3):
            self._insist(None, f"STREAM.LEADER.STEPDOWN.{name}", {})

    def delay_at_hub(self) -> None:
        self._wait_for_repairs()
        self.late.live(15, lambda name: self.at_hub(name).stream.store)

    def fill_hub(self) -> None:
        """A stream of the hub rejects messages for a while."""
        name = self.chance.choice([*UP])
        self._update_hub(name, max_msg_size=1)
        if self.chance.random() < 0.7:
            # it cannot grow meanwhile, so the limit removes nothing
            self._update_hub(name, max_msgs=self.at_hub(name).stream.store.last_seq, discard="new")
        self.run(self.chance.choice((3, 15)))
        self._update_hub(name)
